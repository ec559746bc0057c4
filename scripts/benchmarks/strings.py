"""Measures the Redis port's strings beside Redis and Valkey, or beside another build. Each subject has three servers.

A row has a name for `--strings`, such as `cpu-get-page`, and a title for its table.
"""

import contextlib
import statistics
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import ClassVar

from . import instructions, redis, results, samples
from .footprint import SETTLE_SECONDS
from .large_values import received_bytes
from .plan import Plan
from .processes import Servers, resident_bytes
from .results import Section
from .rows import (
    ROUNDS,
    Figures,
    cpu_rounds,
    has_programs,
    isolated,
    matching,
    section_of,
)
from .string_load import Commands, HttpRequests, Shape, scaled, store
from .string_servers import CausetServers, Subjects, beside_redis_and_valkey
from .subjects import BUILDS


@dataclass(frozen=True)
class Memory:
    unit: ClassVar[str] = "bytes"
    title: str
    shape: Shape
    keys: int
    saves: int = 1


@dataclass(frozen=True)
class Capacity:
    unit: ClassVar[str] = "pages"
    title: str
    shape: Shape


@dataclass(frozen=True)
class Traffic:
    unit: ClassVar[str] = "bytes"
    title: str
    load: Commands


@dataclass(frozen=True)
class Cpu:
    unit: ClassVar[str] = "µs"
    title: str
    load: Commands
    has_zones: bool = False


@dataclass(frozen=True)
class Instructions:
    unit: ClassVar[str] = ""
    title: str
    load: Commands | HttpRequests


Row = Memory | Capacity | Traffic | Cpu | Instructions
Starter = Callable[[], contextlib.AbstractContextManager[Servers]]

SESSION_230, SESSION_2K, SESSION_20K = (Shape(samples.session, size) for size in (230, 2_100, 20_000))
RANDOM_20K = Shape(samples.noise, 20_000)
# With a single size, the allocators' size classes would decide the result.
PAGES, PICKLED_PAGES = (Shape(it, 60_000, spread=40_000, is_cached=True) for it in (samples.page, samples.pickled_page))
PAGE_100K, RANDOM_100K = (Shape(it, 100_000, is_cached=True) for it in (samples.page, samples.noise))

singly = partial(Commands, requests=1_000, connections=1, keys=200)
large = partial(Commands, connections=8, keys=200)

# The section `deployed` repeats these with disks and a site.
PAGE_READS = large("GET", PAGE_100K, 4_000)
PAGE_MEMORY = Memory(results.PAGE_MEMORY, PAGES, 3_000)


def small_sets(is_cached: bool, has_ttl: bool) -> Commands:
    return Commands("SET", Shape(samples.session, 20, is_cached=is_cached, has_ttl=has_ttl), 500, connections=32, keys=100)


BESIDE_REDIS: dict[str, Row] = {
    "memory-20k": Memory("Memory of a changed session of 20 KB", SESSION_20K, 6_000, saves=2),
    "memory-20k-random": Memory("Memory of a changed session of 20 KB, random bytes", RANDOM_20K, 6_000, saves=2),
    "memory-page": PAGE_MEMORY,
    "memory-pickled": Memory("Memory of a pickled page", PICKLED_PAGES, 3_000),
    "capacity": Capacity("Pickled pages in 256 MiB (more is better)", PICKLED_PAGES),
    "traffic-230": Traffic(results.SESSION_TRAFFIC, singly("SET", SESSION_230)),
    "traffic-20k": Traffic("Traffic of a changed save of 20 KB", singly("SET", SESSION_20K)),
    "traffic-20k-random": Traffic("Traffic of a changed save of 20 KB, random bytes", singly("SET", RANDOM_20K)),
    "traffic-expire": Traffic("Traffic of an EXPIRE of 20 KB, random bytes", singly("EXPIRE", RANDOM_20K)),
    "cpu-save-230": Cpu(results.SESSION_CPU, Commands("SET", SESSION_230, 20_000)),
    "cpu-save-2k": Cpu("CPU of a changed save of 2,100 bytes", Commands("SET", SESSION_2K, 8_000)),
    "cpu-save-20k": Cpu("CPU of a changed save of 20 KB", Commands("SET", SESSION_20K, 2_500)),
    "cpu-get-page": Cpu(results.PAGE_CPU, PAGE_READS),
    "cpu-get-random": Cpu("CPU of a GET of 100 KB, random bytes", large("GET", RANDOM_100K, 3_000)),
    "cpu-set-zones": Cpu("CPU of a SET of 100 KB, random bytes, between zones", large("SET", RANDOM_100K, 600), has_zones=True),
    "instructions-get": Instructions("Instructions of a GET of 200 bytes", Commands("GET", Shape(samples.session, 200), 4_000, keys=100)),
}

# The reads come first, because writes leave background work for some seconds.
BESIDE_A_BUILD: dict[str, Row] = {
    "http-get": Instructions("Instructions of an HTTP GET", HttpRequests("GET", 30)),
    "http-put": Instructions("Instructions of an HTTP PUT", HttpRequests("PUT", 20)),
    "set": Instructions("Instructions of a SET of 20 bytes", small_sets(is_cached=False, has_ttl=False)),
    "set-ttl": Instructions("Instructions of a SET with a TTL", small_sets(is_cached=False, has_ttl=True)),
    "set-cache": Instructions("Instructions of a SET in a cache", small_sets(is_cached=True, has_ttl=False)),
    "set-cache-ttl": Instructions("Instructions of a SET with a TTL in a cache", small_sets(is_cached=True, has_ttl=True)),
    "memory-new": Memory("Memory of a new string of 20 bytes with a TTL", Shape(samples.session, 20), 100_000),
}


