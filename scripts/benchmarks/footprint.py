"""Measures one server with a million keys on disk: its memory, its files, and the time to start it."""

# mypy: allow-untyped-calls

import contextlib
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from local_cluster import VALUE, Client, Cluster, key, wait_until

from . import redis
from .load import Generator, Load
from .plan import Plan, turns
from .processes import free_addresses, resident_bytes
from .results import Run, Section, record

KEYS, STARTS = 1_000_000, 3
# Writes take up to 6 s to become stable. Pruning their dependencies, and returning the free pages,
# take a second each.
SETTLE_SECONDS = 10
MEMORY, FILES, START = "memory for a key", "files for a key", "start"


@dataclass(frozen=True)
class Stopped:
    """A server that has its keys on disk. `start` returns the seconds until it serves them, and stops it."""

    name: str
    resident_bytes: int
    directory: Path
    start: Callable[[], float]


def filled_causet(plan: Plan, keys: int, stack: contextlib.ExitStack) -> Stopped:
    cluster = stack.enter_context(Cluster(plan.causet, 1, sync="interval"))
    [replica] = cluster.replicas
    empty = resident_bytes(replica.process.pid)
    Generator(plan.causet, cluster.url()).fill(Load(0, keys=keys))
    time.sleep(SETTLE_SECONDS * plan.scale)
    resident = resident_bytes(replica.process.pid) - empty
    replica.end()

    def start() -> float:
        began = time.monotonic()
        replica.start()
        with contextlib.closing(Client(replica.address, 60)) as client:
            seconds = wait_until(60, "the replica is ready", client.ready, since=began)
        replica.kill()
        return float(seconds)

    return Stopped("causet", resident, Path(replica.environment["CAUSET_DATA_DIR"]), start)


def filled_redis(keys: int, stack: contextlib.ExitStack) -> Stopped:
    directory, [address] = stack.enter_context(tempfile.TemporaryDirectory(prefix="redis-")), free_addresses(1)

    def has(count: int) -> bool:
        return redis.ask(address, "DBSIZE") == b":%d\r\n" % count

    with redis.server(address, directory, redis.ON_DISK) as pid:
        empty = resident_bytes(pid)
        redis.pipe(address, (f"SET {key(number)} {VALUE}" for number in range(keys)))
        wait_until(60, "Redis has rewritten its file", lambda: redis.is_at_rest(address))
        resident = resident_bytes(pid) - empty

    def start() -> float:
        began = time.monotonic()
        with redis.server(address, directory, redis.ON_DISK):
            return float(wait_until(60, "Redis has all keys", lambda: has(keys), since=began))

    return Stopped("Redis", resident, Path(directory), start)


def measure(plan: Plan) -> Section:
    keys, has_redis = int(KEYS * plan.scale), plan.has_redis()

    def measure_pass() -> Run:
        run: Run = {}
        with contextlib.ExitStack() as stack:
            servers = [filled_causet(plan, keys, stack), *([filled_redis(keys, stack)] if has_redis else [])]
            for it in servers:
                record(run, it.name, MEMORY, it.resident_bytes / keys)
                record(run, it.name, FILES, sum(file.stat().st_size for file in it.directory.rglob("*")) / keys)
            for it in turns(servers, STARTS):
                record(run, it.name, START, 1e3 * it.start())
        return run

    return plan.once({MEMORY: "bytes", FILES: "bytes", START: "ms"}, measure_pass)
