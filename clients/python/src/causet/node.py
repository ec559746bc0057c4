"""One node: its address, the connections that are kept to it, and a single attempt to ask it."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import socket
import struct
import time
from typing import Any, Dict, List, NamedTuple

from .dialer import Dialer
from .errors import Happened

SILENCE = 2.0  # So many seconds without a sign of life, and an attempt is given up.
PIECE = 64 * 1024  # So many bytes at a time count as one: a large value may take longer.

ADDRESS = re.compile(r"(?:http://)?(?:\[(?P<ipv6>[\da-f:.]+)\]|(?P<host>[^\s/:?#@\[\]]+)):(?P<port>\d{1,5})/?", re.I)


class Request(NamedTuple):
    method: str
    path: str
    body: bytes
    metadata: str  # What has no place in the body, for the header `Causal-Metadata`.
    once: bool  # It must not be done twice.


class Answer(NamedTuple):
    status: int
    members: Dict[str, Any]


class Failure(Exception):
    """An attempt has brought no answer. Another node may have one."""

    def __init__(self, said: str, happened: Happened) -> None:
        super().__init__(said)
        self.said = said
        self.happened = happened


class Node:
    """May be asked by several threads at once: each request has a connection to itself."""

    def __init__(self, address: str) -> None:
        self._kept: List[http.client.HTTPConnection] = []
        self._process = os.getpid()
        parts = ADDRESS.fullmatch(address.strip())
        if parts is None or int(parts["port"]) > 65535:
            raise ValueError(f"a node is written http://HOST:PORT, without path or user, not {address!r}")
        self.host = parts["ipv6"] or parts["host"]
        self.port = int(parts["port"])
        self.name = f"http://[{self.host}]:{self.port}" if parts["ipv6"] else f"http://{self.host}:{self.port}"
        self._dialer = Dialer(self.host, self.port)
        self.rests_until = 0.0  # After a failure, by `time.monotonic`.

    def __del__(self) -> None:
        self._close()

    def ask(self, request: Request, ends: float) -> Answer:
        """One attempt, which is over at `ends` (by `time.monotonic`) or after a long silence."""
        connection = self._connection()
        happened = Happened.NO
        try:
            if connection.sock is None:
                connect(connection, self._dialer, ends)
            sock = connection.sock  # `connection` forgets it where the node wants no further request.
            happened = Happened.MAYBE
            send(connection, request, ends)
            with connection.getresponse() as response:
                if response.status < 300:
                    happened = Happened.YES
                text = receive(response, sock, ends)
        except BaseException as error:
            connection.close()
            if isinstance(error, (OSError, http.client.HTTPException)):
                raise Failure(getattr(error, "strerror", None) or str(error) or repr(error), happened) from error
            raise
        if not response.will_close:
            self._kept.append(connection)
        return judged(response, text)

    def _connection(self) -> http.client.HTTPConnection:
        """One that was kept, unless the node has closed it; else a new one."""
        if self._process != os.getpid():  # After a fork they are still the parent's.
            self._close()
            self._process = os.getpid()
        with contextlib.suppress(IndexError):
            while True:
                kept = self._kept.pop()
                if is_open(kept.sock):
                    return kept
                kept.close()
        return http.client.HTTPConnection(self.host, self.port)

    def _close(self) -> None:
        while self._kept:
            self._kept.pop().close()


def patience(ends: float) -> float:
    """How long the next sign of life is waited for."""
    left = ends - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return min(SILENCE, left)


def is_open(sock: socket.socket) -> bool:
    """Whether a connection on which nothing is expected still stands."""
    sock.settimeout(0)
    try:
        sock.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return True
    except OSError:
        pass
    return False


def connect(connection: http.client.HTTPConnection, dialer: Dialer, ends: float) -> None:
    connection.sock = dialer.connect(patience(ends), ends)
    connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # To close it is to cut it off: nothing of a request that was given up arrives later.
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def send(connection: http.client.HTTPConnection, request: Request, ends: float) -> None:
    connection.sock.settimeout(patience(ends))
    connection.putrequest(request.method, request.path, skip_accept_encoding=True)
    connection.putheader("Content-Length", str(len(request.body)))
    # A node that lacks what was seen may get it meanwhile. It gives up before it is given up.
    connection.putheader("Prefer", f"wait={int(patience(ends) / 2)}")
    if request.metadata:
        connection.putheader("Causal-Metadata", request.metadata)
    connection.endheaders()
    with contextlib.suppress(ConnectionError):  # A node that takes no more may have said why.
        for start in range(0, len(request.body), PIECE):
            connection.sock.settimeout(patience(ends))
            connection.send(request.body[start : start + PIECE])
    connection.sock.settimeout(patience(ends))


def receive(response: http.client.HTTPResponse, sock: socket.socket, ends: float) -> bytes:
    pieces = []
    while not response.isclosed():
        sock.settimeout(patience(ends))
        pieces.append(response.read(PIECE))
    if response.length:
        raise http.client.IncompleteRead(b"", response.length)
    return b"".join(pieces)


def judged(response: http.client.HTTPResponse, text: bytes) -> Answer:
    """An answer that holds for all nodes; a `Failure` where another one may know better."""
    try:
        members = json.loads(text)
    except ValueError:
        members = None
    if not isinstance(members, dict):  # Somebody else has answered, such as a proxy.
        members = {"error": response.reason}
    if response.status < 500 or response.status == 507:  # 507: the store is full, everywhere.
        return Answer(response.status, members)
    # A node that says when to try again has done nothing.
    is_sure = response.status == 503 and response.getheader("Retry-After") is not None
    happened = Happened.NO if is_sure else Happened.MAYBE
    raise Failure(f"{response.status} {members.get('error')}", happened)