def measure_memory(plan: Plan, starters: Mapping[str, Starter], rows: list[Memory]) -> Figures:
    """Each row has its own servers. All keep running, so that they settle during one wait."""

    def resident(servers: Servers) -> float:
        return statistics.mean(map(resident_bytes, servers.pids))

    with contextlib.ExitStack() as stack:
        filled = []
        for row in rows:
            plan.report(row.title)
            keys = scaled(row.keys, plan.scale)
            for name, start in starters.items():
                servers = stack.enter_context(start())
                # The first keys load the program's pages, and fill its buffers and Redis' backlog.
                for revision in range(row.saves):
                    store(servers, row.shape, range(keys, keys + keys // 50), revision)
                filled.append((name, row.title, servers, resident(servers), keys))
                for revision in range(row.saves):
                    store(servers, row.shape, range(keys), revision)
        time.sleep(SETTLE_SECONDS)
        for name, title, servers, before, keys in filled:
            yield name, title, (resident(servers) - before) / keys


def measure_capacity(subjects: Subjects, row: Capacity) -> Figures:
    """Writes new keys until a quarter of them are gone. Eviction comes in waves, so the last counts are averaged."""
    step = 250
    for name, subject in subjects.items():
        with subject.in_256_mib() as servers:
            written, counts = 0, [0]
            while counts[-1] >= 0.75 * written:
                store(servers, row.shape, range(written, written + step))
                written += step
                counts.append(int(redis.ask(servers.addresses[0], "DBSIZE")[1:]))
            yield name, row.title, statistics.mean(counts[-2:])


def measure_traffic(plan: Plan, subjects: Subjects, row: Traffic) -> Figures:
    for name, subject in subjects.items():
        with subject.plain() as servers:
            row.load.prepare(servers, plan.scale)
            replicas = servers.pids[1:]
            before = received_bytes(replicas)
            requests = row.load.run(servers, plan.scale)
            yield name, row.title, (received_bytes(replicas) - before) / len(replicas) / requests


def measure_cpu(plan: Plan, subjects: Subjects, row: Cpu) -> Figures:
    with contextlib.ExitStack() as stack:
        started = [(name, stack.enter_context(it.in_zones() if row.has_zones else it.plain())) for name, it in subjects.items()]
        yield from cpu_rounds(plan, started, row.title, row.load)


def measure_instructions(plan: Plan, subjects: Subjects, rows: list[Instructions]) -> Figures:
    """The rows share their servers, because callgrind takes seconds to translate a program.

    Timers add instructions while a round lasts. The subjects run at once, so that a slow period affects them alike.
    """

    def count(row: Instructions, servers: Servers, dumps: Path) -> float:
        return instructions.count_during(servers.pids, dumps, partial(row.load.run, servers, plan.scale))

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        started, directories = zip(*(stack.enter_context(it.under_callgrind()) for it in subjects.values()))
        instructions.control([pid for it in started for pid in it.pids], "--instr=on")
        for row in rows:
            list(pool.map(partial(row.load.prepare, scale=plan.scale), started))
            for _ in range(ROUNDS):
                for name, figure in zip(subjects, pool.map(partial(count, row), started, directories)):
                    yield name, row.title, figure


def measure_rows(plan: Plan, subjects: Subjects, rows: list[Row]) -> Figures:
    if memory := [it for it in rows if isinstance(it, Memory)]:
        starters = {name: it.plain for name, it in subjects.items()}
        yield from isolated(plan, [it.title for it in memory], measure_memory(plan, starters, memory))
    for row in rows:
        match row:
            case Capacity():
                yield from isolated(plan, [row.title], measure_capacity(subjects, row))
            case Traffic():
                yield from isolated(plan, [row.title], measure_traffic(plan, subjects, row))
            case Cpu():
                yield from isolated(plan, [row.title], measure_cpu(plan, subjects, row))
    if counted := [it for it in rows if isinstance(it, Instructions)]:
        # A third subject would lengthen the rounds, and so add instructions of timers.
        pair = {name: it for name, it in subjects.items() if name != results.VALKEY}
        yield from isolated(plan, [it.title for it in counted], measure_instructions(plan, pair, counted))


def is_measurable(plan: Plan, row: Row) -> bool:
    tools: dict[type[Row], list[str]] = {Capacity: ["docker"], Traffic: ["ss"], Instructions: ["valgrind"]}
    return has_programs(plan, row.title, *tools.get(type(row), []))


def compare(plan: Plan, subjects: Subjects, candidates: list[Row]) -> Section:
    rows = [it for it in candidates if is_measurable(plan, it)]
    return section_of(plan, {it.title: it.unit for it in rows}, measure_rows(plan, subjects, rows))


def select(patterns: list[str], is_beside_redis: bool) -> list[Row]:
    """The rows whose names match a pattern such as `cpu-*`. Without patterns, the usual ones."""
    usual = BESIDE_REDIS if is_beside_redis else BESIDE_A_BUILD
    known = BESIDE_REDIS | {name: it for name, it in BESIDE_A_BUILD.items() if not (is_beside_redis and name.startswith("http"))}
    return matching(known, patterns or [*usual])


def measure(plan: Plan, rows: list[Row] | None = None) -> Section:
    return compare(plan, beside_redis_and_valkey(plan), rows or [*BESIDE_REDIS.values()])


def against(plan: Plan, other: Path, rows: list[Row]) -> Section:
    return compare(plan, {name: CausetServers(it) for name, it in zip(BUILDS, (other, plan.causet))}, rows)
