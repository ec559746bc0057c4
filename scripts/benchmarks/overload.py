"""Offers three replicas twice the rate of writes that they sustain.

A generator that shares its cores with the nodes slows down with them, and cannot send twice their
rate. The nodes are therefore confined to one core, and the generator to the others. If the
generator is still too slow, busy loops take a share of the nodes' core.
"""

# mypy: allow-untyped-calls

import contextlib
import http.client
import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from local_cluster import Cluster, Violation

from .load import Generator, Load
from .plan import Plan
from .processes import resident_bytes, running
from .results import ENOUGH_REACH, Gauge, Overload
from .subjects import bare_handler, servers_of

SECONDS = 60
# Nearly as many as a node serves by default.
CONNECTIONS = 4_000
PATIENCE_SECONDS = 30
# The numbers of busy loops that are tried in turn. A loop ends with its parent.
BUSY_LOOPS = 0, 3, 9
BUSY_LOOP = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: pass"
# The gauges of the queues that a write passes through, and the names of their limits.
QUEUES = {
    "causet_request_body_bytes": "bodies-max-bytes",
    "causet_mailbox_depth": "mailbox-max",
    "causet_outbox_writes": "outbox-max-writes",
    "causet_causal_buffer_writes": "buffer-max-writes",
}


@contextlib.contextmanager
def confined(cores: list[int]) -> Iterator[None]:
    """Confines this thread for the duration of the block. Processes that it starts stay confined."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def read_limits(cluster: Cluster) -> dict[str, float]:
    with contextlib.closing(cluster.clients()[0]) as client:
        return {series.split('"')[1]: value for series, value in client.gauges(["causet_limit{"]).items()}


def allowed_bytes(limits: dict[str, float], stored_bytes: float, peers: int) -> float:
    """The estimate of docs/reference/limits.md#memory, with the stored bytes in place of their limit."""
    queues = 4 * limits["bodies-max-bytes"] + limits["buffer-max-bytes"] + peers * limits["outbox-max-bytes"]
    estimate = 2.67 * stored_bytes + queues + 8 * limits["batch-max-bytes"] + (24 << 20)
    return min(estimate, limits["memory-max-bytes"])


def peak_bytes(cluster: Cluster) -> int:
    return 1024 * max(int(replica.peak_memory()) for replica in cluster.replicas)


def observe(cluster: Cluster, ended: threading.Event, seconds: float) -> tuple[dict[str, float], int]:
    """The highest samples of the gauges until the load ends, and the peak of memory in its first half."""
    clients, middle = cluster.clients(), time.monotonic() + seconds / 2
    peaks, halfway = dict.fromkeys([*QUEUES, "causet_store_bytes"], 0.0), 0
    while not ended.is_set():
        if time.monotonic() <= middle:
            halfway = peak_bytes(cluster)
        for client in clients:
            # An overloaded node may fail to respond, and that must not end the measurement.
            with contextlib.suppress(OSError, http.client.HTTPException):
                for series, value in client.gauges(peaks).items():
                    name = series.partition("{")[0]
                    peaks[name] = max(peaks.get(name, 0), value)
        ended.wait(1)
    return peaks, halfway


def time_to_agree(cluster: Cluster) -> float | None:
    started = time.monotonic()
    while time.monotonic() - started < PATIENCE_SECONDS:
        # A node that is still overloaded may refuse the request for its digest.
        with contextlib.suppress(Violation, OSError, http.client.HTTPException):
            cluster.await_equal_digests(1)
            return time.monotonic() - started
        time.sleep(0.01)
    return None


def generator_reach(plan: Plan, load: Load, node_cores: list[int]) -> float:
    """The share of the load that gets through if the bare handler stands in for the nodes."""
    with contextlib.ExitStack() as stack:
        with confined(node_cores):
            servers = stack.enter_context(bare_handler(plan.bare))
        report = Generator(plan.causet, f"http://{servers.addresses[0]}", "bare").offer(replace(load, seconds=2 * plan.scale))
    return float(report["succeeded"] / (report["requests"] + report["unsent"]))


@contextlib.contextmanager
def busy_loops(count: int, cores: list[int]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        with confined(cores):
            for _ in range(count):
                stack.enter_context(running(sys.executable, "-c", BUSY_LOOP))
        yield


def calibrate(plan: Plan, generator: Generator, node_cores: list[int]) -> tuple[int, Load, float]:
    """The fewest busy loops with which the generator reaches twice the nodes' rate, that load, and the reach."""
    for loops in BUSY_LOOPS:
        with busy_loops(loops, node_cores):
            reports = [generator.offer(Load(2 * plan.scale, connections=count)) for count in (64, 512)]
        sustainable = max(round(report["succeeded"] / report["seconds"]) for report in reports)
        load = Load(SECONDS * plan.scale, connections=CONNECTIONS, rate=2 * sustainable)
        reach = generator_reach(plan, load, node_cores)
        plan.report(f"{loops} busy loops: {sustainable:,} writes a second; the generator reaches {reach:.0%} of twice that")
        if reach >= ENOUGH_REACH:
            break
    return loops, load, reach


def measure(plan: Plan) -> Overload:
    cores = sorted(os.sched_getaffinity(0))
    node_cores, generator_cores = cores[:1], cores[1:] or cores
    with contextlib.ExitStack() as stack:
        stack.enter_context(confined(generator_cores))
        with confined(node_cores):
            cluster = stack.enter_context(Cluster(plan.causet))
        generator, limits = Generator(plan.causet, cluster.url()), read_limits(cluster)
        generator.fill(Load(0))
        loops, load, reach = calibrate(plan, generator, node_cores)
        stack.enter_context(busy_loops(loops, node_cores))
        plan.report(f"offering {load.rate:,} writes a second for {load.seconds:g} s")
        before = max(map(resident_bytes, servers_of(cluster).pids))
        for replica in cluster.replicas:
            replica.reset_peak_memory()
        ended = threading.Event()
        observing = stack.enter_context(ThreadPoolExecutor(1)).submit(observe, cluster, ended, load.seconds)
        try:
            report = generator.offer(load)
        finally:
            ended.set()
        agreement, (peaks, halfway) = time_to_agree(cluster), observing.result()
        return Overload(
            seconds=load.seconds,
            connections=load.connections,
            node_cores=len(node_cores),
            generator_cores=len(cores) - len(node_cores),
            busy_loops=loops,
            offered_rate=load.rate or 0,
            generator_reach=reach,
            succeeded=report["succeeded"],
            refused=report["refused"],
            failed=report["failed"],
            unsent=report["unsent"],
            accepted_us=report["writes"]["latency-us"] if report["succeeded"] else {},
            refusals_us=report["refusals"]["latency-us"] if report["refused"] else {},
            bytes_before=before,
            peak_bytes_halfway=halfway,
            peak_bytes=peak_bytes(cluster),
            allowed_bytes=allowed_bytes(limits, peaks["causet_store_bytes"], len(cluster.replicas) - 1),
            gauges={name: Gauge(peak=peaks[name], limit=limits[limit]) for name, limit in QUEUES.items()},
            agreement_seconds=agreement,
            patience_seconds=PATIENCE_SECONDS,
        )
