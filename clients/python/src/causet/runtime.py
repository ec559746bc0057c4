"""The interface between the client's logic and the way in which a program waits.

All decisions are coroutines that wait only through a `Runtime`. That of `causet.aio` suspends them.
That of the blocking client blocks instead, so `complete` can run them without an event loop.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, NamedTuple, Protocol, TypeVar

from .patience import Patience

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

RECEIVE_BYTES = 64 * 1024


class Channel(Protocol):
    """The bytes of one connection. Each wait lasts as long as `patience` allows."""

    socket: socket.socket

    async def send(self, data: bytes, patience: Patience) -> None: ...

    async def receive(self, patience: Patience) -> bytes:
        """Returns some bytes, or none at the end. Raises `BlockingIOError` for an `Impatience`."""


class Head(NamedTuple):
    """The start of a response."""

    status: int
    reason: str
    headers: dict[str, str]  # Names and values are in lower case. Those that the client never reads may be absent.


class Connection(Protocol):
    """HTTP/1.1 on a channel, one request at a time. Every failure is an `OSError`."""

    socket: socket.socket

    @property
    def is_reusable(self) -> bool:
        """True after `read_body`, if the connection can take another request."""

    async def request(self, method: str, target: str, headers: dict[str, str], body: bytes, patience: Patience) -> Head:
        """A node that takes no more of the request may have said why, so its response is read anyway."""

    async def read_body(self, patience: Patience) -> bytes: ...

    async def read_part(self, patience: Patience) -> bytes:
        """Waits for more of the body. Returns no bytes at its end."""

    async def read_arrived(self, patience: Patience) -> bytes:
        """Like `read_part`, but also returns no bytes if none have arrived."""


class Task(Protocol[T_co]):
    """The common part of the futures of `concurrent.futures` and `asyncio`."""

    def done(self) -> bool: ...
    def result(self) -> T_co: ...
    def cancel(self) -> bool: ...
    def cancelled(self) -> bool: ...
    def add_done_callback(self, callback: Callable[[Any], object], /) -> None: ...


class Runtime(Protocol):
    async def connect(self, address: str, port: int, timeout: float) -> Channel:
        """Opens a TCP connection to an IP address."""

    def speak_http(self, channel: Channel) -> Connection: ...

    async def sleep(self, seconds: float) -> None: ...

    def start(self, name: str, call: Coroutine[Any, Any, T]) -> Task[T]:
        """Runs a coroutine in the background. Cancelling it has no effect on a thread."""

    def signal(self) -> Task[None]:
        """Returns a future that is done once it has been cancelled."""

    async def wait(self, tasks: Sequence[Task[Any]], timeout: float | None = None) -> None:
        """Returns once any of the tasks is done, or after `timeout` seconds."""


def complete(call: Coroutine[Any, Any, T]) -> T:
    """Returns the result of a coroutine that never suspends."""
    try:
        call.send(None)
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]
    raise RuntimeError("a coroutine of the blocking client has suspended")
