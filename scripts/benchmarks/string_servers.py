"""Starts causet, Redis or Valkey in each of the ways that the sections `strings` and `collections` need.

A subject has three servers, or a pair for each shard.
"""

# mypy: allow-untyped-calls

import contextlib
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from local_cluster import Cluster

from . import containers, instructions, redis
from .plan import Plan
from .processes import Servers
from .redis_port import with_port
from .string_load import EVICTABLE
from .subjects import plain_redis, valkey


@dataclass(frozen=True)
class RedisServers:
    program: str = redis.REDIS_SERVER

    def plain(self) -> AbstractContextManager[Servers]:
        return redis.redis_cluster(redis.IN_MEMORY, program=self.program)

    def in_pairs(self) -> AbstractContextManager[Servers]:
        return redis.redis_cluster(redis.IN_MEMORY, size=2, program=self.program)

    def in_zones(self) -> AbstractContextManager[Servers]:
        """Redis treats all replicas alike."""
        return self.plain()

    def in_256_mib(self) -> AbstractContextManager[Servers]:
        return redis.redis_cluster(f"{redis.IN_MEMORY} --maxmemory 192mb --maxmemory-policy allkeys-lru", program=self.program)

    @contextlib.contextmanager
    def under_callgrind(self) -> Iterator[tuple[Servers, Path]]:
        """Also yields the directory of the dumps."""
        with (
            tempfile.TemporaryDirectory(prefix="callgrind-") as dumps,
            redis.redis_cluster(redis.IN_MEMORY, instructions.callgrind(Path(dumps)), program=self.program) as servers,
        ):
            yield servers, Path(dumps)


@dataclass(frozen=True)
class CausetServers:
    program: Path

    def plain(self) -> AbstractContextManager[Servers]:
        return with_port(with_cache(Cluster(self.program)))

    def in_pairs(self, shards: int | None = None) -> AbstractContextManager[Servers]:
        return with_port(Cluster(self.program, size=2 * (shards or 1), shards=shards))

    def in_zones(self) -> AbstractContextManager[Servers]:
        cluster = with_cache(Cluster(self.program))
        for index, replica in enumerate(cluster.replicas):
            replica.environment["CAUSET_ZONE"] = "far" if index else "near"
        return with_port(cluster)

    def in_256_mib(self) -> AbstractContextManager[Servers]:
        start = partial(containers.contained, self.program, ["--memory=256m", "--memory-swap=256m"])
        return with_port(with_cache(Cluster(self.program)), start)

    @contextlib.contextmanager
    def under_callgrind(self) -> Iterator[tuple[Servers, Path]]:
        """Also yields the directory of the dumps."""
        cluster = with_cache(for_counting(self.program))
        with with_port(cluster) as servers:
            yield servers, Path(cluster.directory.name)


Subjects = Mapping[str, RedisServers | CausetServers]


def beside_redis(plan: Plan) -> Subjects:
    peer: Subjects = {"Redis": RedisServers()} if plan.has_redis() else {}
    return {**peer, "causet": CausetServers(plan.causet)}


def beside_redis_and_valkey(plan: Plan) -> Subjects:
    peers = {it.name: RedisServers(it.programs[0]) for it in plan.available(plain_redis(), valkey())}
    return {**peers, "causet": CausetServers(plan.causet)}


def for_counting(program: Path) -> Cluster:
    cluster = instructions.under_callgrind(program)
    for replica in cluster.replicas:
        # At callgrind's pace, the usual heartbeats would be a large and varying share of the count.
        replica.environment["CAUSET_HEARTBEAT_MS"] = "2000"
        # Likewise, every command would enter the slow log.
        replica.environment["CAUSET_REDIS_SLOW_MS"] = "20000"
    return cluster


def with_cache(cluster: Cluster) -> Cluster:
    for replica in cluster.replicas:
        replica.environment["CAUSET_EVICT"] = f"redis/0/{EVICTABLE}"
    return cluster
