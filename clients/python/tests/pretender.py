"""A node that answers as a test tells it to, and writes down what it was asked."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from typing import Any, Callable, Dict, List, NamedTuple, Optional

import causet.cluster

causet.cluster.SILENCE = 60.0  # A busy machine must not cause a failover.


class Asked(NamedTuple):
    line: str  # Method and path.
    headers: Dict[str, str]
    body: Any

    @property
    def metadata(self) -> List[Any]:
        """All that came of `causal-metadata`, in the body and in the header."""
        header = self.headers.get("causal-metadata", "")
        in_body = self.body.get("causal-metadata")
        return [*([] if in_body is None else [in_body]), *json.loads(f"[{header}]")] or [None]

    @property
    def rejection(self) -> Optional[str]:
        """The error of a node if this is a probe, which has a malformed body or header."""
        if self.body == 0:
            return "Request body is not a JSON object"
        return "causal-metadata is malformed" if self.headers.get("causal-metadata", "").endswith(",0") else None


Reply = Optional[bytes]  # None: the connection ends without an answer.


def reply(status: int, *headers: str, **members: Any) -> bytes:
    """`v` stands for `causal-metadata`."""
    if "v" in members:
        members["causal-metadata"] = members.pop("v")
    body = json.dumps(members).encode()
    head = [f"HTTP/1.1 {status} Reason", f"Content-Length: {len(body)}", *headers, "", ""]
    return "\r\n".join(head).encode() + body


def cut_off(connection: socket.socket) -> bool:
    """Waits for the end of a connection; whether its client has cut it off."""
    try:
        return connection.recv(1) != b""
    except ConnectionResetError:
        return True


class Pretender:
    """`answer` is called for each request but a probe, in a thread for each connection."""

    def __init__(self, answer: Callable[[Asked], Reply]) -> None:
        self.answer = answer
        self.asked: List[Asked] = []
        self.connections: List[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._listen, daemon=True).start()

    def __enter__(self) -> Pretender:
        return self

    def __exit__(self, *_: object) -> None:
        # Another thread waits in `accept`, which only this ends.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for connection in self.connections:
            connection.close()

    @property
    def lines(self) -> List[str]:
        return [asked.line for asked in self.asked]

    def hang_up(self) -> None:
        """Ends all connections, as a node does that is restarted."""
        for connection in self.connections:
            connection.shutdown(socket.SHUT_RDWR)

    def _listen(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            self.connections.append(connection)
            threading.Thread(target=self._serve, args=[connection], daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        # The client may end the connection at any point.
        with contextlib.suppress(OSError), connection.makefile("rb") as stream:
            for line in iter(stream.readline, b""):
                headers = dict(header.split(": ", 1) for header in iter(lambda: stream.readline().decode().strip(), ""))
                headers = {name.lower(): value for name, value in headers.items()}
                body = json.loads(stream.read(int(headers.get("content-length", 0))) or "{}")
                asked = Asked(line.decode().rpartition(" ")[0], headers, body)
                if asked.rejection:
                    connection.sendall(reply(400, error=asked.rejection))
                    continue
                self.asked.append(asked)
                answer = self.answer(asked)
                if answer is None:
                    connection.shutdown(socket.SHUT_RDWR)
                    return
                if "causal-metadata" in headers:
                    answer = answer.replace(b"\r\n", b"\r\nCausal-Metadata: {}\r\n", 1)
                connection.sendall(answer)


class Nobody:
    """An address where connections are refused."""

    def __init__(self) -> None:
        self._socket = socket.socket()
        self._socket.bind(("127.0.0.1", 0))  # Nobody listens there, and nobody else can.
        self.address = f"127.0.0.1:{self._socket.getsockname()[1]}"

    def __enter__(self) -> Nobody:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()
