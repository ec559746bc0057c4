"""Sends requests of several commands, as applications do and `redis-benchmark` cannot."""

import contextlib
import random
import socket
import time
import uuid
from dataclasses import dataclass

from local_cluster import Violation

from . import redis, sites
from .load import chunks
from .processes import Servers
from .sockets import connect
from .string_load import TTL_SECONDS, await_replicas, scaled

CONNECTIONS = 32
KEYS = 10_000
WINDOW_MEMBERS = 100


@dataclass(frozen=True)
class ScriptCalls:
    """One round of calls to a script by its hash."""

    source: str
    arguments: str
    requests: int

    def prepare(self, servers: Servers, scale: float) -> None:
        self.run(servers, scale / 5)

    def run(self, servers: Servers, scale: float) -> int:
        digest = redis.ask(servers.addresses[0], f'SCRIPT LOAD "{self.source}"').split()[-1].decode()
        return sites.Load(f"EVALSHA {digest} {self.arguments}", self.requests, connections=CONNECTIONS).run(servers, scale)


@dataclass(frozen=True)
class Exchanges:
    """One round in a closed loop. A request is a pipeline of `commands` for one random key.

    Its replies have `reply_lines` lines in all. The command `creation` writes each key beforehand.
    """

    creation: str
    commands: tuple[str, ...]
    reply_lines: int
    requests: int

    def prepare(self, servers: Servers, scale: float) -> None:
        """Writes all keys, and warms up the servers."""
        redis.pipe(servers.addresses[0], (self.creation.format(key=it) for it in range(scaled(KEYS, scale))))
        self.run(servers, scale)

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of requests, once the replicas have their writes."""
        count = CONNECTIONS * scaled(self.requests, scale / CONNECTIONS)
        requests = [self._request(random.randrange(scaled(KEYS, scale))) for _ in range(count)]
        with contextlib.ExitStack() as stack:
            connections = [stack.enter_context(connect(servers.addresses[0])) for _ in range(CONNECTIONS)]
            for number, request in enumerate(requests):
                connection = connections[number % CONNECTIONS]
                if number >= CONNECTIONS:
                    self._await_replies(connection)
                connection.sendall(request)
            for connection in connections:
                self._await_replies(connection)
        await_replicas(servers)
        return count

    def _request(self, key: int) -> bytes:
        commands = (it.format(key=key, time=time.time_ns()) for it in self.commands)
        return b"".join(redis.encode(it.encode().split()) for it in commands)

    def _await_replies(self, connection: socket.socket) -> None:
        replies = b""
        while replies.count(b"\n") < self.reply_lines:
            received = connection.recv(4096)
            replies += received
            # These commands reply with a hyphen only in an error or a null.
            if not received or b"-" in received:
                raise Violation(f"{self.commands} has failed: {replies[:500]!r}")


def fill_windows(servers: Servers, numbers: range) -> None:
    """Gives each of these sorted sets its members one by one, and renews its TTL after each."""

    def commands(number: int) -> str:
        return f"ZADD window:{number} {time.time_ns() // 10**6} {uuid.uuid4()}\r\nEXPIRE window:{number} {TTL_SECONDS}"

    # A window gets one member in each pipeline, so no two of its members have the same deadline.
    for _ in range(WINDOW_MEMBERS):
        for some in chunks(numbers, 1_000):
            redis.pipe(servers.addresses[0], map(commands, some))
    await_replicas(servers)
