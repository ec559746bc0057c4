"""A scripted node that serves watches."""

from __future__ import annotations

import contextlib
import itertools
import json
import socket
import time
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock
from urllib.parse import parse_qs, urlsplit

from pretender import Asked, Pretender, Reply, reply

TIMEOUT_S = 60.0
END = b"0\r\n\r\n"  # The clean end of a stream.
BUSY = reply(503, "Retry-After: 1", error="Too many watchers; try again later")
UNSATISFIED = reply(503, "Retry-After: 1", error="Causal dependencies not satisfied; try again later")


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


def event(name: str, cursor: str, data: Any) -> bytes:
    return chunk(f"event: {name}\nid: {cursor}\ndata: {json.dumps(data, ensure_ascii=False)}\n\n".encode())


def reset(cursor: str = "r") -> bytes:
    return event("reset", cursor, {})


def put(key: str, value: Any) -> bytes:
    """The cursor is the key, and the metadata names the key."""
    return event("put", key, {"key": key, "value": value, "causal-metadata": {"put": key}})


def oversized(key: str) -> bytes:
    data = f'{{"key":"{key}","value":[{"9" * 5000}],"causal-metadata":{{"put":"{key}"}}}}'
    return chunk(f"event: put\nid: {key}\ndata: {data}\n\n".encode())


def delete(key: str) -> bytes:
    return event("delete", key, {"key": key, "causal-metadata": {"delete": key}})


def synced(unreachable: int = 0, cursor: str = "s") -> bytes:
    return event("synced", cursor, {"unreachable": unreachable})


def stream(*chunks: bytes) -> bytes:
    """A response that stays open unless its last chunk is `END`."""
    head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\nConnection: close"
    return b"".join([head, b"\r\n\r\n", *chunks])


def until(condition: Callable[[], object]) -> None:
    ends = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < ends, "the condition never held"
        time.sleep(0.005)


class Streamer(Pretender):
    """Answers watches with `replies` in turn, repeating the last. Any other request gets `other`."""

    def __init__(self, *replies: Reply) -> None:
        self._replies = itertools.chain(replies, itertools.repeat(replies[-1]))
        self.other: Reply = reply(200, keys=[], after=None, v={"merged": 1})
        self.watches: list[Asked] = []
        self._streams: list[socket.socket] = []
        super().__init__(self._answer)

    @property
    def cursors(self) -> list[str | None]:
        """The cursor of each watch request."""
        queries = (parse_qs(urlsplit(asked.line.split()[1]).query) for asked in self.watches)
        return [query["cursor"][0] if "cursor" in query else None for query in queries]

    def send(self, *chunks: bytes) -> None:
        """Continues the latest stream, if its client is still there."""
        with contextlib.suppress(OSError):
            self._streams[-1].sendall(b"".join(chunks))

    def reply_from_now_on(self, reply: Reply) -> None:
        self._replies = itertools.chain(itertools.repeat(reply))

    def cut_off(self) -> None:
        with contextlib.suppress(OSError):
            self._streams[-1].shutdown(socket.SHUT_RDWR)

    def has_client(self) -> bool:
        """True until the client has closed the latest stream."""
        try:
            self._streams[-1].getpeername()
        except OSError:
            return False
        return True

    def _answer(self, asked: Asked) -> Reply:
        if not asked.line.startswith("GET /watch?"):
            return self.other
        self._streams.append(self.connections[-1])
        self.watches.append(asked)
        return next(self._replies)


class StreamerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        # A scripted node sends no heartbeats, and a slow machine must not cause a failover.
        silences = ("event_stream.SILENCE_S", "cluster.SILENCE", "watch_source.SILENCE")
        for limit in (*silences, "watch_source.REFUSAL_S", "mirror.CURRENT_FOR_S"):
            self.stack.enter_context(mock.patch(f"causet.{limit}", 2 * TIMEOUT_S))

    def node(self, *replies: Reply) -> Streamer:
        node = Streamer(*replies)
        self.stack.enter_context(node)
        return node
