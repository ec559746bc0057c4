"""Measures the longest pause of two servers with a million keys, during each kind of background work.

The scenarios follow each other on the same servers, because writing the keys takes most of the time.
"""

# mypy: allow-untyped-calls

import contextlib
import itertools
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator

from local_cluster import wait_until

from . import probes, redis
from .pairs import REDIS_FLAGS, STEP_BUCKETS, CausetPair, Pair, RedisPair
from .plan import Plan
from .results import Run, Section, record

KEYS = 1_000_000
PATIENCE_SECONDS, POLL_SECONDS = 180, 0.25
# The time until the keys expire, as a multiple of the time that writing them is expected to take.
EXPIRY_LEAD = 1.3
COPY, COMPACTION, DELETE = "a new replica's copy", "compaction", "mass delete"
RETURN, EXPIRY = "return of a member", "mass expiry"
STEP, BREAKS = "causet's longest step, at most", "causet's broken links"
UNITS = {"causet": "ms", "Redis": "ms", STEP: "ms", BREAKS: ""}


def longest_step_ms(increases: Counter[str]) -> float | None:
    """The upper bound of the highest bucket that has grown. None for a build without the histogram."""
    steps_within: Counter[float] = Counter()
    for series, count in increases.items():
        if match := re.fullmatch(STEP_BUCKETS + r'\{.*\ble="([^"]+)".*', series):
            steps_within[float(match[1])] += count
    return min((1e3 * bound for bound, count in steps_within.items() if count == max(steps_within.values())), default=None)


def wait(what: str, holds: Callable[[], bool], meanwhile: Callable[[], None] = lambda: None) -> None:
    """Polls slowly, because each poll is work for the servers."""

    def poll() -> bool:
        time.sleep(POLL_SECONDS)
        meanwhile()
        return holds()

    wait_until(PATIENCE_SECONDS, what, poll)


class Scenarios:
    """Takes a pair through all scenarios, and records its figures in `run`."""

    def __init__(self, plan: Plan, pair: Pair, run: Run) -> None:
        self.plan, self.pair, self.run = plan, pair, run
        self.keys = range(int(KEYS * plan.scale))
        # The counters of each process when they were last read, by process id.
        self.counters: dict[int, dict[str, float]] = {}
        # Links that broke since the previous scenario, so also while the keys were written.
        self.breaks = 0

    def measure(self) -> None:
        """Each scenario begins with all keys."""
        third = self.keys[::3]
        self.fill(self.keys)
        self.copy()
        self.return_of_member(third)
        fill_seconds = 3 * self.fill(third)
        self.compaction()
        self.mass_delete()
        self.mass_expiry(EXPIRY_LEAD * fill_seconds)

    def fill(self, missing: range) -> float:
        """Returns the seconds that the writes took."""
        self.plan.report(f"{self.pair.name}: writing {len(missing):,} keys")
        began = time.monotonic()
        self.pair.put(missing)
        seconds = time.monotonic() - began
        self.await_keys(len(self.keys))
        return seconds

    def copy(self) -> None:
        with self.scenario(COPY) as probe:
            self.start_replica()
            probe(1)
            self.await_keys(len(self.keys))

    def compaction(self) -> None:
        size = len(self.keys) // 20
        starts = itertools.cycle(self.keys[::size])

        def overwrite_some() -> bool:
            self.pair.put(self.keys[next(starts) :][:size])
            return is_compacted()

        with self.scenario(COMPACTION):
            is_compacted = self.pair.begin_compaction()
            wait_until(PATIENCE_SECONDS, "the logs are rewritten", overwrite_some)

    def mass_delete(self) -> None:
        with self.scenario(DELETE):
            self.pair.delete(self.keys)
            self.await_keys(0)

    def return_of_member(self, deleted: range) -> None:
        self.read_counters()
        breaks = self.breaks
        self.pair.stop_replica()
        # The other server notices the stop within this time, and that break does not count.
        time.sleep(1)
        self.read_counters()
        self.breaks = breaks
        with self.scenario(RETURN) as probe:
            self.pair.delete(deleted)
            self.start_replica()
            probe(1)
            self.await_keys(len(self.keys) - len(deleted))

    def mass_expiry(self, lead_seconds: float) -> None:
        self.plan.report(f"{self.pair.name}: writing keys that expire in {lead_seconds:.0f} s")
        deadline = time.time() + lead_seconds
        self.pair.put(self.keys, deadline)
        if (late_seconds := time.time() - deadline) > 0:
            # Some keys expired before the others were written.
            self.mass_expiry(EXPIRY_LEAD * (lead_seconds + late_seconds))
            return
        with self.scenario(EXPIRY):
            wait("all keys have expired", lambda: self.pair.holds(0), self.pair.poll_status)

    def start_replica(self) -> None:
        self.pair.start_replica()
        wait_until(10, "the replica listens", lambda: redis.is_listening(self.pair.servers[1][0]))

    def await_keys(self, count: int) -> None:
        wait(f"all servers of {self.pair.name} have {count} keys", lambda: self.pair.holds(count))

    def read_counters(self) -> Counter[str]:
        """Returns the increases since the last call, summed over the servers, and adds to `breaks`."""
        increases: Counter[str] = Counter()
        for index, (_, pid) in enumerate(self.pair.servers):
            before, self.counters[pid] = self.counters.get(pid, {}), self.pair.counters(index)
            increases.update({series: int(count - before.get(series, 0)) for series, count in self.counters[pid].items()})
        self.breaks += sum(count for series, count in increases.items() if not series.startswith(STEP_BUCKETS))
        return increases

    @contextlib.contextmanager
    def scenario(self, name: str) -> Iterator[Callable[[int], None]]:
        """Probes the running servers during the block. Yields a function that probes one which starts later."""
        self.plan.report(f"{self.pair.name}: {name}")
        self.read_counters()
        pauses_ms: list[float] = []
        with contextlib.ExitStack() as probers:

            def probe(server: int) -> None:
                probers.enter_context(probes.probing(self.pair.api, *self.pair.servers[server], pauses_ms))

            for server in range(len(self.pair.servers)):
                probe(server)
            yield probe
        self.plan.report(f"  the longest pauses, by server: {', '.join(f'{it:.1f} ms' for it in reversed(pauses_ms))}")
        record(self.run, name, self.pair.name, *reversed(pauses_ms))
        if (step_ms := longest_step_ms(self.read_counters())) is not None:
            record(self.run, name, STEP, step_ms)
        if self.pair.api == "causet":
            record(self.run, name, BREAKS, self.breaks)
        self.breaks = 0


def measure(plan: Plan) -> Section:
    """Makes one run, because the maxima of two would not agree anyway."""
    run: Run = {}
    plan.setup["settings"]["causet, pauses"] = f"Two replicas on disk. {probes.clock_description()}"
    with contextlib.ExitStack() as stack:
        Scenarios(plan, CausetPair(plan.causet, stack), run).measure()
    if plan.has_redis():
        plan.setup["settings"]["Redis, pauses"] = f"A primary and one replica, each `redis-server {REDIS_FLAGS}`"
        with contextlib.ExitStack() as stack:
            Scenarios(plan, RedisPair(stack), run).measure()
    return Section(setup=plan.setup, units={column: unit for column, unit in UNITS.items() if column in run[COPY]}, runs=[run])
