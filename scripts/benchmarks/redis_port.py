"""Measures the CPU time for a command at the Redis port, with the same `redis-benchmark` load as Redis gets."""

# mypy: allow-untyped-calls

import contextlib
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from local_cluster import Cluster, Violation, free_port

from . import subjects
from .plan import Plan, turns
from .processes import Servers
from .results import Run, Section, record

KEYS, REQUESTS, ROUNDS = 10_000, 100_000, 2
VALUE, SESSION = "x" * 100, "x" * 218
GET, SET = "GET key:__rand_int__", f"SET key:__rand_int__ {VALUE}"
# Each column's command and the depth of its pipelines. Writes come first, so that reads find their keys.
LOADS = {
    "SET": (SET, 1),
    "GET": (GET, 1),
    "session, same bytes": (f"SETEX idle:__rand_int__ 3600 {SESSION}{'0' * 12}", 1),
    "session, changed": (f"SETEX busy:__rand_int__ 3600 {SESSION}__rand_int__", 1),
    "SET, pipelines of 16": (SET, 16),
    "GET, pipelines of 16": (GET, 16),
}


@contextlib.contextmanager
def causet_with_port(program: Path) -> Iterator[Servers]:
    cluster = Cluster(program)
    port = free_port([int(address.rpartition(":")[2]) for address in cluster.addresses])
    cluster.replicas[0].environment["CAUSET_REDIS_PORT"] = str(port)
    with subjects.running_cluster(cluster) as servers:
        yield replace(servers, addresses=[f"127.0.0.1:{port}"])


def cpu_us(servers: Servers, command: str, depth: int, requests: int) -> float:
    """`redis-benchmark` fails at the first error reply."""
    host, port = servers.addresses[0].split(":")
    before = servers.cpu_seconds()
    arguments = f"redis-benchmark -q -h {host} -p {port} -c 64 -n {requests} -r {KEYS} -P {depth} {command}"
    done = subprocess.run(arguments.split(), text=True, capture_output=True, check=False)
    if done.returncode:
        raise Violation(f"redis-benchmark has failed: {done.stderr[:500].strip()}")
    return 1e6 * (servers.cpu_seconds() - before) / requests


def measure(plan: Plan) -> Section:
    own = replace(subjects.causet(plan.causet), start=lambda: causet_with_port(plan.causet), programs=("redis-benchmark",))
    present, requests = plan.available(subjects.plain_redis(), own), int(REQUESTS * plan.scale)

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
