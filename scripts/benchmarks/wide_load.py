"""Sends one shape of the wide benchmark in pipelines, on one connection."""

import random
import time
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import BinaryIO

from local_cluster import Violation

from . import redis
from .load import chunks
from .processes import Servers
from .sockets import connect
from .string_load import await_replicas
from .wide_shapes import SMALL_KEYS, Command, Shape, name, text

ROUND_SECONDS = 0.1


def ten_ranks(size: int) -> str:
    first = random.randrange(size - 9)
    return f"{first} {first + 9}"


def ten_keys() -> list[str]:
    return [f"key:{it}" for it in random.sample(range(SMALL_KEYS), 10)]


# Each gets the size of the data. There is no seed, because a repeated write would change nothing.
PLACEHOLDERS: dict[str, Callable[[int], object]] = {
    "size": lambda size: size,
    "last": lambda size: size - 1,
    "rank": random.randrange,
    "ten_ranks": ten_ranks,
    "name": lambda size: name(random.randrange(size)),
    "ten_names": lambda size: " ".join(map(name, random.sample(range(size), 10))),
    "new": lambda _: uuid.uuid4().hex,
    "number": lambda _: random.randrange(10**6),
    "value": lambda _: text(100),
    "key": lambda _: random.randrange(SMALL_KEYS),
    "ten_keys": lambda _: " ".join(ten_keys()),
    "ten_pairs": lambda _: " ".join(f"{it} {text(100)}" for it in ten_keys()),
}


class Values(dict[str, object]):
    """The placeholders' values for one cycle of a shape, whose commands share them."""

    def __init__(self, size: int) -> None:
        super().__init__()
        self.size = size

    def __missing__(self, placeholder: str) -> object:
        return self.setdefault(placeholder, PLACEHOLDERS[placeholder](self.size))


def encode(commands: Iterable[Command]) -> bytes:
    return b"".join(redis.encode([word.encode() for word in it]) for it in commands)


def skip_replies(replies: BinaryIO, count: int) -> None:
    """An error fails the round, and so does a null, which shows that a command has missed its data."""
    while count:
        line = replies.readline()
        if not line or line.startswith((b"-", b"$-1", b"*-1")):
            raise Violation(f"unexpected reply: {line[:500]!r}")
        if line.startswith(b"$"):
            replies.read(int(line[1:]) + 2)
        elif line.startswith(b"*"):
            count += int(line[1:])
        count -= 1


@dataclass(frozen=True)
class Pipelines:
    """One round of a shape on data of this `size`, with `depth` commands in each pipeline."""

    shape: Shape
    size: int
    depth: int

    def prepare(self, servers: Servers, scale: float) -> None:
        """Warms up the servers."""
        self.run(servers, scale / 5)

    def run(self, servers: Servers, scale: float) -> int:
        """Returns the number of commands, once the replicas have their writes."""
        count, end = 0, time.monotonic() + ROUND_SECONDS * scale
        with connect(servers.addresses[0]) as connection, connection.makefile("rb") as replies:
            while not count or time.monotonic() < end:
                for pipeline in chunks(self._commands(), self.depth):
                    connection.sendall(encode(pipeline))
                    skip_replies(replies, len(pipeline))
                    count += len(pipeline)
        await_replicas(servers, len(servers.pids) - 1)
        return count

    def _commands(self) -> list[Command]:
        """Whole cycles that fill whole pipelines."""
        cycles = (Values(self.size) for _ in range(self.depth))
        return [it.format_map(values).split() for values in cycles for it in self.shape.commands]
