"""Sends strings of given shapes to Redis, or to causet's Redis port, and HTTP requests for comparison."""

# mypy: allow-untyped-calls

import contextlib
import functools
import json
import random
from collections.abc import Callable
from dataclasses import dataclass

from local_cluster import VALUE, Violation, key

from . import redis
from .load import chunks
from .processes import Servers
from .sockets import connect, exchange, request

EVICTABLE = "cache:"
TTL_SECONDS = 3_600
# `redis-benchmark` replaces this by 12 random digits.
RANDOM = "__rand_int__"
# Neither store shares anything between values, so samples can be used again.
SAMPLES = 64
# A larger burst would leave its buffers in the measured memory.
BURST_BYTES = 2_000_000


@dataclass(frozen=True)
class Shape:
    """Keys of 30 bytes and their values, whose sizes are evenly spread over `size` ± `spread`."""

    sample: Callable[[random.Random, int], bytes]
    size: int
    spread: int = 0
    is_cached: bool = False
    has_ttl: bool = True

    @functools.cached_property
    def values(self) -> list[bytes]:
        generator = random.Random(0)
        return [self.sample(generator, self.size - self.spread + 2 * self.spread * it // (SAMPLES - 1)) for it in range(SAMPLES)]

    @property
    def prefix(self) -> str:
        """Shapes that differ in size, TTL or eviction have separate keys, so they can share a server."""
        return f"{EVICTABLE if self.is_cached else 'data:'}{self.size}:{'ttl' if self.has_ttl else ''}".ljust(18, "-")

    def set_command(self, suffix: str) -> str:
        """The command without its value."""
        return f"SETEX {self.prefix}{suffix} {TTL_SECONDS}" if self.has_ttl else f"SET {self.prefix}{suffix}"


def await_replicas(servers: Servers, replicas: int = 2) -> None:
    """Returns once the replicas have all writes. WAIT needs a write on its own connection."""
    with connect(servers.addresses[0]) as connection, connection.makefile("rb") as replies:
        connection.sendall(b"INCR barrier\r\nWAIT %d 50000\r\n" % replicas)
        response = [replies.readline(), replies.readline()][1]
    if response != b":%d\r\n" % replicas:
        raise Violation(f"the replicas of {servers.addresses[0]} have not caught up: {response!r}")


def store(servers: Servers, shape: Shape, numbers: range, revision: int = 0, replicas: int = 2) -> None:
    """Writes each of these keys once. The next revision gives each key other bytes."""
    for burst in chunks(numbers, BURST_BYTES // shape.size):
        commands = ([*shape.set_command(f"{it:012}").encode().split(), shape.values[(it + revision) % SAMPLES]] for it in burst)
        redis.pipe_encoded(servers.addresses[0], b"".join(map(redis.encode, commands)))
    await_replicas(servers, replicas)


@dataclass(frozen=True)
class Commands:
    """One round of `redis-benchmark` on random keys. `verb` is GET, EXPIRE, or SET, which changes the value."""

    verb: str
    shape: Shape
    requests: int
    connections: int = 64
    keys: int = 1_000

    def prepare(self, servers: Servers, scale: float) -> None:
        """Writes all keys, and warms up the servers."""
        store(servers, self.shape, range(scaled(self.keys, scale)))
        self._send(servers, scaled(self.requests, scale / 5), scaled(self.keys, scale))

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of requests, once the replicas have their writes."""
        return self._send(servers, scaled(self.requests, scale), scaled(self.keys, scale))

    def _send(self, servers: Servers, requests: int, keys: int) -> int:
        name = self.shape.prefix + RANDOM
        command = {"GET": f"GET {name}", "EXPIRE": f"EXPIRE {name} {TTL_SECONDS}", "SET": self.shape.set_command(RANDOM)}[self.verb]
        value = RANDOM.encode() + self.shape.values[0][len(RANDOM) :] if self.verb == "SET" else None
        redis.benchmark(servers.addresses[0], f"-c {min(self.connections, requests)} -n {requests} -r {keys} {command}", value)
        if self.verb != "GET":
            await_replicas(servers)
        return requests


@dataclass(frozen=True)
class HttpRequests:
    """One round of GETs or PUTs, in waves of one request on each connection. Each connection carries its metadata.

    `causet bench` runs for a time, so the share of its connections' setup would vary with the machine's speed.
    """

    method: str
    waves: int
    connections: int = 32

    def prepare(self, servers: Servers, scale: float) -> None:
        """Writes all keys, and warms up the servers."""
        HttpRequests("PUT", 2, self.connections).run(servers, 1)
        self.run(servers, scale / 10)

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of requests, once the replicas have their writes."""
        address, waves = servers.addresses[1], scaled(self.waves, scale)
        bodies = [{"value": VALUE} if self.method == "PUT" else {} for _ in range(self.connections)]
        with contextlib.ExitStack() as stack:
            connections = [stack.enter_context(connect(address)) for _ in bodies]
            for _ in range(waves):
                for number, connection in enumerate(connections):
                    connection.sendall(request(address, self.method, f"/kvs/{key(number)}", bodies[number]))
                for body, connection in zip(bodies, connections):
                    response, _ = exchange(connection, b"")
                    if not response.startswith(b"HTTP/1.1 20"):
                        raise Violation(f"a {self.method} at {address} has failed: {response[:500]!r}")
                    body["causal-metadata"] = json.loads(response.partition(b"\r\n\r\n")[2])["causal-metadata"]
        if self.method == "PUT":
            await_replicas(servers)
        return waves * self.connections


def scaled(count: int, scale: float) -> int:
    return max(1, round(count * scale))
