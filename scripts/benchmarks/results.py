"""The raw results of a benchmark, in the form in which they are saved as JSON."""

import json
from pathlib import Path
from typing import TypedDict, cast

# The subjects and columns that the summaries refer to.
CAUSET = "causet, 3 replicas"
SHARDED = "causet, 12 nodes in 4 shards"
REDIS = "Redis, own protocol"
WEBDIS = "Redis + webdis"

GET_64, PUT_64, PUT_1 = "GET, 64 connections", "PUT, 64 connections", "PUT, 1 connection"
PUT_RATE = "PUTs a second"
SESSION, CACHED_PAGE = "a session", "a page of 10 KB"
COUNTER_WITH_TTL, SAVED_SESSION = "counter with a TTL", "saved session"
PAGE_TRAFFIC, SESSION_TRAFFIC = "traffic of a page, for each replica", "traffic of a session"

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
    """Two runs that share no server process. `units` is indexed by column.

    A section of maxima has only one run, with a scenario in place of each subject. `sites`, `scripting`,
    `strings` and `collections` have one run too, in which a subject may lack some columns.
    """

    setup: Setup
    units: dict[str, str]
    runs: list[Run]


Results = dict[str, Section]

SECTIONS = (
    "costs", "redis-port", "sites", "scripting", "strings", "collections", "batches", "patches", "large", "scale-out", "visibility",
    "footprint", "memory", "small-keys", "pauses", "eviction", "python", "django",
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
