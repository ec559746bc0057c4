"""The raw results of a benchmark, in the form in which they are saved as JSON."""

import json
from pathlib import Path
from typing import TypedDict, cast

# The subjects and columns that the summaries refer to.
CAUSET = "causet, 3 replicas"
REDIS, VALKEY = "Redis", "Valkey"
AT_HOME = "the home"

GET_64, PUT_64, PUT_1 = "GET, 64 connections", "PUT, 64 connections", "PUT, 1 connection"
PUT_RATE = "PUTs a second"
COUNTER_WITH_TTL = "counter with a TTL"
SESSION_CPU, PAGE_CPU = "CPU of a changed save of 230 bytes", "CPU of a GET of 100 KB, a page"
SESSION_MEMORY, PAGE_MEMORY = "Memory of a changed session of 230 bytes", "Memory of a page"
FIXED_MEMORY = "Memory of a server apart from its sessions"
REMOTE_SAVE_TIME = "Time of a save in the second region, 80 ms from the first"
# In the partition, each of the two regions attempts this many saves.
ATTEMPTS = 20
SAVES_IN_PARTITION = f"Saves taken in a partition, of {ATTEMPTS} in each region"
READ_RATE, SAVE_RATE = "Reads of a session a second", "Changed saves a second"
SESSION_TRAFFIC, PAGE_TRAFFIC = "Traffic of a changed save of 230 bytes", "traffic of a page, for each replica"

# The reason in `Setup.missing` for a row that should have had figures.
FAILED = "its measurement has failed"

# `run[subject][column]` has one value for each round. The first subject is the unit of all ratios.
Run = dict[str, dict[str, list[float]]]


class Setup(TypedDict):
    """The circumstances of one section. `settings` and `missing` are indexed by subject."""

    date: str
    machine: str
    versions: list[str]
    settings: dict[str, str]
    missing: dict[str, str]


class Section(TypedDict):
    """One run, or two that share no server process. `units` is indexed by column.

    `pauses` has a scenario in place of each subject. In `sites`, `deployed`, `scripting`, `strings`
    and `collections`, a subject may lack some columns.
    """

    setup: Setup
    units: dict[str, str]
    runs: list[Run]


Results = dict[str, Section]

# The order of a run.
SECTIONS = (
    "strings", "costs", "redis-port", "sites", "deployed", "scripting", "collections", "batches", "patches", "large", "scale-out",
    "visibility", "footprint", "memory", "small-keys", "pauses", "eviction", "python", "django",
)


def record(run: Run, subject: str, column: str, *values: float) -> None:
    run.setdefault(subject, {}).setdefault(column, []).extend(values)


def extend(run: Run, more: Run) -> Run:
    for subject, columns in more.items():
        for column, values in columns.items():
            record(run, subject, column, *values)
    return run


def read(path: Path) -> Results:
    return cast(Results, json.loads(path.read_text()))


def save(path: Path, results: Results) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".partial")
    draft.write_text(json.dumps(results) + "\n")
    draft.replace(path)
