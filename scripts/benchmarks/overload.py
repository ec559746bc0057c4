"""Offers three replicas more writes than they sustain, with and without load shedding.

A generator that shares its cores with the nodes slows down with them, and cannot send twice their
rate. The nodes are therefore confined to one core, and the generator to the others. A generator
that falls behind all the same makes the nodes look worse, so its CPU time is reported.
"""

# mypy: allow-untyped-calls

import contextlib
import http.client
import os
import resource
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from local_cluster import Cluster, Violation

from .load import Generator, Load
from .plan import Plan
from .processes import resident_bytes
from .results import Gauge, Overload
from .subjects import servers_of

# Each run has a multiple of the sustainable rate, its seconds, and whether the nodes shed load.
RUNS = (2.0, 60, True), (1.5, 20, True), (1.25, 20, True), (2.0, 20, False)
RUNS_ON_DISK = RUNS[:1]
# Three quarters of the number that three nodes serve by default.
CONNECTIONS = 9_000
PATIENCE_SECONDS = 30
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


def finished_children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@dataclass(frozen=True)
class Rig:
    """The division of the cores between the nodes and the generator, and the nodes' storage."""

    node_cores: list[int]
    generator_cores: int
    on_disk: bool


@contextlib.contextmanager
def filled_cluster(plan: Plan, rig: Rig, sheds: bool) -> Iterator[tuple[Cluster, Generator]]:
    """Three replicas, and a generator that spreads its connections over them."""
    cluster = Cluster(plan.causet, sync="interval" if rig.on_disk else None)
    if sheds:
        for replica in cluster.replicas:
            replica.environment["CAUSET_QUEUE_MAX_MS"] = "100"
    with contextlib.ExitStack() as stack:
        with confined(rig.node_cores):
            stack.enter_context(cluster)
        generator = Generator(plan.causet, ",".join(f"http://{address}" for address in cluster.addresses))
        generator.fill(Load(0))
        yield cluster, generator


def sustainable_rate(plan: Plan, rig: Rig) -> int:
    """The rate of a closed loop on the overload's connections, at nodes that let every request wait.

    It runs as long as the longest overload, because a virtual machine's speed varies within a minute.
    """
    with filled_cluster(plan, rig, sheds=False) as (_, generator):
        # The first run only lets the heaps grow.
        generator.offer(Load(2 * plan.scale, connections=CONNECTIONS))
        report = generator.offer(Load(max(seconds for _, seconds, _ in RUNS) * plan.scale, connections=CONNECTIONS))
    return round(float(report["succeeded"] / report["seconds"]))


def offer(plan: Plan, rig: Rig, sustainable: int, run: tuple[float, int, bool]) -> Overload:
    factor, seconds, sheds = run
    load = Load(seconds * plan.scale, connections=CONNECTIONS, rate=round(factor * sustainable))
    with filled_cluster(plan, rig, sheds) as (cluster, generator), ThreadPoolExecutor(1) as observer:
        limits, before = read_limits(cluster), max(map(resident_bytes, servers_of(cluster).pids))
        plan.report(f"offering {load.rate:,} writes a second for {load.seconds:g} s")
        for replica in cluster.replicas:
            replica.reset_peak_memory()
        ended = threading.Event()
        observing = observer.submit(observe, cluster, ended, load.seconds)
        cpu_before = finished_children_cpu_seconds()
        try:
            report = generator.offer(load)
        finally:
            ended.set()
        cpu_seconds = finished_children_cpu_seconds() - cpu_before
        agreement, (peaks, halfway) = time_to_agree(cluster), observing.result()
        return Overload(
            sheds=sheds,
            on_disk=rig.on_disk,
            seconds=load.seconds,
            connections=load.connections,
            node_cores=len(rig.node_cores),
            generator_cores=rig.generator_cores,
            sustainable_rate=sustainable,
            factor=factor,
            generator_cpu_share=cpu_seconds / load.seconds,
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


def measure(plan: Plan) -> list[Overload]:
    cores = sorted(os.sched_getaffinity(0))
    with confined(cores[1:] or cores):
        measured = []
        for on_disk, runs in (True, RUNS_ON_DISK), (False, RUNS):
            rig = Rig(node_cores=cores[:1], generator_cores=len(cores) - 1, on_disk=on_disk)
            plan.report(f"measuring the sustainable rate {'on disk' if on_disk else 'in memory'}")
            sustainable = sustainable_rate(plan, rig)
            measured += [offer(plan, rig, sustainable, run) for run in runs]
        return measured
