"""The runtime of the asyncio client.

Connections are plain non-blocking sockets, not asyncio transports. An idle one therefore belongs to
no event loop: a session can be created before its loop, outlive it, and be dropped without closing.
"""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import Awaitable, Coroutine, Sequence
from typing import Any, TypeVar, cast

from ..patience import Patience
from ..runtime import RECEIVE_BYTES, Channel, Connection, Task
from .http import H11Connection

SEND_BYTES = 16 * 1024  # On a slow link, the patience learns of progress after each piece of this size.

T = TypeVar("T")

# An event loop keeps only weak references to its tasks.
running: set[asyncio.Task[Any]] = set()


async def within(seconds: float, step: Awaitable[T]) -> T:
    """Unlike `asyncio.timeout`, keeps a result that arrives together with the timeout, as after a blocked loop."""
    task = asyncio.ensure_future(step)
    task.add_done_callback(silence)
    try:
        await asyncio.wait([task], timeout=seconds)
    finally:
        if task.cancel():
            # The event loop must have let go of the socket before the caller closes it.
            await asyncio.wait([task])
    if task.cancelled():
        raise TimeoutError("timed out")
    return task.result()


def wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class AsyncioChannel:
    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected

    async def send(self, data: bytes, patience: Patience) -> None:
        rest = memoryview(data)
        while rest:
            left = patience.left(time.monotonic())
            try:
                size = self.socket.send(rest)
            except BlockingIOError:
                size = min(len(rest), SEND_BYTES)
                await within(left, asyncio.get_running_loop().sock_sendall(self.socket, rest[:size]))
            patience.sent(size, time.monotonic())
            rest = rest[size:]

    async def receive(self, patience: Patience) -> bytes:
        loop = asyncio.get_running_loop()
        left = patience.left(time.monotonic())
        if left and not hasattr(loop, "_proactor"):
            data = await self._receive_within(left, loop)
        elif left:  # The default loop on Windows cannot watch a socket.
            data = await within(left, loop.sock_recv(self.socket, RECEIVE_BYTES))
        else:
            data = self.socket.recv(RECEIVE_BYTES)
        patience.received(len(data), time.monotonic())
        return data

    async def _receive_within(self, seconds: float, loop: asyncio.AbstractEventLoop) -> bytes:
        """Like `within`, but without a task, which would take as much CPU as the rest of a call."""
        # A number, because the loop formats a socket for an error that it then discards.
        woken, descriptor = loop.create_future(), self.socket.fileno()
        timer = loop.call_later(seconds, wake, woken)
        loop.add_reader(descriptor, wake, woken)
        try:
            await woken
        finally:
            loop.remove_reader(descriptor)
            timer.cancel()
        try:
            return self.socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            raise TimeoutError("timed out") from None


class AsyncioRuntime:
    async def connect(self, address: str, port: int, timeout: float) -> Channel:
        family, kind, _, _, target = socket.getaddrinfo(
            address, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
        )[0]
        sock = socket.socket(family, kind)
        try:
            sock.setblocking(False)
            await within(timeout, asyncio.get_running_loop().sock_connect(sock, target))
        except BaseException as error:
            sock.close()
            if isinstance(error, OSError) and error.errno:
                error.strerror = os.strerror(error.errno)  # The text of asyncio omits the cause.
            raise
        return AsyncioChannel(sock)

    def speak_http(self, channel: Channel) -> Connection:
        return H11Connection(channel)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def start(self, name: str, call: Coroutine[Any, Any, T]) -> Task[T]:
        task = asyncio.create_task(call, name=name)
        running.add(task)
        task.add_done_callback(running.discard)
        task.add_done_callback(silence)
        return task

    def signal(self) -> Task[None]:
        signal: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        return signal

    async def wait(self, tasks: Sequence[Task[Any]], timeout: float | None = None) -> None:
        # The futures of threads get a wrapper; those of asyncio stay as they are.
        futures = [asyncio.wrap_future(cast("asyncio.Future[Any]", task)) for task in tasks]
        try:
            await asyncio.wait(futures, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for future, task in zip(futures, tasks):
                if future is not task and not future.cancel():
                    silence(future)


def silence(future: asyncio.Future[Any]) -> None:
    """Keeps asyncio from logging the error of a finished future, whose owner may no longer need it."""
    if not future.cancelled():
        future.exception()
