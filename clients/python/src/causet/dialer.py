"""Opens TCP connections within a time limit that includes the name lookup."""

from __future__ import annotations

import contextlib
import functools
import ipaddress
import os
import socket
import struct
import time
from concurrent.futures import Future
from typing import Any

from .background import in_background
from .runtime import Channel, Runtime

UNSENT_MAX_BYTES = 64 * 1024


class Dialer:
    """Opens connections to one host and port.

    Attempts share the pending lookup. A silent name server therefore does not make threads pile up, and a lookup that
    outlasts one attempt serves the next. A lookup cannot be cancelled, so it runs on a daemon thread, where it holds up
    neither the caller nor the exit of the program.
    """

    def __init__(self, host: str, port: int, runtime: Runtime) -> None:
        self._host = host
        self._port = port
        self._runtime = runtime
        self._pending: tuple[int, Future[list[str]]] | None = None  # With the ID of the process that began it.

    async def connect(self, timeout: float, deadline: float) -> Channel:
        """Returns a connection to the first address that accepts one, or raises the last error.

        The lookup and each address get at most `timeout` seconds. The addresses share the time until `deadline`, which
        is a value of `time.monotonic`.
        """
        addresses = await self._resolve(min(timeout, deadline - time.monotonic()))
        for tried, address in enumerate(addresses):
            share = (deadline - time.monotonic()) / (len(addresses) - tried)
            if share <= 0:
                break
            try:
                return tuned(await self._runtime.connect(address, self._port, min(timeout, share)))
            except OSError:
                # An error in a variable would form a cycle with this frame, and keep the callers'
                # sockets open until the next garbage collection.
                if tried + 1 == len(addresses) or time.monotonic() >= deadline:
                    raise
        raise TimeoutError("timed out")

    async def _resolve(self, timeout: float) -> list[str]:
        if is_ip_address(self._host):
            return [self._host]
        pending = self._pending
        # A forked child does not inherit the thread of its parent's lookup.
        if pending is None or pending[0] != os.getpid():
            begin = functools.partial(look_up, self._host, self._port)
            pending = self._pending = os.getpid(), in_background("causet-lookup", begin)
        lookup = pending[1]
        await self._runtime.wait([lookup], timeout)
        if not lookup.done():
            raise TimeoutError("the name lookup timed out")
        self._pending = None
        return lookup.result()


def look_up(host: str, port: int) -> list[str]:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    if not found:
        raise OSError("the name has no address")
    return [ip_text(entry[4]) for entry in found]


def tuned(channel: Channel) -> Channel:
    try:
        channel.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Closing resets the connection, so nothing of an abandoned request arrives later.
        channel.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    except OSError:
        channel.socket.close()
        raise
    # The kernel would otherwise accept megabytes at once, even for a frozen node, and sending would say nothing
    # about progress. The socket works without the option too.
    with contextlib.suppress(AttributeError, OSError):
        channel.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, UNSENT_MAX_BYTES)
    return channel


def ip_text(address: tuple[Any, ...]) -> str:
    """Returns the IP address of a socket address, with the scope that a link-local IPv6 address needs."""
    scope = address[3] if len(address) == 4 else 0
    return f"{address[0]}%{scope}" if scope else str(address[0])


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
