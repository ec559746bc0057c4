"""The servers that are compared: their names, their settings, and how to start them."""

# mypy: allow-untyped-calls

import contextlib
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from local_cluster import Cluster, secured

from . import containers, etcd, redis
from .processes import Servers
from .results import REDIS, VALKEY

BUILDS = "The other build", "This build"


@dataclass(frozen=True)
class Subject:
    """`api` is a value of `causet bench --api`, or `redis` for Redis' own protocol."""

    name: str
    api: str
    start: Callable[[], contextlib.AbstractContextManager[Servers]]
    # Empty for causet, whose settings follow from its name.
    settings: str = ""
    programs: tuple[str, ...] = ()

    def reason_to_leave_out(self) -> str | None:
        absent = [f"`{program}`" for program in self.programs if not shutil.which(program)]
        return f"{' and '.join(absent)} not found on the PATH" if absent else None


@contextlib.contextmanager
def running_cluster(cluster: Cluster) -> Iterator[Servers]:
    with cluster:
        yield Servers(cluster.addresses, [it.process.pid for it in cluster.replicas if it.process], cluster.credentials)
        # An orderly shutdown of every cluster would take much longer.
        for replica in cluster.replicas:
            replica.kill()


def causet(program: Path, nodes: int = 3, shards: int | None = None, sync: str | None = None) -> Subject:
    size = f"{nodes} nodes in {shards} shards" if shards else f"{nodes} replicas"
    name = f"causet, {size}" + (" on disk" if sync else "")
    return Subject(name, "causet", lambda: running_cluster(Cluster(program, nodes, shards, sync)))


def secured_causet(program: Path) -> Subject:
    def start() -> contextlib.AbstractContextManager[Servers]:
        return running_cluster(secured(program, Cluster(program), tls=True))

    return Subject("causet, 3 replicas, secured", "causet", start, "A cluster secret, tokens, and TLS for clients", ("openssl",))


def limited_causet(program: Path, nodes: int, shards: int | None) -> Subject:
    start = partial(containers.limited_cluster, program, nodes, shards)
    return replace(causet(program, nodes, shards), start=start, programs=("docker",))


def two_builds(other: Path, own: Path) -> list[Subject]:
    return [replace(causet(program), name=name) for name, program in zip(BUILDS, (other, own))]


def plain_redis() -> Subject:
    settings = redis.describe(redis.IN_MEMORY)
    start = partial(redis.redis_cluster, redis.IN_MEMORY)
    return Subject(REDIS, "redis", start, settings, ("redis-server", "redis-benchmark"))


def redis_on_disk() -> Subject:
    start = partial(redis.redis_cluster, redis.ON_DISK)
    return replace(plain_redis(), name=f"{REDIS}, append-only file", start=start, settings=redis.describe(redis.ON_DISK))


def valkey() -> Subject:
    start = partial(redis.redis_cluster, redis.IN_MEMORY, program=redis.VALKEY_SERVER)
    return Subject(VALKEY, "redis", start, "The same as Redis, with `valkey-server`", (redis.VALKEY_SERVER, "redis-benchmark"))


def valkey_on_disk() -> Subject:
    start = partial(redis.redis_cluster, redis.ON_DISK, program=redis.VALKEY_SERVER)
    return replace(valkey(), start=start)


def etcd_gateway() -> Subject:
    return Subject("etcd, JSON gateway", "etcd", etcd.etcd_cluster, etcd.SETTINGS, ("etcd",))
