"""Watchers for scripts/ratios: many idle ones, and one that times the events of causet or etcd.

Not a command of its own. The sockets are raw, so that all stores get the same thin client.
scripts/benchmark uses them too.
"""

import base64
import contextlib
import json
import socket
import struct
import time
from collections.abc import Iterator

SYNCED = b"event: synced"
TIMEOUT_SECONDS = 60
PAUSE_SECONDS = 0.01
# Python has no name for this option of Linux.
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")


def request(address: str, method: str, path: str, body: object = None) -> bytes:
    content = b"" if body is None else json.dumps(body).encode()
    head = f"{method} {path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {len(content)}\r\n\r\n"
    return head.encode() + content


def connect(address: str) -> socket.socket:
    host, port = address.rsplit(":", 1)
    connection = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
    return connection


def receive(connection: socket.socket) -> tuple[bytes, int]:
    """The next bytes, and the Unix time in nanoseconds at which the kernel received the last of them."""
    data, controls, _, _ = connection.recvmsg(1 << 16, socket.CMSG_SPACE(TIMESPEC.size))
    if not data:
        raise ConnectionError("the server has closed a connection")
    # The kernel may start to take timestamps only a moment after a socket has asked for them.
    seconds, nanoseconds = TIMESPEC.unpack(controls[0][2]) if controls else (0, time.time_ns())
    return data, seconds * 10**9 + nanoseconds


def read_until(connection: socket.socket, marker: bytes) -> int:
    """Reads until `marker` has arrived, and returns the time of that read's data."""
    received = b""
    while True:
        data, arrived = receive(connection)
        received += data
        if marker in received:
            return arrived


@contextlib.contextmanager
def idle_watchers(address: str, count: int) -> Iterator[list[socket.socket]]:
    """Opens watches of `count` different prefixes that no key has, and waits until all are synced."""
    with contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(connect(address)) for _ in range(count)]
        for number, watcher in enumerate(watchers):
            watcher.sendall(request(address, "GET", f"/watch?prefix=other/{number}/&values=true"))
        for watcher in watchers:
            read_until(watcher, SYNCED)
            watcher.setblocking(False)
        yield watchers


def count_synced(watchers: list[socket.socket]) -> int:
    """The number of `synced` events since the last call. Fails if a watch has ended."""
    total = 0
    for watcher in watchers:
        with contextlib.suppress(BlockingIOError):
            while True:
                total += receive(watcher)[0].count(SYNCED)
    return total


class TimedWatch:
    """A watch of one key at one member, and a connection that writes the key at another."""

    def __init__(self, writer: str, watcher: str, is_etcd: bool) -> None:
        self.address, self.is_etcd, self.writes = writer, is_etcd, 0
        self.writer, self.watcher = connect(writer), connect(watcher)
        if is_etcd:
            body = {"create_request": {"key": base64.b64encode(b"timed").decode()}}
            self.watcher.sendall(request(watcher, "POST", "/v3/watch", body))
        else:
            self.watcher.sendall(request(watcher, "GET", "/watch?prefix=timed&values=true"))
        read_until(self.watcher, b'"created":true' if is_etcd else SYNCED)

    def write(self) -> tuple[float, float]:
        """Microseconds from the write's acknowledgement to its event, and from its request to its event."""
        self.writes += 1
        # Both stores return this text unchanged, because it is also valid base64.
        value = f"{self.writes:0100d}"
        if self.is_etcd:
            body = {"key": base64.b64encode(b"timed").decode(), "value": value}
            message = request(self.address, "POST", "/v3/kv/put", body)
        else:
            message = request(self.address, "PUT", "/kvs/timed", {"value": value})
        sent = time.time_ns()
        self.writer.sendall(message)
        # A client that woke up for the acknowledgement would take a core from the servers.
        time.sleep(PAUSE_SECONDS)
        acknowledged = read_until(self.writer, b"HTTP/1.1 20")
        event = read_until(self.watcher, value.encode())
        return (event - acknowledged) / 1e3, (event - sent) / 1e3

    def close(self) -> None:
        self.writer.close()
        self.watcher.close()
