"""The servers that are compared: their names, their settings, and how to start them."""

# mypy: allow-untyped-calls

import contextlib
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from local_cluster import Client, Cluster, wait_until

from . import etcd, redis
from .processes import Servers, free_addresses, running
from .results import BARE, ETCD, REDIS, WEBDIS


@dataclass(frozen=True)
class Subject:
    """`api` is a value of `causet bench --api`, or `bare`, or `redis` for Redis' own protocol."""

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
def bare_handler(*command: object) -> Iterator[Servers]:
    [address] = free_addresses(1)
    with running(*command, "--listen", address) as pid:
        with contextlib.closing(Client(address)) as client:
            wait_until(10, "the bare handler responds", client.ready)
        yield Servers([address], [pid])


def servers_of(cluster: Cluster) -> Servers:
    return Servers(cluster.addresses, [replica.process.pid for replica in cluster.replicas if replica.process])


@contextlib.contextmanager
def causet_cluster(program: Path, nodes: int, shards: int | None, sync: str | None) -> Iterator[Servers]:
    with Cluster(program, nodes, shards, sync) as cluster:
        yield servers_of(cluster)
        # An orderly shutdown of every cluster would add a minute to the run.
        for replica in cluster.replicas:
            replica.kill()


def bare(program: Path) -> Subject:
    settings = "`examples/bare.rs`: actix-web with a worker for each core, and mimalloc. It reads the body and sends a fixed response of the size of causet's"
    return Subject(BARE, "bare", partial(bare_handler, program), settings)


def bare_with_actor(program: Path) -> Subject:
    settings = "The bare handler with `--actor`: each request waits for an actor on another thread"
    return Subject(f"{BARE} + one actor", "bare", partial(bare_handler, program, "--actor"), settings)


def causet(program: Path, nodes: int = 3, shards: int | None = None, sync: str | None = None) -> Subject:
    size = f"{nodes} nodes in {shards} shards" if shards else f"{nodes} replica{'s' * (nodes > 1)}"
    name = f"causet, {size}" + (f", sync {sync}" if sync else "")
    return Subject(name, "causet", partial(causet_cluster, program, nodes, shards, sync))


def webdis(on_disk: bool = False, gateways: int = 1) -> Subject:
    name, flags = (f"{WEBDIS}, append-only file", redis.ON_DISK) if on_disk else (WEBDIS, redis.IN_MEMORY)
    start = partial(redis.redis_behind_webdis, flags, gateways)
    return Subject(name, "webdis", start, redis.describe_with_webdis(flags), ("redis-server", "webdis"))


def plain_redis() -> Subject:
    settings = f"{redis.describe(redis.IN_MEMORY)}. The load comes from `redis-benchmark`, without pipelining"
    start = partial(redis.redis_cluster, redis.IN_MEMORY)
    return Subject(REDIS, "redis", start, settings, ("redis-server", "redis-benchmark"))


def etcd_gateway() -> Subject:
    return Subject(ETCD, "etcd", etcd.etcd_cluster, etcd.SETTINGS, ("etcd",))
