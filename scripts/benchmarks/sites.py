"""Measures a Redis command at a site's home and at a relaying node."""

# mypy: allow-untyped-calls

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from local_cluster import VALUE, Cluster, Violation, free_port, wait_until

from . import instructions, redis
from .plan import Plan, turns
from .processes import Servers
from .redis_port import GET, SET, await_highest_level
from .results import AT_HOME, Section
from .rows import ROUNDS, Figures, has_programs, isolated, section_of
from .string_load import RANDOM, await_replicas, scaled
from .string_servers import for_counting
from .subjects import running_cluster

HOME, RELAY = AT_HOME, "a relaying node"
KEYS = 1_000
ATTEMPTS = 3


@dataclass(frozen=True)
class Load:
    """One round of `redis-benchmark`."""

    command: str
    requests: int
    depth: int = 1
    connections: int = 64
    keys: int = KEYS

    def prepare(self, servers: Servers, scale: float) -> None:
        """Warms up the servers."""
        self.run(servers, scale / 5)

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of requests, once the replicas have their writes."""
        wave = self.connections * self.depth
        requests = wave * scaled(self.requests, scale / wave)
        redis.benchmark(servers.addresses[0], f"-c {self.connections} -n {requests} -r {self.keys} -P {self.depth} {self.command}")
        if self.command != GET:
            await_replicas(servers)
        return requests


LOADS = {
    "GET": Load(GET, 40_000),
    "SET": Load(SET, 30_000),
    "GET, pipelines of 16": Load(GET, 120_000, depth=16),
    "SET, pipelines of 16": Load(SET, 50_000, depth=16),
    "GET, 1 connection": Load(GET, 5_000, connections=1),
    # It comes last, because it enlarges the store.
    "SET NX": Load(f"SET lock:{RANDOM} holder NX EX 3600", 15_000, keys=10**9),
}
# The requests of a round under callgrind. In a short round, timers would inflate the count of a GET.
COUNTED = {"GET": 20_000, "SET": 3_000, "GET, pipelines of 16": 12_000}


@dataclass(frozen=True)
class Subject:
    """A running cluster. `name` says which of its nodes takes the load."""

    name: str
    cluster: Cluster
    pids: list[int]

    def gauges(self, *prefixes: str) -> list[dict[str, float]]:
        with contextlib.ExitStack() as stack:
            return [stack.enter_context(contextlib.closing(it)).gauges(prefixes) for it in self.cluster.clients(timeout=60)]

    def await_home(self) -> int:
        """The index of the home, once all nodes are healthy and agree on it."""
        homes: list[int] = []

        def agree() -> bool:
            nodes = self.gauges("causet_redis_home{", "causet_redis_healthy")
            homes[:] = [index for index, address in enumerate(self.cluster.addresses) if any(address in it for it in nodes[0])]
            return bool(homes) and all(it == nodes[0] and it["causet_redis_healthy"] for it in nodes)

        wait_until(60, "the site has one home", agree)
        return homes[0]

    def entry(self) -> Servers:
        """The servers, with the address of the Redis port that takes the load."""
        index = self.await_home()
        replica = self.cluster.replicas[index - 1 if self.name == RELAY else index]
        return Servers([f"127.0.0.1:{replica.environment['CAUSET_REDIS_PORT']}"], self.pids)

    def undisturbed(self, measure_round: Callable[[Servers], float]) -> float:
        """Repeats a round in which the home has changed, since it measured another path."""
        changes = partial(self.gauges, "causet_redis_home_changes_total")
        for _ in range(ATTEMPTS):
            servers = self.entry()
            before = changes()
            figure = measure_round(servers)
            if changes() == before:
                return figure
        raise Violation(f"the home has changed in {ATTEMPTS} rounds at {self.name}: {changes()}")

    def cpu_us(self, load: Load, scale: float) -> float:
        def measure_round(servers: Servers) -> float:
            before = servers.cpu_seconds()
            requests = load.run(servers, scale)
            return 1e6 * (servers.cpu_seconds() - before) / requests

        return self.undisturbed(measure_round)

    def count_instructions(self, load: Load, scale: float) -> float:
        dumps = Path(self.cluster.directory.name)
        return self.undisturbed(lambda servers: instructions.count_during(self.pids, dumps, partial(load.run, servers, scale)))

    def warm_up(self, load: Load, scale: float) -> None:
        load.prepare(self.entry(), scale)


@contextlib.contextmanager
def running(name: str, cluster: Cluster) -> Iterator[Subject]:
    """Starts the cluster, and writes all keys that GET reads."""
    ports = [int(address.rpartition(":")[2]) for address in cluster.addresses]
    for replica in cluster.replicas:
        ports.append(free_port(ports))
        replica.environment |= {"CAUSET_LISTEN": "127.0.0.1", "CAUSET_REDIS_PORT": str(ports[-1])}
    with running_cluster(cluster) as servers:
        await_highest_level(cluster)
        subject = Subject(name, cluster, servers.pids)
        redis.pipe(subject.entry().addresses[0], (f"SET key:{it:012} {VALUE}" for it in range(KEYS)))
        yield subject


def measure_cpu(plan: Plan, rows: dict[str, Load]) -> Figures:
    with contextlib.ExitStack() as stack:
        subjects = [stack.enter_context(running(it, Cluster(plan.causet))) for it in (HOME, RELAY)]
        for title, load in rows.items():
            for subject in subjects:
                subject.warm_up(load, plan.scale)
            for subject in turns(subjects, ROUNDS):
                yield subject.name, title, subject.cpu_us(load, plan.scale)


def measure_instructions(plan: Plan, rows: dict[str, Load]) -> Figures:
    with running(HOME, for_counting(plan.causet)) as subject:
        instructions.control(subject.pids, "--instr=on")
        for title, load in rows.items():
            subject.warm_up(load, plan.scale)
            for _ in range(ROUNDS):
                yield subject.name, title, subject.count_instructions(load, plan.scale)


def measure(plan: Plan) -> Section:
    timed = {title: load for name, load in LOADS.items() if has_programs(plan, title := f"CPU of a {name}")}
    counted = {
        title: replace(LOADS[name], requests=requests)
        for name, requests in COUNTED.items()
        if has_programs(plan, title := f"Instructions of a {name}", "valgrind")
    }

    def figures() -> Figures:
        if timed:
            yield from isolated(plan, timed, measure_cpu(plan, timed))
        if counted:
            yield from isolated(plan, counted, measure_instructions(plan, counted))

    return section_of(plan, dict.fromkeys(timed, "µs") | dict.fromkeys(counted, ""), figures())
