"""Two servers on disk, of causet or of Redis, behind the operations that the section on pauses needs.

Server 0 takes all writes. Server 1 is its replica, which starts later, and may stop and return.
"""

# mypy: allow-untyped-calls

import contextlib
import json
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Protocol

from local_cluster import VALUE, Client, Cluster, key

from . import probes, redis
from .load import chunks, write_batches
from .processes import free_addresses

# Otherwise Redis would fork for a rewrite in every scenario.
REDIS_FLAGS = f"{redis.ON_DISK} --auto-aof-rewrite-percentage 0"
STEP_BUCKETS = "causet_actor_step_seconds_bucket"


class Pair(Protocol):
    name: str
    api: str
    # The address and process id of each running server.
    servers: list[tuple[str, int]]

    def put(self, numbers: range, deadline: float | None = None) -> None:
        """Writes the keys with these numbers. They expire at the Unix time `deadline`."""

    def delete(self, numbers: range) -> None: ...

    def start_replica(self) -> None:
        """Starts server 1 with the files that it has, and does not wait for it."""

    def stop_replica(self) -> None: ...

    def holds(self, count: int) -> bool:
        """True if all running servers are ready, and store this many keys besides the prober's, and no tombstone."""

    def poll_status(self) -> None:
        """Writes the prober's key, and asks for the servers' state as an operator does."""

    def begin_compaction(self) -> Callable[[], bool]:
        """Returns a function that tells whether all servers have since rewritten their whole log."""

    def counters(self, server: int) -> dict[str, float]:
        """The server's counters of broken links, and the buckets of its histogram of steps if it has one."""


class CausetPair:
    name, api = "causet", "causet"

    def __init__(self, program: Path, stack: contextlib.ExitStack) -> None:
        self.program = program
        self.cluster = stack.enter_context(Cluster(program, 1, sync="interval"))
        [first] = self.cluster.replicas
        self.address: str = first.address
        self.servers = [(self.address, first.process.pid)]
        self.poll_status()

    def put(self, numbers: range, deadline: float | None = None) -> None:
        def batch(some: Iterable[int]) -> Sequence[str]:
            expiry = f',"ttl":{max(deadline - time.time(), 0.001):.3f}' if deadline else ""
            return [f'{{"key":"{key(number)}","value":"{VALUE}"{expiry}}}' for number in some]

        write_batches(self.address, map(batch, chunks(numbers)))

    def delete(self, numbers: range) -> None:
        write_batches(self.address, ([f'{{"key":"{key(number)}","delete":true}}' for number in some] for some in chunks(numbers)))

    def start_replica(self) -> None:
        if len(self.cluster.replicas) == 1:
            self.cluster.start_newcomer(self.program)
        else:
            self.cluster.replicas[1].start()
        replica = self.cluster.replicas[1]
        self.servers.append((replica.address, replica.process.pid))

    def stop_replica(self) -> None:
        self.cluster.replicas[1].end()
        self.servers.pop()

    def holds(self, count: int) -> bool:
        def is_done(address: str) -> bool:
            with contextlib.closing(Client(address, 60)) as client:
                if client.text("GET", "/ready?caught-up")[0] != 200:
                    return False
                gauges = client.gauges(["causet_keys", "causet_tombstones"])
            return bool(gauges["causet_keys"] == count + 1 and not gauges["causet_tombstones"])

        return all(is_done(address) for address, _ in self.servers)

    def poll_status(self) -> None:
        write_batches(self.address, [[json.dumps({"key": probes.KEY, "value": VALUE})]])
        with contextlib.closing(Client(self.address, 60)) as client:
            client.text("GET", "/status")

    def begin_compaction(self) -> Callable[[], bool]:
        # A node compacts as it is written to, and deletes a segment once it has rewritten all its keys.
        segments = list(Path(self.cluster.directory.name).glob("data */*.log"))
        return lambda: not any(it.exists() for it in segments)

    def counters(self, server: int) -> dict[str, float]:
        with contextlib.closing(Client(self.servers[server][0], 60)) as client:
            return dict(client.gauges(["causet_link_breaks_total", STEP_BUCKETS]))


class RedisPair:
    name, api = "Redis", "redis"

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.address, self.replica_address = free_addresses(2)
        directory, self.replica_directory = (stack.enter_context(tempfile.TemporaryDirectory(prefix="redis-")) for _ in range(2))
        self.servers = [(self.address, stack.enter_context(redis.server(self.address, directory, REDIS_FLAGS)))]
        self.replica = stack.enter_context(contextlib.ExitStack())
        self.poll_status()

    def put(self, numbers: range, deadline: float | None = None) -> None:
        expiry = f" PXAT {int(1e3 * deadline)}" if deadline else ""
        redis.pipe(self.address, (f"SET {key(number)} {VALUE}{expiry}" for number in numbers))

    def delete(self, numbers: range) -> None:
        redis.pipe(self.address, (f"DEL {key(number)}" for number in numbers))

    def start_replica(self) -> None:
        flags = f"{REDIS_FLAGS} --replicaof {self.address.replace(':', ' ')}"
        pid = self.replica.enter_context(redis.server(self.replica_address, self.replica_directory, flags))
        self.servers.append((self.replica_address, pid))

    def stop_replica(self) -> None:
        self.replica.close()
        self.servers.pop()

    def holds(self, count: int) -> bool:
        # A replica rewrites its log after a full sync.
        return all(redis.ask(it, "DBSIZE") == b":%d\r\n" % (count + 1) for it, _ in self.servers) and self._has_no_rewrite()

    def poll_status(self) -> None:
        redis.ask(self.address, f"SET {probes.KEY} {VALUE}")
        redis.ask(self.address, "INFO")

    def begin_compaction(self) -> Callable[[], bool]:
        for address, _ in self.servers:
            redis.ask(address, "BGREWRITEAOF")
        return self._has_no_rewrite

    def counters(self, server: int) -> dict[str, float]:
        return {}

    def _has_no_rewrite(self) -> bool:
        states = (redis.info(address, "persistence") for address, _ in self.servers)
        return all(it["aof_rewrite_in_progress"] == it["aof_rewrite_scheduled"] == "0" for it in states)
