"""Measures how memory and CPU time grow with the number of keys and the size of values."""

# mypy: allow-untyped-calls

import time

from local_cluster import Cluster

from . import subjects
from .costs import let_peers_finish, sample
from .load import KEYS, Generator, Load
from .plan import Plan
from .processes import Servers, resident_bytes
from .results import CAUSET, Keys, Resident, Values, ValueSize

MANY_KEYS = 1_000_000
# Writes take up to 6 s to become stable. Pruning their dependencies, and returning the free pages,
# take a second each.
SETTLE_SECONDS = 10
VALUE_SIZES = 100, 1_000, 10_000, 100_000, 1_000_000
# Few enough for the largest values to fit into the memory of a small machine.
VALUE_KEYS, VALUE_CONNECTIONS = 100, 16


def fill_and_weigh(servers: Servers, generator: Generator, count: int, settle_seconds: float) -> Resident:
    stores = servers.pids[:3]
    before = list(map(resident_bytes, stores))
    generator.fill(Load(0, keys=count))
    time.sleep(settle_seconds)
    writer, *peers = ((resident_bytes(pid) - empty) / count for pid, empty in zip(stores, before))
    return Resident(writer=writer, peer=max(peers))


def keys(plan: Plan) -> Keys:
    count, settle_seconds = int(MANY_KEYS * plan.scale), SETTLE_SECONDS * plan.scale
    result = Keys(count=count, few_count=KEYS, settle_seconds=settle_seconds, resident={}, many=[], few=[])
    causet = subjects.causet(plan.causet)
    with causet.start() as many:
        plan.report(f"writing {count:,} keys to {CAUSET}")
        to_many = Generator(plan.causet, f"http://{many.addresses[0]}")
        result["resident"][CAUSET] = fill_and_weigh(many, to_many, count, settle_seconds)
        # A restart for each turn would take too long, so here each cluster idles beside the other.
        with causet.start() as few:
            to_few = Generator(plan.causet, f"http://{few.addresses[0]}")
            to_few.fill(Load(0))
            sides = (many, to_many, count, result["many"]), (few, to_few, KEYS, result["few"])
            for servers, generator, size, samples in plan.turns(sides, rounds=15):
                samples.append(sample(servers, generator, Load(plan.scale, keys=size)))
    for subject in plan.available(subjects.webdis()):
        plan.report(f"writing {count:,} keys to {subject.name}")
        with subject.start() as servers:
            generator = Generator(plan.causet, f"http://{servers.addresses[0]}", subject.api)
            result["resident"][subject.name] = fill_and_weigh(servers, generator, count, settle_seconds)
    return result


def values(plan: Plan) -> Values:
    sizes = [ValueSize(size=size, samples=[]) for size in VALUE_SIZES]
    with Cluster(plan.causet) as cluster:
        generator = Generator(plan.causet, cluster.url())

        def replicate() -> None:
            let_peers_finish()
            cluster.await_equal_digests(30)

        for entry in plan.turns(sizes, rounds=7):
            load = Load(plan.scale, connections=VALUE_CONNECTIONS, keys=VALUE_KEYS, value_bytes=entry["size"])
            # The warm-up replaces all values of the previous size, so the heap no longer grows afterwards.
            generator.run(load)
            replicate()
            entry["samples"].append(sample(subjects.servers_of(cluster), generator, load, replicate))
    return Values(keys=VALUE_KEYS, connections=VALUE_CONNECTIONS, sizes=sizes)
