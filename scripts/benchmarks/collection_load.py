"""Sends commands for collections and queues, and pipelines, to Redis or to causet's port."""

import contextlib
import random
from dataclasses import dataclass

from local_cluster import VALUE, Violation

from . import redis
from .load import chunks
from .processes import Servers
from .sockets import connect, receive
from .string_load import RANDOM, TTL_SECONDS, await_replicas, scaled

CONNECTIONS, WRITERS, WAVES = 8, 2, 400
PIPELINE_KEYS = 10_000


@dataclass(frozen=True)
class Collection:
    """`verb` and `part` fill a key. The `writes` take turns, and together keep its size."""

    verb: str
    part: str
    writes: tuple[str, ...]


HASH = Collection("HSET", "{name} {number}", ("HSET {key} {name} {number}",))
# Redis would not replicate the SADD of an existing member.
SET = Collection("SADD", "{name}", ("SADD {key} {new}", "SREM {key} {new}"))
SORTED_SET = Collection("ZADD", "{number} {name}", ("ZADD {key} {number} {name}",))
COUNTS = Collection("HSET", "{name} {number}", ("HINCRBY {key} {name} 1",))
RANKING = Collection("ZADD", "{number} {name}", ("ZINCRBY {key} {number} {name}",))
QUEUE = Collection("RPUSH", VALUE, (f"RPUSH {{key}} {VALUE}", "LPOP {key}"))


def part_name(number: int) -> str:
    return f"part:{number:015}"


@dataclass(frozen=True)
class PartCommands:
    """One round on one key, in waves of one command on each connection.

    The first `WRITERS` connections write, and the others send `read`. Without it, all write.
    `redis-benchmark` cannot mix commands, and reads alone would measure only a cached value.
    """

    collection: Collection
    read: str | None
    parts: int

    @property
    def key(self) -> str:
        """Only rows with the same writes share a key, because increments change how it is stored."""
        verb = self.collection.writes[0].split()[0]
        return f"{verb}:{self.parts}"

    def prepare(self, servers: Servers, scale: float) -> None:
        """Fills the key unless an earlier row has, and warms up the servers."""
        if redis.ask(servers.addresses[0], f"EXISTS {self.key}") != b":1\r\n":
            parts = [self.collection.part.format(name=part_name(it), number=it) for it in range(self.parts)]
            fills = (f"{self.collection.verb} {self.key} {' '.join(it)}" for it in chunks(parts, 500))
            redis.pipe(servers.addresses[0], [*fills, f"EXPIRE {self.key} {TTL_SECONDS}"])
        self.run(servers, scale / 5)

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of commands, once the replicas have their writes."""
        count = 2 * scaled(WAVES // 2, scale)
        waves = [[self._command(wave, it) for it in range(CONNECTIONS)] for wave in range(count)]
        with contextlib.ExitStack() as stack:
            connections = [stack.enter_context(connect(servers.addresses[0])) for _ in range(CONNECTIONS)]
            for commands in waves:
                for connection, command in zip(connections, commands):
                    connection.sendall(command)
                for connection, command in zip(connections, commands):
                    # A reply this short arrives in one piece.
                    reply, _ = receive(connection)
                    if reply.startswith((b"-", b"$-1", b"*0")):
                        raise Violation(f"{command!r} at {servers.addresses[0]} has failed: {reply[:500]!r}")
        await_replicas(servers)
        return count * CONNECTIONS

    def _command(self, wave: int, connection: int) -> bytes:
        """The numbers have no seed, because a round that repeated another would change no score."""
        writes = self.collection.writes
        template = self.read if self.read and connection >= WRITERS else writes[wave % len(writes)]
        rank = random.randrange(self.parts - 9)
        text = template.format(
            key=self.key,
            name=part_name(random.randrange(self.parts)),
            new=part_name(self.parts + wave // 2 * CONNECTIONS + connection),
            number=random.randrange(10**6),
            ten_ranks=f"{rank} {rank + 9}",
        )
        return redis.encode(text.encode().split())


@dataclass(frozen=True)
class Pipelines:
    """One round of `redis-benchmark` on random keys with two copies each. `verb` is SET or HGET."""

    verb: str
    connections: int
    depth: int
    requests: int = 32_000

    def prepare(self, servers: Servers, scale: float) -> None:
        """Writes all keys, and warms up the servers."""
        write = "SET string:{:012} {}" if self.verb == "SET" else "HSET hash:{:012} field {}"
        redis.pipe(servers.addresses[0], (write.format(it, VALUE) for it in range(scaled(PIPELINE_KEYS, scale))))
        self._send(servers, scaled(self.requests, scale / 5), scaled(PIPELINE_KEYS, scale))

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of commands."""
        return self._send(servers, scaled(self.requests, scale), scaled(PIPELINE_KEYS, scale))

    def _send(self, servers: Servers, requests: int, keys: int) -> int:
        requests += -requests % (self.connections * self.depth)
        command = f"SET string:{RANDOM} {RANDOM}{VALUE[len(RANDOM) :]}" if self.verb == "SET" else f"HGET hash:{RANDOM} field"
        redis.benchmark(servers.addresses[0], f"-c {self.connections} -P {self.depth} -n {requests} -r {keys} {command}")
        await_replicas(servers, 1)
        return requests
