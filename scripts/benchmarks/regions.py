"""Measures the saves of a session in two regions, beside a Redis whose primary is in the first.

Each region has one server with a disk. A client of Redis in the second region must cross the link.
"""

# mypy: allow-untyped-calls

import contextlib
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass

from local_cluster import Cluster, Violation

from . import redis
from .long_link import LongLink
from .plan import Plan, turns
from .processes import free_addresses
from .results import ATTEMPTS, REDIS, REMOTE_SAVE_TIME, SAVES_IN_PARTITION
from .rows import ROUNDS, Figures, isolated
from .sockets import connect
from .strings import SESSION_230
from .subjects import running_cluster

ROUND_TRIP_SECONDS = 0.08
TIMED_SAVES = 25
# In the partition, a client waits this long for each save.
PATIENCE_SECONDS = 0.5
# The nodes listen here, because the link has their own addresses.
BEHIND_LINK = "127.0.0.2"

UNITS = {REMOTE_SAVE_TIME: "ms", SAVES_IN_PARTITION: ""}


@dataclass(frozen=True)
class Regions:
    """`entries` has the address at which the clients of each region write."""

    name: str
    entries: tuple[str, str]
    link: LongLink


@contextlib.contextmanager
def running_redis() -> Iterator[Regions]:
    link = LongLink(ROUND_TRIP_SECONDS)
    with redis.redis_cluster(redis.ON_DISK, size=2) as servers:
        primary, [far_end] = servers.addresses[0], free_addresses(1)
        with link.relaying({far_end: primary}):
            yield Regions(REDIS, (primary, far_end), link)


@contextlib.contextmanager
def running_sites(plan: Plan) -> Iterator[Regions]:
    def behind_link(address: str) -> str:
        return address.replace("127.0.0.1", BEHIND_LINK)

    link, cluster = LongLink(ROUND_TRIP_SECONDS), Cluster(plan.causet, size=2, sync="interval")
    with link.relaying({it: behind_link(it) for it in cluster.addresses}):
        east, west = entries = list(map(behind_link, free_addresses(2)))
        for replica, site, entry in zip(cluster.replicas, ("east", "west"), entries):
            replica.environment |= {"CAUSET_LISTEN": BEHIND_LINK, "CAUSET_REDIS_PORT": entry.rpartition(":")[2]}
            replica.environment |= {"CAUSET_REDIS_SITE": site, "CAUSET_ZONE": site}
        with running_cluster(cluster):
            yield Regions("causet", (east, west), link)


def save(address: str, region: int, revision: int, patience_seconds: float) -> float | None:
    """Returns the seconds until the reply, without those for connecting, or `None` if the save has failed."""
    command = [*SESSION_230.set_command(str(region)).encode().split(), SESSION_230.values[revision % len(SESSION_230.values)]]
    with contextlib.suppress(TimeoutError), connect(address) as connection:
        connection.settimeout(patience_seconds)
        began = time.monotonic()
        connection.sendall(redis.encode(command))
        if connection.recv(100) == b"+OK\r\n":
            return time.monotonic() - began
    return None


def remote_save_ms(regions: Regions) -> float:
    seconds = [save(regions.entries[1], 1, it, 30) for it in range(TIMED_SAVES)]
    if None in seconds:
        raise Violation(f"a save at {regions.name} has failed without a partition")
    return 1e3 * statistics.median(it for it in seconds if it is not None)


def saves_in_partition(regions: Regions) -> int:
    regions.link.is_cut = True
    taken = 0
    for revision in range(ATTEMPTS):
        next_attempt = time.monotonic() + PATIENCE_SECONDS
        taken += sum(save(entry, region, revision, PATIENCE_SECONDS) is not None for region, entry in enumerate(regions.entries))
        time.sleep(max(0, next_attempt - time.monotonic()))
    regions.link.is_cut = False
    return taken


def figures(plan: Plan) -> Figures:
    def measure() -> Figures:
        with contextlib.ExitStack() as stack:
            starters = [*([running_redis()] if plan.has_redis() else []), running_sites(plan)]
            subjects = [stack.enter_context(it) for it in starters]
            for it in turns(subjects, ROUNDS):
                yield it.name, REMOTE_SAVE_TIME, remote_save_ms(it)
            for it in subjects:
                yield it.name, SAVES_IN_PARTITION, saves_in_partition(it)

    return isolated(plan, UNITS, measure())
