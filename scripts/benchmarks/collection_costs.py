"""Measures the CPU time of collections, pipelines across shards, and FLUSHDB, beside Redis.

A row has a name for `--collections`, such as `hget-1000`, and a title for its table.
"""

# mypy: allow-untyped-calls

import contextlib
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import ClassVar

from local_cluster import Client, Cluster, Violation, wait_until

from . import redis, samples, sites
from .collection_load import (
    COUNTS,
    HASH,
    QUEUE,
    RANKING,
    SET,
    SORTED_SET,
    PartCommands,
    Pipelines,
)
from .plan import Plan
from .processes import Servers
from .results import Section
from .rows import Figures, cpu_rounds, has_programs, isolated, matching, section_of
from .string_load import Shape, await_replicas, scaled, store
from .string_servers import CausetServers, RedisServers, Subjects, beside_redis


@dataclass(frozen=True)
class CommandCpu:
    unit: ClassVar[str] = "µs"
    title: str
    load: PartCommands | Pipelines


@dataclass(frozen=True)
class FlushCpu:
    unit: ClassVar[str] = "s"
    title: str
    keys: int


Row = CommandCpu | FlushCpu

COMMANDS = {
    "HGET": (HASH, "HGET {key} {name}"),
    "HSET": (HASH, None),
    "HINCRBY": (COUNTS, None),
    "SISMEMBER": (SET, "SISMEMBER {key} {name}"),
    "SADD": (SET, None),
    "SCARD": (SET, "SCARD {key}"),
    "TTL": (HASH, "TTL {key}"),
    "EXISTS": (HASH, "EXISTS {key}"),
    "ZADD": (SORTED_SET, None),
    "ZINCRBY": (RANKING, None),
    "ZRANGE": (SORTED_SET, "ZRANGE {key} {ten_ranks}"),
}

ROWS: dict[str, Row] = {
    **{
        f"{verb.lower()}-{parts}": CommandCpu(f"{verb}, {parts:,} parts", PartCommands(collection, read, parts))
        for verb, (collection, read) in COMMANDS.items()
        for parts in (10, 1_000, 50_000)
    },
    **{f"queue-{it}": CommandCpu(f"RPUSH and LPOP, {it:,} jobs", PartCommands(QUEUE, None, it)) for it in (10, 1_000_000)},
    "flushdb": FlushCpu("FLUSHDB of 300,000 keys", 300_000),
    "pipeline-set-one": CommandCpu("SET, pipelines of 100 on 1 connection", Pipelines("SET", 1, 100)),
    "pipeline-set-many": CommandCpu("SET, pipelines of 16 on 50 connections", Pipelines("SET", 50, 16)),
    "pipeline-hget-one": CommandCpu("HGET, pipelines of 100 on 1 connection", Pipelines("HGET", 1, 100)),
    "pipeline-hget-many": CommandCpu("HGET, pipelines of 16 on 50 connections", Pipelines("HGET", 50, 16)),
}


def measure_commands(plan: Plan, subjects: Mapping[str, AbstractContextManager[Servers]], rows: list[CommandCpu]) -> Figures:
    """The rows share their servers."""
    with contextlib.ExitStack() as stack:
        started = [(name, stack.enter_context(it)) for name, it in subjects.items()]
        for row in rows:
            yield from cpu_rounds(plan, started, row.title, row.load)


@contextlib.contextmanager
def home_of_queues(plan: Plan) -> Iterator[Servers]:
    cluster = Cluster(plan.causet)
    for replica in cluster.replicas:
        replica.environment["CAUSET_REDIS_HOME"] = "east=redis/0/"
    with sites.running(sites.HOME, cluster) as site:
        yield site.entry()


def await_collection(node: str) -> None:
    """Waits until the node at this HTTP address has no tombstone."""
    with contextlib.closing(Client(node, timeout=60)) as client:

        def is_collected() -> bool:
            # Frequent requests for the metrics would add to the measured time.
            time.sleep(0.25)
            return not client.gauges(["causet_tombstones"])["causet_tombstones"]

        wait_until(120, "the tombstones are collected", is_collected)


def measure_flush(plan: Plan, subjects: Subjects, row: FlushCpu) -> Figures:
    for name, subject in subjects.items():
        with subject.in_pairs() as servers:
            store(servers, Shape(samples.session, 100), range(scaled(row.keys, plan.scale)), replicas=1)
            # The writes leave background work until the watermarks have passed them.
            time.sleep(3 * plan.scale)
            before = servers.cpu_seconds()
            if (reply := redis.ask(servers.addresses[0], "FLUSHDB")) != b"+OK\r\n":
                raise Violation(f"FLUSHDB has failed at {name}: {reply!r}")
            await_replicas(servers, 1)
            if isinstance(subject, CausetServers):
                for node in servers.addresses[1:]:
                    await_collection(node)
            yield name, row.title, servers.cpu_seconds() - before


def measure_rows(plan: Plan, rows: list[Row]) -> Figures:
    subjects = beside_redis(plan)
    commands = [it for it in rows if isinstance(it, CommandCpu)]
    queues = [it for it in commands if isinstance(it.load, PartCommands) and it.load.collection is QUEUE]
    if on_parts := [it for it in commands if isinstance(it.load, PartCommands) and it not in queues]:
        plain = {name: it.plain() for name, it in subjects.items()}
        yield from isolated(plan, [it.title for it in on_parts], measure_commands(plan, plain, on_parts))
    if queues:
        homes = {name: home_of_queues(plan) if name == "causet" else it.plain() for name, it in subjects.items()}
        yield from isolated(plan, [it.title for it in queues], measure_commands(plan, homes, queues))
    for row in rows:
        if isinstance(row, FlushCpu):
            yield from isolated(plan, [row.title], measure_flush(plan, subjects, row))
    if pipelines := [it for it in commands if isinstance(it.load, Pipelines)]:
        causet = CausetServers(plan.causet)
        layouts = {"causet, unsharded": causet.in_pairs(), "causet, 2 shards": causet.in_pairs(shards=2)}
        if plan.has_redis():
            layouts["Redis, unsharded"] = RedisServers().in_pairs()
        yield from isolated(plan, [it.title for it in pipelines], measure_commands(plan, layouts, pipelines))


def select(patterns: list[str]) -> list[Row]:
    """Without patterns, all rows."""
    return matching(ROWS, patterns or ["*"])


def measure(plan: Plan, candidates: list[Row] | None = None) -> Section:
    rows = [it for it in candidates or ROWS.values() if has_programs(plan, it.title)]
    return section_of(plan, {it.title: it.unit for it in rows}, measure_rows(plan, rows))
