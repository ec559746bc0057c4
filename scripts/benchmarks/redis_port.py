"""Measures the CPU time for a command at the Redis port, with the same `redis-benchmark` load as Redis gets."""

# mypy: allow-untyped-calls

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace

from local_cluster import Cluster, free_port, wait_until

from . import redis, subjects
from .plan import Plan, turns
from .processes import Servers
from .results import Run, Section, record

KEYS, REQUESTS, ROUNDS = 10_000, 25_000, 2
VALUE, SESSION = "x" * 100, "x" * 218
GET, SET = "GET key:__rand_int__", f"SET key:__rand_int__ {VALUE}"
# Each column's command and the depth of its pipelines. Writes come first, so that reads find their keys.
LOADS = {
    "SET": (SET, 1),
    "GET": (GET, 1),
    "session, same bytes": (f"SETEX idle:__rand_int__ 3600 {SESSION}{'0' * 12}", 1),
    "SET, pipelines of 16": (SET, 16),
    "GET, pipelines of 16": (GET, 16),
}

Start = Callable[[Cluster], contextlib.AbstractContextManager[Servers]]


@contextlib.contextmanager
def with_port(cluster: Cluster, start: Start = subjects.running_cluster) -> Iterator[Servers]:
    """Starts a cluster. The addresses are the first node's Redis port, and then all HTTP ports."""
    port = free_port([int(address.rpartition(":")[2]) for address in cluster.addresses])
    cluster.replicas[0].environment["CAUSET_REDIS_PORT"] = str(port)
    for replica in cluster.replicas:
        replica.environment["CAUSET_LISTEN"] = "127.0.0.1"
    with start(cluster) as servers:
        await_highest_level(cluster)
        yield replace(servers, addresses=[f"127.0.0.1:{port}", *cluster.addresses])


def await_highest_level(cluster: Cluster) -> None:
    """Only for `--against` 0.7.0, which may be ready before its level rises, and would store strings in an older form."""
    with contextlib.closing(cluster.clients(timeout=60)[0]) as client:
        wait_until(60, "the cluster has level 5", lambda: client.ask("GET", "/level")[1]["level"] == 5)


def cpu_us(servers: Servers, command: str, depth: int, requests: int) -> float:
    before = servers.cpu_seconds()
    redis.benchmark(servers.addresses[0], f"-c 64 -n {requests} -r {KEYS} -P {depth} {command}")
    return 1e6 * (servers.cpu_seconds() - before) / requests


def measure(plan: Plan) -> Section:
    own = replace(subjects.causet(plan.causet), start=lambda: with_port(Cluster(plan.causet)), programs=("redis-benchmark",))
    present, requests = plan.available(subjects.plain_redis(), subjects.valkey(), own), int(REQUESTS * plan.scale)

    def measure_pass() -> Run:
        run: Run = {}
        with contextlib.ExitStack() as stack:
            started = [(it.name, stack.enter_context(it.start())) for it in present]
            for column, (command, depth) in LOADS.items():
                for _, servers in started:
                    cpu_us(servers, command, 16, 5 * KEYS)
                for name, servers in turns(started, ROUNDS):
                    record(run, name, column, cpu_us(servers, command, depth, requests * min(depth, 3)))
        return run

    return plan.until_agreed(dict.fromkeys(LOADS, "µs"), measure_pass)
