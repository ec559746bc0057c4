"""The nodes of a scripted case, in virtual time. tests/support/client_cases/scripted.rs describes their format.

The client's own channels and HTTP parsers run on socket pairs. The nodes act only while the client waits, on the
client's thread, and the clock then jumps to the next event. A run therefore does not depend on the machine's speed.
"""

from __future__ import annotations

import contextlib
import errno
import math
import os
import socket
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

from causet.readiness import is_ready

NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000


class ClientSocket(socket.socket):
    def setsockopt(self, *_: Any, **__: Any) -> None:
        """A socket pair has none of the options of TCP."""


class Peer:
    """A node's end of one connection."""

    def __init__(self, network: ScriptedNetwork, host: str, end: socket.socket) -> None:
        self._network = network
        self._host = host
        self._received = bytearray()
        self.socket = end
        self.pieces: deque[tuple[int, str | None]] = deque()  # The rest of the reply, with the time of each piece.

    def act(self) -> None:
        """Takes the bytes that have arrived, and sends the pieces that are due."""
        while self.socket.fileno() >= 0 and is_ready(self.socket, 0):
            self._receive()
        while self.pieces and self.pieces[0][0] <= self._network.now_ns:
            if (text := self.pieces.popleft()[1]) is None:
                self.close()
            else:
                self.socket.sendall(text.encode())

    def close(self) -> None:
        self.pieces.clear()
        self.socket.close()

    def _receive(self) -> None:
        data = b""
        with contextlib.suppress(ConnectionResetError):
            data = self.socket.recv(1 << 20)
        if not data:
            self.close()
            return
        self._received += data
        head, is_complete, body = self._received.partition(b"\r\n\r\n")
        headers = dict(line.lower().split(": ", 1) for line in head.decode().split("\r\n")[1:] if ": " in line)
        if is_complete and len(body) == int(headers.get("content-length", 0)):
            self._received.clear()
            due = self._network.now_ns
            for pause_ms, text in self._network.take_request(self._host, headers.get("prefer")):
                due += pause_ms * NS_PER_MS
                self.pieces.append((due, text))


class ScriptedNetwork:
    def __init__(self, nodes: dict[str, Any]) -> None:
        self._nodes = nodes
        self._peers: list[Peer] = []
        self._requests: list[dict[str, Any]] = []
        self._postponed: list[Callable[[], object]] = []
        self._began_ns = self.now_ns = NS_PER_S

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """Replaces the clock, and the system calls in which the blocking client waits."""
        replacements: dict[str, Callable[..., object]] = {
            "time.monotonic": lambda: self.now_ns / NS_PER_S,
            "time.sleep": self._sleep,
            "causet.blocking.in_background": self._postpone,
            "socket.create_connection": self.connect,
            "causet.blocking.is_ready": self._await_socket,
        }
        with contextlib.ExitStack() as stack:
            stack.callback(self._close)
            for name, replacement in replacements.items():
                stack.enter_context(mock.patch(name, replacement))
            yield

    def end_step(self) -> dict[str, Any]:
        """Returns the duration and the requests of the step that has just ended."""
        step = {"ms": self._elapsed_ms, "requests": self._requests}
        self._requests = []
        self._began_ns = self.now_ns
        return step

    def wait(self, seconds: float, is_over: Callable[[], object] = lambda: False) -> bool:
        """Lets the nodes act until `is_over` holds. Returns false if `seconds` pass first."""
        ends_ns = self.now_ns + math.ceil(seconds * NS_PER_S)
        while True:
            for peer in self._peers:
                peer.act()
            if is_over():
                return True
            if self.now_ns >= ends_ns:
                return False
            self.now_ns = min([ends_ns, *(peer.pieces[0][0] for peer in self._peers if peer.pieces)])

    def connect(self, address: tuple[str, int], timeout: float) -> socket.socket:
        host = address[0]
        if isinstance(self._nodes[host], str):
            self._record(host, None)
        if self._nodes[host] == "refuses":
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        if self._nodes[host] == "stalls":
            self.wait(timeout)
            raise TimeoutError("timed out")
        client, server = socket.socketpair()
        self._peers.append(Peer(self, host, server))
        return ClientSocket(fileno=client.detach())

    def take_request(self, host: str, prefer: str | None) -> Any:
        """Returns the pieces of the reply."""
        self._record(host, prefer)
        replies = self._nodes[host]
        return replies.pop(0) if len(replies) > 1 else replies[0]

    @property
    def _elapsed_ms(self) -> int:
        return round((self.now_ns - self._began_ns) / NS_PER_MS)

    def _postpone(self, _name: str, call: Callable[[], object]) -> None:
        """A thread cannot follow virtual time, so its work runs during the next sleep."""
        self._postponed.append(call)

    def _sleep(self, seconds: float) -> None:
        began_ns = self.now_ns
        while self._postponed:
            self._postponed.pop(0)()
        self.wait(seconds - (self.now_ns - began_ns) / NS_PER_S)

    def _record(self, host: str, prefer: str | None) -> None:
        self._requests.append({"host": host, "ms": self._elapsed_ms, "prefer": prefer})

    def _await_socket(self, sock: socket.socket, timeout: float, for_writing: bool = False) -> bool:
        return self.wait(timeout, lambda: is_ready(sock, 0, for_writing))

    def _close(self) -> None:
        for peer in self._peers:
            peer.close()
