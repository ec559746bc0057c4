"""Measures workers that repeat BRPOP over many queues, as Sidekiq's threads do, beside Redis.

A figure is the CPU time of all servers in a steady state, divided by the pops that ended meanwhile.
Nothing is subtracted, so a further row has the CPU time of servers without clients.
"""

# mypy: allow-untyped-calls

import contextlib
import itertools
import random
import selectors
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from local_cluster import Cluster, Violation

from . import redis, sites
from .plan import Plan, turns
from .processes import CLIENT_SECONDS_MAX, Servers
from .results import REDIS, Section
from .rows import ROUNDS, Figures, has_programs, isolated, section_of
from .sockets import connect

WORKERS = 200
QUEUES = [b"queue:%d" % it for it in range(100)]
JOB = b"x" * 200
# The producer pauses at this backlog, so that most workers wait even at a slow server.
QUEUED_JOBS_MAX = 20
WARM_UP_SECONDS, ROUND_SECONDS = 0.1, 1.0

Row = Callable[[Servers], float]


class Clients:
    """The workers, which are spread over the addresses, and a producer with a connection to each."""

    def __init__(self, stack: contextlib.ExitStack, addresses: list[str], timeout: bytes) -> None:
        orders = (random.sample(QUEUES, len(QUEUES)) for _ in range(2 * WORKERS + 1))
        self.pops = itertools.cycle([redis.encode([b"BRPOP", *it, timeout]) for it in orders])
        self.workers = [stack.enter_context(connect(addresses[it % len(addresses)])) for it in range(WORKERS)]
        self.producers = [stack.enter_context(connect(it)) for it in addresses]
        self.selector = stack.enter_context(selectors.DefaultSelector())
        for connection in self.workers + self.producers:
            self.selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        self.queued_jobs = 0

    def run(self, seconds: float, jobs_a_second: int, pops_min: int = 0) -> int:
        """Pushes jobs, and repeats each pop that ends. Returns the number of those pops."""
        began, pushed, ended = time.monotonic(), 0, 0
        while (elapsed := time.monotonic() - began) < seconds or ended < pops_min:
            if elapsed > CLIENT_SECONDS_MAX:
                raise Violation(f"only {ended} pops have ended in {CLIENT_SECONDS_MAX} s")
            while pushed < elapsed * jobs_a_second and self.queued_jobs < QUEUED_JOBS_MAX:
                random.choice(self.producers).sendall(redis.encode([b"LPUSH", random.choice(QUEUES), JOB]))
                pushed += 1
                self.queued_jobs += 1
            ended += sum(self._receive(*key.data) for key, _ in self.selector.select(0.001))
        return ended

    def _receive(self, connection: socket.socket, unread: bytearray) -> bool:
        """Returns true if a pop has ended."""
        received = connection.recv(1 << 16)
        if not received or b"-" in received.replace(b"-1", b""):
            raise Violation(f"a push or pop has failed: {received[:500]!r}")
        if connection in self.producers:
            return False
        unread += received
        has_job = unread.endswith(JOB + b"\r\n")
        if not has_job and unread != b"*-1\r\n":
            return False
        self.queued_jobs -= has_job
        unread.clear()
        connection.sendall(next(self.pops))
        return True


def pop_us(servers: Servers, timeout: bytes, jobs_a_second: int) -> float:
    with contextlib.ExitStack() as stack:
        clients = Clients(stack, servers.addresses, timeout)
        # The workers start one by one, so that their timeouts do not coincide.
        for worker in clients.workers:
            worker.sendall(next(clients.pops))
            clients.run(0.001, jobs_a_second=0)
        clients.run(WARM_UP_SECONDS, jobs_a_second)
        before = servers.cpu_seconds()
        pops = clients.run(ROUND_SECONDS, jobs_a_second, pops_min=WORKERS)
        return 1e6 * (servers.cpu_seconds() - before) / pops


def idle_us(servers: Servers) -> float:
    before = servers.cpu_seconds()
    time.sleep(0.25)
    return 1e6 * (servers.cpu_seconds() - before) / 250


def rows(size: int) -> dict[str, Row]:
    suffix = ", 1 server" if size == 1 else ""
    return {
        f"CPU of a millisecond without clients{suffix}": idle_us,
        # With Sidekiq's timeout of 2 s, most of the CPU time would be that of the heartbeats.
        f"CPU of a BRPOP over 100 queues that times out{suffix}": partial(pop_us, timeout=b"0.1", jobs_a_second=0),
        f"CPU of such a BRPOP and its job's LPUSH{suffix}": partial(pop_us, timeout=b"2", jobs_a_second=1_000),
    }


SIZES = 3, 1
UNITS = {title: "µs" for size in SIZES for title in rows(size)}


@contextlib.contextmanager
def running_redis(size: int) -> Iterator[Callable[[Row], float]]:
    with redis.redis_cluster(redis.ON_DISK, size=size) as servers:
        yield lambda row: row(replace(servers, addresses=servers.addresses[:1]))


@contextlib.contextmanager
def running_site(program: Path, size: int) -> Iterator[Callable[[Row], float]]:
    cluster = Cluster(program, size, sync="interval")
    for replica in cluster.replicas:
        replica.environment["CAUSET_REDIS_HOME"] = "east=redis/0/"
    with sites.running(sites.HOME, cluster) as site:
        ports = [f"127.0.0.1:{it.environment['CAUSET_REDIS_PORT']}" for it in cluster.replicas]
        yield lambda row: site.undisturbed(lambda servers: row(replace(servers, addresses=ports)))


def measure_size(plan: Plan, builds: Mapping[str, Path], size: int) -> Figures:
    with contextlib.ExitStack() as stack:
        subjects = {REDIS: stack.enter_context(running_redis(size))} if plan.has_redis() else {}
        subjects |= {name: stack.enter_context(running_site(it, size)) for name, it in builds.items()}
        for title, row in rows(size).items():
            for name in turns([*subjects], ROUNDS):
                yield name, title, subjects[name](row)


def figures(plan: Plan, builds: Mapping[str, Path]) -> Figures:
    for size in SIZES:
        yield from isolated(plan, rows(size), measure_size(plan, builds, size))


def measure(plan: Plan, builds: Mapping[str, Path]) -> Section:
    units = {title: unit for title, unit in UNITS.items() if has_programs(plan, title)}
    return section_of(plan, units, figures(plan, builds) if units else iter(()))
