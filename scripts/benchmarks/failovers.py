"""Times the failovers of a region, and counts the errors of its planned changes.

Each client has one connection to one node, and sends INCR whenever it has its previous reply. A gap
is the time between two successive numbers that one client gets. Each round has a new cluster on disk.
"""

# mypy: allow-untyped-calls

import contextlib
import itertools
import signal
import statistics
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import cast

from local_cluster import Cluster, Violation, free_port, wait_until

from . import markdown, redis
from .plan import Plan
from .sockets import connect
from .subjects import running_cluster

ROUNDS = 5
# With this many counters, a reshard moves some and leaves others.
COUNTERS = 16
# The clients run this long before and after each event.
MARGIN_SECONDS = 1
# A node stays down or frozen for this long, so that a gap cannot end by its return.
OUTAGE_SECONDS = 6
# A client's pause after each command, which leaves the CPU to the nodes.
PAUSE_SECONDS = 0.002
PATIENCE_SECONDS = 60
IN_DOUBT, CLOSED = "INDOUBT", "closed"


@dataclass
class History:
    """What one client saw. `times` has its start, the time of each number, and its end."""

    times: list[float] = field(default_factory=list)
    numbers: list[tuple[int, int]] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)

    def longest_gap(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.times))


def keep_counting(address: str, is_over: threading.Event) -> History:
    """Connects again whenever the connection ends. A refused connection is no error, because it carried no command."""
    history, counters = History(times=[time.monotonic()]), itertools.cycle(range(COUNTERS))
    while not is_over.wait(PAUSE_SECONDS):
        with contextlib.suppress(OSError), connect(address) as connection, connection.makefile("rb") as replies:
            while not is_over.wait(PAUSE_SECONDS):
                counter, reply = next(counters), b""
                with contextlib.suppress(OSError):
                    connection.sendall(redis.encode([b"INCR", b"counter:%d" % counter]))
                    reply = replies.readline()
                if not reply.endswith(b"\n"):
                    history.errors[CLOSED] += 1
                    break
                if reply.startswith(b":"):
                    history.times.append(time.monotonic())
                    history.numbers.append((counter, int(reply[1:])))
                else:
                    history.errors[reply[1:].split()[0].decode()] += 1
    history.times.append(time.monotonic())
    return history


@dataclass(frozen=True)
class Region:
    """A running cluster of one region. A node is an index into its replicas."""

    plan: Plan
    cluster: Cluster

    def nodes(self) -> range:
        return range(len(self.cluster.replicas))

    def await_home(self) -> int:
        """Waits until the cluster is well, which includes that its region is protected."""
        homes: list[str] = []

        def is_well() -> bool:
            with contextlib.closing(self.cluster.clients(timeout=PATIENCE_SECONDS)[0]) as client:
                status = client.ask("GET", "/status")[1]
            homes[:] = [home for site in status.get("redis-homes", []) for home in site["homes"]]
            return bool(status.get("well")) and len(homes) == 1

        self.cluster.await_full_views(PATIENCE_SECONDS)
        wait_until(PATIENCE_SECONDS, "the cluster is well, and has one home", is_well)
        return int(self.cluster.addresses.index(homes[0]))

    def observe(self, nodes: Iterable[int], event: Callable[[], None]) -> list[History]:
        """Runs `event` while each of `nodes` has a client."""
        ports = [self.cluster.replicas[it].environment["CAUSET_REDIS_PORT"] for it in nodes]
        is_over = threading.Event()
        with ThreadPoolExecutor(len(ports)) as pool:
            clients = [pool.submit(keep_counting, f"127.0.0.1:{port}", is_over) for port in ports]
            try:
                time.sleep(MARGIN_SECONDS)
                event()
                time.sleep(MARGIN_SECONDS)
            finally:
                is_over.set()
        return [it.result() for it in clients]

    def process(self, node: int) -> subprocess.Popen[bytes]:
        return cast(subprocess.Popen[bytes], self.cluster.replicas[node].process)

    def stop(self, node: int) -> None:
        self.process(node).terminate()
        self.process(node).wait(PATIENCE_SECONDS)


@contextlib.contextmanager
def running(plan: Plan, size: int) -> Iterator[Region]:
    cluster = Cluster(plan.causet, size, sync="interval")
    ports = [int(address.rpartition(":")[2]) for address in cluster.addresses]
    for replica in cluster.replicas:
        ports.append(free_port(ports))
        replica.environment |= {"CAUSET_LISTEN": "127.0.0.1", "CAUSET_REDIS_PORT": str(ports[-1]), "CAUSET_REDIS_SITE": "east"}
    with running_cluster(cluster):
        yield Region(plan, cluster)


