"""Measures a site of three nodes with data directories, beside Redis and Valkey with append-only files.

The summary of the performance page and the README's headline come from this section.
"""

# mypy: allow-untyped-calls

import contextlib
import itertools
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from local_cluster import Cluster

from . import regions, results, sites, strings, subjects, waiters
from .deployed_load import (
    CONNECTIONS,
    KEYS,
    WINDOW_MEMBERS,
    Exchanges,
    ScriptCalls,
    fill_windows,
)
from .footprint import SETTLE_SECONDS
from .plan import Plan, turns
from .processes import Servers, resident_bytes
from .results import REDIS, VALKEY, Section
from .rows import ROUNDS, Figures, Load, has_programs, isolated, section_of
from .scripting import LIMITER
from .string_load import RANDOM, TTL_SECONDS, Commands, scaled, store
from .string_servers import with_cache
from .strings import SESSION_230, Starter

# The README names the better store in some rows, so their medians need more rounds.
CPU_ROUNDS = 5
WINDOWS = 3_000
# The memory of a session is the slope between these two numbers of keys.
SESSION_COUNTS = (200_000, 1_000_000)

SESSION, COUNTER = "session:{key:022}", "limit:{key:024}"
SAVES = Commands("SET", SESSION_230, 30_000, CONNECTIONS, KEYS)
INCREMENTS = sites.Load("INCR hits", 40_000, connections=CONNECTIONS)
LIMITER_ROWS: dict[str, Load] = {
    "CPU of a limiter's script, with disks": ScriptCalls(LIMITER, f"1 limit:{RANDOM} 3600", 20_000),
    "CPU of that script on one hot key": ScriptCalls(LIMITER, "1 limit 3600", 15_000),
}
WRITE_ROWS: dict[str, Load] = {
    results.SESSION_CPU: SAVES,
    "CPU of HSET and EXPIRE of a session": Exchanges(
        f"HSET {SESSION} user {{key}} created 1700000000000 accessed 0 data {'x' * 150}",
        (f"HSET {SESSION} accessed {{time}}", f"EXPIRE {SESSION} {TTL_SECONDS}"),
        reply_lines=2,
        requests=15_000,
    ),
    "CPU of MULTI with INCR and EXPIRE": Exchanges(
        f"INCR {COUNTER}",
        ("MULTI", f"INCR {COUNTER}", f"EXPIRE {COUNTER} {TTL_SECONDS}", "EXEC"),
        reply_lines=6,
        requests=15_000,
    ),
    "CPU of an INCR of one hot key": INCREMENTS,
    **LIMITER_ROWS,
}
CPU_ROWS: dict[str, Load] = WRITE_ROWS | {results.PAGE_CPU: strings.PAGE_READS}
DISK_ROWS: dict[str, Load] = {
    "Disk writes of an INCR": INCREMENTS,
    "Disk writes of an INCR, 1 connection": replace(INCREMENTS, requests=5_000, connections=1),
}
WINDOW_MEMORY = "Memory of a sliding window's member"
CAPACITY_ROWS: dict[str, Load] = {
    results.READ_RATE: replace(SAVES, verb="GET", requests=100_000),
    results.SAVE_RATE: replace(SAVES, requests=60_000),
}

# Runs one round of a load at some scale, and returns its figure.
Meter = Callable[[Load, float, Servers], float]


@dataclass(frozen=True)
class Deployment:
    """Three running servers. `measure` calls its argument with the `entry`, and may repeat a disturbed round."""

    name: str
    entry: Callable[[], Servers]
    measure: Callable[[Callable[[Servers], float]], float]


def with_primary(name: str, servers: Servers) -> Deployment:
    return Deployment(name, lambda: servers, lambda measure_round: measure_round(servers))


def cpu_us(load: Load, scale: float, servers: Servers) -> float:
    before = servers.cpu_seconds()
    requests = load.run(servers, scale)
    return 1e6 * (servers.cpu_seconds() - before) / requests


def disk_bytes(load: Load, scale: float, servers: Servers) -> float:
    """The bytes of file pages that the busiest server changes for one request."""

    def written(pid: int) -> int:
        return int(Path(f"/proc/{pid}/io").read_text().partition("\nwrite_bytes:")[2].split()[0])

    before = {pid: written(pid) for pid in servers.pids}
    requests = load.run(servers, scale)
    return max(written(pid) - it for pid, it in before.items()) / requests


def rate(load: Load, scale: float, servers: Servers) -> float:
    began = time.monotonic()
    requests = load.run(servers, scale)
    return requests / (time.monotonic() - began)


def running_site(plan: Plan) -> contextlib.AbstractContextManager[sites.Subject]:
    return sites.running(sites.HOME, with_cache(Cluster(plan.causet, sync="interval")))


