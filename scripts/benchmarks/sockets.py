"""Raw sockets with the kernel's receive timestamps, so that all stores get the same thin client."""

import json
import socket
import struct
import time

TIMEOUT_SECONDS = 60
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
