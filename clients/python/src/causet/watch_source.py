"""The requests of a watch: they open its streams, survey other nodes and merge its metadata.

All of them use the session's nodes, credentials and health marks. Several threads or tasks may make
them at once.
"""

from __future__ import annotations

import contextlib
import json
import math
import time
from typing import NamedTuple
from urllib.parse import quote, urlencode

from .attempt import Attempt, Needed, Operation, Rejected, Undeliverable
from .cluster import SILENCE, Cluster
from .errors import Denied, Error, Happened, Refused, TlsError, Unavailable, Unsatisfied
from .event_stream import EventStream, StreamEnded
from .events import decode_event
from .node import Failure, Node, Request
from .patience import Limits
from .route import Route
from .tls import HandshakeFailed

# A watch that has run reports a refusal only once it has lasted this long. A write may still be on its way, and a
# script may be rewriting the nodes' tokens file.
REFUSAL_S = 10.0


class Connection(NamedTuple):
    node: Node
    stream: EventStream
    opened_at: float  # By `time.monotonic`.


class Closed(Exception):
    """The watch was closed while a request was being prepared or awaited."""


class Stuck(Exception):
    """The nodes have long lacked a write that the watch has delivered."""

    def __init__(self, error: Unsatisfied) -> None:
        super().__init__(error)
        self.error = error


class WatchSource:
    def __init__(self, cluster: Cluster, prefix: str, values: bool, deadline: float) -> None:
        if not isinstance(prefix, str):
            raise TypeError(f"prefix is a str, not {type(prefix).__name__}")
        self._cluster = cluster
        self._deadline = deadline
        query = urlencode({"prefix": prefix}, quote_via=quote)
        self._watch = Operation("GET", f"/watch?{query}&values={json.dumps(bool(values))}")
        # The cheapest read that the grant of the watch allows. Its response merges metadata.
        self._short_list = Operation("GET", f"/kvs?{query}&limit=1")
        self._has_opened = False
        # By `time.monotonic`, the first such refusal since a stream last opened.
        self._unsatisfied_since = self._denied_since = math.inf
        self.runtime = cluster.runtime
        self.closed = self.runtime.signal()

    def close(self) -> None:
        """Makes the requests in progress end after their current step."""
        self.closed.cancel()

    async def open(self, start: str | Needed, last: Node | None = None) -> Connection:
        """Opens a stream from a cursor or from the session's metadata, and fails like any other call.

        `last` is tried after the other healthy nodes.
        """

        async def attempt(node: Node, route: Route, limits: Limits) -> Connection:
            if self.closed.done():
                raise Closed
            try:
                if isinstance(start, str):
                    return await self._request(node, self._resumption(start), limits)
                header = await self._metadata_header(Attempt(node, route, limits, start), route, start)
                return await self._request(node, Request("GET", self._watch.path, b"", header, is_stream=True), limits)
            except Failure as failure:
                self._check_not_stuck(node, failure)
                raise

        connection = await self._cluster.run(self._watch, attempt, self._deadline, last)
        self._has_opened = True
        self._unsatisfied_since = self._denied_since = math.inf
        return connection

    async def reopen(self, start: str | Needed, last: Node | None) -> Connection | None:
        """Like `open`, but returns None after a failure that may pass."""
        try:
            return await self.open(start, last)
        except Stuck as stuck:
            raise stuck.error from None
        except (Unavailable, TlsError):
            return None
        except Denied:
            self._denied_since = min(self._denied_since, time.monotonic())
            if time.monotonic() - self._denied_since < min(REFUSAL_S, self._deadline):
                return None
            raise
        except Refused as refusal:
            if refusal.status == 429 or refusal.is_foreign:
                return None
            raise

    def _check_not_stuck(self, node: Node, failure: Failure) -> None:
        if not (self._has_opened and failure.answer and failure.answer.is_unsatisfied):
            return
        self._unsatisfied_since = min(self._unsatisfied_since, time.monotonic())
        if time.monotonic() - self._unsatisfied_since >= REFUSAL_S:
            error = Unsatisfied(f"GET {self._watch.path}", {node.name: failure.said}, Happened.NO)
            error.status = failure.status
            raise Stuck(error)

    async def open_at(self, nodes: list[Node], cursor: str) -> Connection | None:
        """Tries each of the nodes once. Returns None if all refuse, for any reason."""
        for node in nodes:
            if self.closed.done():
                break
            # The watch has a working stream meanwhile, so a distant node can be given more time.
            limits = Limits(2 * SILENCE, time.monotonic() + self._deadline, has_alternative=False)
            with contextlib.suppress(Failure, Rejected, HandshakeFailed):
                return await self._request(node, self._resumption(cursor), limits)
        return None

    async def survey(self, current: Node, cursor: str) -> dict[Node, int]:
        """Returns the `unreachable` count of the other nodes that accept the cursor, up to the first 0.

        Their events are discarded. A write that only an isolated node has would otherwise enter the
        cursor and the session, and tie both to that node.
        """
        counts = {}
        for node in self._cluster.others(current):
            if connection := await self.open_at([node], cursor):
                with contextlib.closing(connection.stream), contextlib.suppress(StreamEnded, Error, Closed):
                    counts[node] = await self._first_count(connection.stream)
            if counts.get(node) == 0:
                break
        return counts

    async def merge(self, needed: Needed) -> frozenset[str]:
        """Has a node replace metadata tokens by one. Returns the tokens that remain."""
        with contextlib.suppress(Error):
            await self._cluster.ask(self._short_list, needed, self._deadline)
        return needed.tokens

    async def _first_count(self, stream: EventStream) -> int:
        while not self.closed.done():
            for message in await stream.read():
                if message.name == "synced" and (event := decode_event(message)[0]):
                    return event.unreachable
        raise Closed

    async def _metadata_header(self, attempt: Attempt, route: Route, needed: Needed) -> str:
        """Reduces the metadata to one token by a list, which also proves that the header arrives."""
        if not needed.tokens:
            return ""
        await attempt.run(self._short_list)
        (token,) = needed.tokens
        if not route.fits_header(token):
            raise Undeliverable(route.obstacle())
        return token

    def _resumption(self, cursor: str) -> Request:
        return Request("GET", f"{self._watch.path}&cursor={quote(cursor, safe='')}", b"", "", is_stream=True)

    async def _request(self, node: Node, request: Request, limits: Limits) -> Connection:
        try:
            answer = await node.ask(request, limits)
        except Failure as failure:
            failure.happened = Happened.NO
            raise
        if answer.stream is None:
            raise Rejected(answer)
        return Connection(node, answer.stream, time.monotonic())
