"""The raw results of a run, in the form in which they are saved as JSON."""

import json
from pathlib import Path
from typing import TypedDict, cast

# The subjects that the targets and the headline refer to.
BARE = "Bare handler"
CAUSET = "causet, 3 replicas"
WEBDIS = "Redis + webdis"
REDIS = "Redis, own protocol"
ETCD = "etcd, JSON gateway"

GET_64, PUT_64, PUT_1 = LOADS = "GET, 64 connections", "PUT, 64 connections", "PUT, 1 connection"


class Sample(TypedDict):
    """One load on one subject. The CPU time is for one request, summed over all server processes."""

    cpu_us: float
    rate: float
    p50_us: float
    p99_us: float


class Costs(TypedDict):
    """`samples[subject][load]` has one sample for each round."""

    seconds: float
    samples: dict[str, dict[str, list[Sample]]]


class Delays(TypedDict):
    """One round, with an entry for each write: the times until a peer returned it, and the number of reads."""

    from_acknowledgement_us: list[float]
    from_request_us: list[float]
    reads: list[int]


class Resident(TypedDict):
    """The growth of resident memory in bytes for each key. `peer` is the larger of the two peers."""

    writer: float
    peer: float


class Keys(TypedDict):
    """The memory for `count` keys, and a PUT among them and among few keys in each round."""

    count: int
    few_count: int
    settle_seconds: float
    resident: dict[str, Resident]
    many: list[Sample]
    few: list[Sample]


class ValueSize(TypedDict):
    """A PUT of values of one size, in each round."""

    size: int
    samples: list[Sample]


class Values(TypedDict):
    keys: int
    connections: int
    sizes: list[ValueSize]


class Gauge(TypedDict):
    """The highest sample of a gauge at any node, and the limit that belongs to it."""

    peak: float
    limit: float


class Overload(TypedDict):
    """An open loop at `factor` times the sustainable rate. Each memory figure is that of the largest node."""

    # True if `--queue-max-ms 100` has turned load shedding on.
    sheds: bool
    on_disk: bool
    seconds: float
    connections: int
    node_cores: int
    generator_cores: int
    sustainable_rate: float
    factor: float
    # The share of one core that the generator used.
    generator_cpu_share: float
    succeeded: int
    refused: int
    failed: int
    unsent: int
    accepted_us: dict[str, float]
    refusals_us: dict[str, float]
    bytes_before: int
    peak_bytes_halfway: int
    peak_bytes: int
    allowed_bytes: float
    gauges: dict[str, Gauge]
    # None if the replicas did not agree within `patience_seconds`.
    agreement_seconds: float | None
    patience_seconds: float


class Setup(TypedDict):
    """The circumstances of one section. `settings` and `missing` are indexed by subject."""

    date: str
    machine: str
    versions: list[str]
    settings: dict[str, str]
    missing: dict[str, str]


class Results(TypedDict, total=False):
    """`setups` is indexed by section. A section is absent until it has been measured."""

    setups: dict[str, Setup]
    requests: Costs
    clusters: Costs
    visibility: dict[str, list[Delays]]
    keys: Keys
    values: Values
    overload: list[Overload]


SECTIONS = "requests", "clusters", "visibility", "keys", "values", "overload"


def read(path: Path) -> Results:
    return cast(Results, json.loads(path.read_text()))


def save(path: Path, results: Results) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".partial")
    draft.write_text(json.dumps(results) + "\n")
    draft.replace(path)
