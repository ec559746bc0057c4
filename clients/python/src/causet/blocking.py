"""The runtime of the blocking client: it waits in system calls, and runs background work on threads."""

from __future__ import annotations

import contextlib
import functools
import socket
import time
from collections.abc import Coroutine, Sequence
from concurrent import futures
from typing import Any, TypeVar, cast

from .background import in_background
from .blocking_http import BlockingConnection
from .patience import Patience
from .readiness import is_ready
from .runtime import RECEIVE_BYTES, Channel, Connection, Task, complete

T = TypeVar("T")


class BlockingChannel:
    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        connected.setblocking(False)

    async def send(self, data: bytes, patience: Patience) -> None:
        rest: bytes | memoryview = data
        while rest:
            left = patience.left(time.monotonic())
            try:
                size = self.socket.send(rest)
            except BlockingIOError:
                is_ready(self.socket, left, for_writing=True)
                continue
            patience.sent(size, time.monotonic())
            rest = memoryview(rest)[size:] if size < len(rest) else b""

    async def receive(self, patience: Patience) -> bytes:
        # `left` raises once the patience has run out.
        while (left := patience.left(time.monotonic())) and not is_ready(self.socket, left):
            pass
        data = self.socket.recv(RECEIVE_BYTES)
        patience.received(len(data), time.monotonic())
        return data


class Signal(futures.Future):  # type: ignore[type-arg]
    def cancel(self) -> bool:
        # `futures.wait` would not notice a plain cancellation.
        with contextlib.suppress(futures.InvalidStateError):
            self.set_result(None)
        return True


class BlockingRuntime:
    async def connect(self, address: str, port: int, timeout: float) -> Channel:
        return BlockingChannel(socket.create_connection((address, port), timeout))

    def speak_http(self, channel: Channel) -> Connection:
        return BlockingConnection(channel)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - This runtime blocks.

    def start(self, name: str, call: Coroutine[Any, Any, T]) -> Task[T]:
        return in_background(name, functools.partial(complete, call))

    def signal(self) -> Task[None]:
        return Signal()

    async def wait(self, tasks: Sequence[Task[Any]], timeout: float | None = None) -> None:
        futures.wait(cast("Sequence[futures.Future[Any]]", tasks), timeout, futures.FIRST_COMPLETED)
