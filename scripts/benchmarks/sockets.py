"""Raw sockets with the kernel's receive timestamps, so that all stores get the same thin client."""

import json
import re
import socket
import struct
import time

TIMEOUT_SECONDS = 60
# Python has no name for this option of Linux.
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")


def request(address: str, method: str, path: str, body: object = None) -> bytes:
    """A body of bytes is sent as it is, and any other as JSON."""
    content = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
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


def exchange(connection: socket.socket, message: bytes) -> tuple[bytes, int]:
    """The response to a request, and the time in nanoseconds at which the kernel received its end."""
    connection.sendall(message)
    response = b""
    while True:
        data, arrived = receive(connection)
        response += data
        head, separator, body = response.partition(b"\r\n\r\n")
        length = re.search(rb"(?i)content-length: *(\d+)", head)
        if separator and (len(body) >= int(length[1]) if length else body.endswith(b"\r\n\r\n")):
            return response, arrived