def failure(number: signal.Signals, of_home: bool) -> Callable[[Region], list[History]]:
    def run(region: Region) -> list[History]:
        home = region.await_home()
        failed = home if of_home else (home + 1) % len(region.nodes())

        def fail() -> None:
            region.process(failed).send_signal(number)
            time.sleep(OUTAGE_SECONDS)

        return region.observe((it for it in region.nodes() if it != failed), fail)

    return run


def planned_stop(region: Region) -> list[History]:
    home = region.await_home()
    return region.observe(region.nodes(), lambda: region.stop(home))


def rolling_restart(region: Region) -> list[History]:
    def restart_each() -> None:
        for node in region.nodes():
            region.stop(node)
            region.cluster.replicas[node].start()
            region.await_home()

    region.await_home()
    return region.observe(region.nodes(), restart_each)


def reshard(region: Region) -> list[History]:
    def split() -> None:
        command = [str(region.plan.causet), "reshard", "2", "--node", region.cluster.url()]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        if done.returncode:
            raise Violation(f"the reshard has failed: {done.stderr}")
        region.await_home()

    region.await_home()
    return region.observe(region.nodes(), split)


@dataclass(frozen=True)
class Event:
    """A failure must keep its gaps within `gap_max_seconds`. A planned change has no such limit, and must give no INDOUBT."""

    title: str
    run: Callable[[Region], list[History]]
    gap_max_seconds: float | None = None
    size: int = 3


EVENTS = (
    Event("The home crashes", failure(signal.SIGKILL, of_home=True), gap_max_seconds=3),
    Event("The home freezes", failure(signal.SIGSTOP, of_home=True), gap_max_seconds=3),
    Event("Another node crashes", failure(signal.SIGKILL, of_home=False), gap_max_seconds=1),
    Event("Another node freezes", failure(signal.SIGSTOP, of_home=False), gap_max_seconds=1),
    Event("The home stops", planned_stop),
    Event("All nodes restart in turn", rolling_restart),
    Event("Four nodes split into two shards", reshard, size=4),
)


@dataclass
class Outcome:
    """The longest gap of each round, and the sums over all rounds."""

    event: Event
    gaps: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)
    numbers: int = 0
    repeated: int = 0

    def add_round(self, histories: list[History]) -> None:
        numbers = [number for it in histories for number in it.numbers]
        self.numbers += len(numbers)
        self.repeated += len(numbers) - len(set(numbers))
        self.gaps.append(max(it.longest_gap() for it in histories))
        for history in histories:
            self.errors += history.errors

    def row(self) -> list[str]:
        # In a planned change, the client of a stopped node has a gap for as long as that node is down.
        gaps = ["", ""] if self.event.gap_max_seconds is None else [f"{it(self.gaps):.2f} s" for it in (statistics.median, max)]
        others = ", ".join(f"{count:,} {code}" for code, count in sorted(self.errors.items()) if code != IN_DOUBT)
        return [self.event.title, *gaps, f"{self.errors[IN_DOUBT]:,}", others or "0", f"{self.repeated:,} of {self.numbers:,}"]

    def misses(self) -> Iterator[str]:
        title, limit = self.event.title, self.event.gap_max_seconds
        if self.repeated or not self.numbers:
            yield f"{title}: {self.repeated} of {self.numbers} numbers are repeated"
        if limit is None and self.errors[IN_DOUBT]:
            yield f"{title}: {self.errors[IN_DOUBT]} INDOUBT"
        if limit is not None and max(self.gaps) > limit:
            yield f"{title}: a gap of {max(self.gaps):.2f} s exceeds {limit} s"


def report(plan: Plan) -> None:
    """Prints one row for each event, and fails if one has missed its target."""
    rounds = max(1, int(ROUNDS * plan.scale))
    outcomes = [Outcome(it) for it in EVENTS]
    for outcome in outcomes:
        for number in range(rounds):
            plan.report(f"{outcome.event.title}, round {number + 1} of {rounds}")
            with running(plan, outcome.event.size) as region:
                outcome.add_round(outcome.event.run(region))
    header = ["event", "longest gap, median round", "longest gap, worst round", IN_DOUBT, "other errors", "repeated numbers"]
    setup = ", ".join([plan.setup["date"], plan.setup["machine"], plan.setup["versions"][0]])
    print(markdown.blocks(markdown.table(header, (it.row() for it in outcomes)), f"Rounds of each event: {rounds}. {setup}"))
    if misses := [miss for it in outcomes for miss in it.misses()]:
        raise Violation("; ".join(misses))
