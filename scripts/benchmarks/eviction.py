"""Measures the hit rate of one server that is used as a cache, and has room for a fifth of the keys."""

# mypy: allow-untyped-calls

import contextlib
import itertools
import random
import tempfile
from collections.abc import Iterator, Sequence
from typing import Protocol

from local_cluster import Client, Cluster, Violation, key

from . import redis
from .plan import Plan
from .processes import free_addresses
from .results import Run, Section, record
from .sockets import connect

KEYS, READS = 25_000, 100_000
VALUE = "v" * 1000
EXPONENTS = {"Zipf 0.8": 0.8, "Zipf 0.99": 0.99}
READS_AT_ONCE = 10
REDIS = "Redis, `allkeys-lru`"


class Cache(Protocol):
    def missing(self, keys: Sequence[str]) -> list[str]: ...

    def store(self, keys: Sequence[str]) -> None: ...

    def count(self) -> int: ...


class CausetCache:
    def __init__(self, client: Client) -> None:
        self._client = client

    def missing(self, keys: Sequence[str]) -> list[str]:
        results = self._post("/batch/get", {"keys": [*dict.fromkeys(keys)]})
        found = {result["key"] for result in results if "value" in result}
        return [it for it in keys if it not in found]

    def store(self, keys: Sequence[str]) -> None:
        self._post("/batch/write", {"writes": [{"key": it, "value": VALUE} for it in keys], "ordered": False})

    def count(self) -> int:
        return int(self._client.gauges(["causet_keys "])["causet_keys"])

    def _post(self, path: str, body: dict[str, object]) -> list[dict[str, object]]:
        status, answer = self._client.ask("POST", path, body)
        if status != 200:
            raise Violation(f"{path} responds with {status}: {answer}")
        return list(answer["results"])


class RedisCache:
    def __init__(self, address: str) -> None:
        self._address = address
        self._stream = connect(address).makefile("rwb")

    def missing(self, keys: Sequence[str]) -> list[str]:
        # `TOUCH` counts as a use, like `GET`, and has a response of one line.
        return [it for it, line in zip(keys, self._ask([f"TOUCH {it}" for it in keys]), strict=True) if line == b":0\r\n"]

    def store(self, keys: Sequence[str]) -> None:
        self._ask([f"SET {it} {VALUE}" for it in keys])

    def count(self) -> int:
        return int(self._ask(["DBSIZE"])[0][1:])

    def _ask(self, commands: Sequence[str]) -> list[bytes]:
        self._stream.write("".join(f"{command}\r\n" for command in commands).encode())
        self._stream.flush()
        return [self._stream.readline() for _ in commands]


def zipf_load(keys: int, reads: int, exponent: float) -> list[str]:
    """A key's name says nothing about its rank."""
    generator = random.Random()
    names = [key(number) for number in generator.sample(range(keys), keys)]
    weights = [*itertools.accumulate(rank**-exponent for rank in range(1, keys + 1))]
    return generator.choices(names, cum_weights=weights, k=reads)


def hit_percentage(cache: Cache, load: Sequence[str]) -> float:
    """Stores each key that a read misses. The first half of the load only fills the cache."""
    misses = 0
    for start in range(0, len(load), READS_AT_ONCE):
        if missing := cache.missing(load[start : start + READS_AT_ONCE]):
            cache.store([*dict.fromkeys(missing)])
        misses += len(missing) if start >= len(load) / 2 else 0
    return 100 - 200 * misses / len(load)


@contextlib.contextmanager
def causet_cache(plan: Plan, room: int) -> Iterator[Cache]:
    """The limit is such that eviction begins at `room` keys."""
    with Cluster(plan.causet, 1) as sample:
        [client] = sample.clients()
        CausetCache(client).store([key(0)])
        key_bytes = client.gauges(["causet_store_bytes "])["causet_store_bytes"]
    cluster, limit = Cluster(plan.causet, 1), str(round(room * key_bytes / 0.9))
    cluster.replicas[0].environment |= {"CAUSET_EVICT": "*", "CAUSET_STORE_MAX_BYTES": limit, "CAUSET_BODY_MAX_BYTES": "100000"}
    with cluster:
        yield CausetCache(cluster.clients()[0])


@contextlib.contextmanager
def redis_cache(room: int) -> Iterator[Cache]:
    """The limit is the memory that the server uses with `room` keys."""
    [address] = free_addresses(1)
    flags = f"{redis.IN_MEMORY} --maxmemory-policy allkeys-lru"
    with tempfile.TemporaryDirectory(prefix="redis-") as directory, redis.server(address, directory, flags):
        cache = RedisCache(address)
        for number in range(room):
            cache.store([key(number)])
        redis.ask(address, f"CONFIG SET maxmemory {redis.info(address, 'memory')['used_memory']}")
        redis.ask(address, "FLUSHALL")
        yield cache


def measure(plan: Plan) -> Section:
    keys, reads = round(KEYS * plan.scale), round(READS * plan.scale)
    has_redis = plan.has_redis()

    def measure_pass() -> Run:
        run: Run = {}
        for column, exponent in EXPONENTS.items():
            load = zipf_load(keys, reads, exponent)
            caches = {REDIS: redis_cache(keys // 5)} if has_redis else {}
            for name, start in {**caches, "causet": causet_cache(plan, keys // 5)}.items():
                with start as cache:
                    record(run, name, column, hit_percentage(cache, load))
                    plan.report(f"{name} holds {cache.count()} keys")
        return run

    return plan.once(dict.fromkeys(EXPONENTS, "%"), measure_pass)