def peers(plan: Plan) -> dict[str, Starter]:
    candidates = {REDIS: subjects.redis_on_disk(), VALKEY: subjects.valkey_on_disk()}
    return {name: it.start for name, it in candidates.items() if plan.available(it)}


@contextlib.contextmanager
def beside_redis(plan: Plan) -> Iterator[list[Deployment]]:
    with contextlib.ExitStack() as stack:
        deployments = [with_primary(name, stack.enter_context(start())) for name, start in peers(plan).items()]
        site = stack.enter_context(running_site(plan))
        yield [*deployments, Deployment("causet", site.entry, site.undisturbed)]


def take_turns(plan: Plan, deployments: list[Deployment], rows: dict[str, Load], meter: Meter, rounds: int) -> Figures:
    for title, load in rows.items():
        for it in deployments:
            load.prepare(it.entry(), plan.scale)
        for it in turns(deployments, rounds):
            yield it.name, title, it.measure(partial(meter, load, plan.scale))


def measure_costs(plan: Plan) -> Figures:
    """The rows share their servers, so the increments also pay for the compaction of other keys."""
    with beside_redis(plan) as deployments:
        yield from take_turns(plan, deployments, CPU_ROWS, cpu_us, CPU_ROUNDS)
        yield from take_turns(plan, deployments, DISK_ROWS, disk_bytes, ROUNDS)


def measure_sessions(plan: Plan) -> Figures:
    """Each session is saved twice. The fixed part is the memory at which the line through both sizes begins."""
    few, many = (scaled(it, plan.scale) for it in SESSION_COUNTS)
    with beside_redis(plan) as deployments:
        sizes = []
        for numbers in (range(few), range(few, many)):
            for it, revision in itertools.product(deployments, range(2)):
                store(it.entry(), SESSION_230, numbers, revision)
            sizes.append(settled_sizes(deployments))
        for deployment, small, large in zip(deployments, *sizes):
            slope = (large - small) / (many - few)
            yield deployment.name, results.SESSION_MEMORY, slope
            yield deployment.name, results.FIXED_MEMORY, (small - few * slope) / 1e6


def settled_sizes(deployments: list[Deployment]) -> list[float]:
    time.sleep(SETTLE_SECONDS)
    return [statistics.mean(map(resident_bytes, it.entry().pids)) for it in deployments]


def measure_pages(plan: Plan) -> Figures:
    @contextlib.contextmanager
    def at_home() -> Iterator[Servers]:
        with running_site(plan) as site:
            yield site.entry()

    return strings.measure_memory(plan, peers(plan) | {"causet": at_home}, [strings.PAGE_MEMORY])


def measure_windows(plan: Plan) -> Figures:
    def sizes_with(numbers: range) -> list[float]:
        for it in deployments:
            fill_windows(it.entry(), numbers)
        return settled_sizes(deployments)

    windows = scaled(WINDOWS, plan.scale)
    with beside_redis(plan) as deployments:
        # The first windows load the program's pages, and fill its buffers and Redis' backlog.
        before = sizes_with(range(windows, windows + windows // 3))
        for deployment, old, new in zip(deployments, before, sizes_with(range(windows))):
            yield deployment.name, WINDOW_MEMORY, (new - old) / (windows * WINDOW_MEMBERS)


def measure_capacity(plan: Plan) -> Figures:
    with running_site(plan) as site:
        entries = [Deployment(it.name, it.entry, it.undisturbed) for it in (site, replace(site, name=sites.RELAY))]
        yield from take_turns(plan, entries, CAPACITY_ROWS, rate, ROUNDS)


def measure(plan: Plan) -> Section:
    def figures() -> Figures:
        yield from isolated(plan, CPU_ROWS | DISK_ROWS, measure_costs(plan))
        yield from isolated(plan, [results.SESSION_MEMORY, results.FIXED_MEMORY], measure_sessions(plan))
        yield from isolated(plan, [results.PAGE_MEMORY], measure_pages(plan))
        yield from isolated(plan, [WINDOW_MEMORY], measure_windows(plan))
        yield from isolated(plan, CAPACITY_ROWS, measure_capacity(plan))
        yield from regions.figures(plan)
        yield from waiters.figures(plan, {"causet": plan.causet})

    sizes = [*DISK_ROWS, results.PAGE_MEMORY, WINDOW_MEMORY, results.SESSION_MEMORY]
    units = dict.fromkeys(CPU_ROWS, "µs") | dict.fromkeys(sizes, "bytes") | {results.FIXED_MEMORY: "MB"}
    units |= dict.fromkeys(CAPACITY_ROWS, "") | regions.UNITS | waiters.UNITS
    measurable = {title: unit for title, unit in units.items() if has_programs(plan, title)}
    return section_of(plan, measurable, figures() if measurable else iter(()))
