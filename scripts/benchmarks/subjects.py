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
from .results import REDIS, WEBDIS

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


def webdis(on_disk: bool = False, gateways: int = 1) -> Subject:
    name, flags = (f"{WEBDIS}, append-only file", redis.ON_DISK) if on_disk else (WEBDIS, redis.IN_MEMORY)
    start = partial(redis.redis_behind_webdis, flags, gateways)
    return Subject(name, "webdis", start, redis.describe_with_webdis(flags), ("redis-server", "webdis"))


def plain_redis() -> Subject:
    settings = f"{redis.describe(redis.IN_MEMORY)}. The load comes from `redis-benchmark`"
    start = partial(redis.redis_cluster, redis.IN_MEMORY)
    return Subject(REDIS, "redis", start, settings, ("redis-server", "redis-benchmark"))


def sharded_redis() -> Subject:
    settings = "Four such primaries with their replicas, behind one nutcracker"
    start = partial(redis.redis_behind_nutcracker, 4)
    programs = "redis-server", "redis-benchmark", "nutcracker"
    return Subject("Redis + nutcracker, 4 shards", "redis", start, settings, programs)


def etcd_gateway() -> Subject:
    return Subject("etcd, JSON gateway", "etcd", etcd.etcd_cluster, etcd.SETTINGS, ("etcd",))
