"""Measures the CPU time, throughput and latency of requests, for subjects that take turns."""

import time
from collections.abc import Callable

from . import subjects
from .load import Generator, Load
from .plan import Plan
from .processes import Servers
from .results import GET_64, LOADS, PUT_1, PUT_64, Costs, Sample
from .subjects import Subject


def let_peers_finish() -> None:
    time.sleep(0.03)


def sample(servers: Servers, generator: Generator, load: Load, finish: Callable[[], object] = let_peers_finish) -> Sample:
    """Sends a load. The CPU time includes the work that the servers do until `finish` returns."""
    before = servers.cpu_seconds()
    outcome = generator.run(load)
    finish()
    cpu_us = 1e6 * (servers.cpu_seconds() - before) / outcome.requests
    return Sample(cpu_us=cpu_us, rate=outcome.rate, p50_us=outcome.p50_us, p99_us=outcome.p99_us)


def compare(plan: Plan, candidates: list[Subject], rounds: int, seconds: float) -> Costs:
    present, seconds = plan.available(*candidates), seconds * plan.scale
    loads = {PUT_64: Load(seconds), GET_64: Load(seconds, is_read=True), PUT_1: Load(seconds, connections=1)}
    costs = Costs(seconds=seconds, samples={subject.name: {name: [] for name in LOADS} for subject in present})
    # Each turn starts its subject anew. Idle servers would take CPU time from the measured one, and
    # stopped ones would come back with elections and repairs.
    for subject in plan.turns(present, rounds):
        with subject.start() as servers:
            generator = Generator(plan.causet, f"http://{servers.addresses[0]}", subject.api)
            generator.fill(loads[PUT_64])
            let_peers_finish()
            samples = {name: sample(servers, generator, load) for name, load in loads.items()}
        for name, measured in samples.items():
            costs["samples"][subject.name][name].append(measured)
        plan.report(f"  {subject.name}: {' / '.join(format(samples[name]['cpu_us'], '.1f') for name in LOADS)} µs of CPU")
    return costs


def requests(plan: Plan) -> Costs:
    peers = [subjects.webdis(), subjects.plain_redis(), subjects.etcd_gateway()]
    return compare(plan, [subjects.bare(plan.bare), subjects.causet(plan.causet), *peers], rounds=5, seconds=0.8)


def clusters(plan: Plan) -> Costs:
    shapes = (1, None), (3, None), (5, None), (6, 2)
    candidates = [subjects.bare(plan.bare), subjects.bare_with_actor(plan.bare)]
    candidates += [subjects.causet(plan.causet, nodes, shards, sync) for sync in (None, "interval") for nodes, shards in shapes]
    candidates += [subjects.causet(plan.causet, sync="always"), subjects.webdis(on_disk=True)]
    return compare(plan, candidates, rounds=3, seconds=0.5)
