"""An iterator over the changes of a prefix, which resumes at another node when its stream fails.

The cursor and the session advance only when an event is handed to the program. Messages that were
received but not handed over can therefore be dropped with their stream: the next one repeats them.

Reconnecting runs in the background, because `close` could not interrupt a name lookup or a TCP
handshake. `BaseWatch` has the logic, which `causet.aio` shares.
"""

from __future__ import annotations

import contextlib
import time
from collections import deque
from collections.abc import Coroutine, Iterator
from typing import Any, final

from .attempt import Needed
from .backlog import Decoded, without_superseded
from .cluster import PAUSE, PAUSE_MAX
from .errors import Error, Undecodable
from .event_parser import Message
from .event_stream import StreamEnded
from .events import Event, decode_event
from .node import Node
from .node_choice import NodeChoice
from .probes import REST
from .runtime import Task, complete
from .watch_metadata import WatchMetadata
from .watch_source import Closed, Connection, WatchSource

# A stream that ends sooner counts as a failure of its node, and lengthens the pause before the next.
STEADY_AFTER_S = 1.0


class BaseWatch:
    def __init__(self, source: WatchSource, needed: Needed, cursor: str | None) -> None:
        self._source = source
        self._connection: Connection | None = None
        if cursor is not None and not isinstance(cursor, str):
            raise TypeError(f"cursor is a str or None, not {type(cursor).__name__}")
        self._cursor = cursor or None
        # The cursors of a first listing do not carry the session's metadata. Until that listing is
        # complete, the watch therefore starts again from the metadata instead of resuming.
        self._resume_from: str | Needed = self._cursor or needed
        self._metadata = WatchMetadata(source, needed.context)
        self._context = needed.context
        self._received: deque[Decoded] = deque()
        self._malformed: Error | None = None  # The error of the message that follows the received events.
        self._last_node: Node | None = None  # The node of the last stream that ended.
        self._pause_s = PAUSE
        self._choice = NodeChoice()
        self._survey: Task[dict[Node, int]] | None = None
        self._better_nodes: list[Node] = []  # The nodes to try before the next event.

    @property
    def cursor(self) -> str | None:
        """The position after the last event that was returned, or else the cursor that the watch began with."""
        return self._cursor

    def __del__(self) -> None:
        self._close()

    async def _open(self) -> None:
        self._connection = await self._source.open(self._resume_from)

    def _close(self) -> None:
        self._source.close()
        if connection := self._connection:
            connection.stream.close()

    def _start_again(self) -> None:
        """Gives up the cursor and all dependencies, after an `Unsatisfied`. A `reset` follows."""
        self._resume_from = Needed(frozenset(), self._context)

    async def _advance(self) -> Event:
        """Returns the next event, or raises `Closed`. A failure to reconnect leaves the watch open."""
        await self._fill()
        return self._take()

    @property
    def _has_event(self) -> bool:
        return bool(self._received) and not self._is_moving and not self._source.closed.done()

    @property
    def _is_moving(self) -> bool:
        return bool(self._better_nodes and self._cursor)

    async def _fill(self) -> None:
        """Waits until there is an event to take. Neither the cursor nor the session changes."""
        while not self._has_event:
            if self._source.closed.done():
                self._close()  # A connection may have been opened during the first `close`.
                raise Closed
            if self._connection is None:
                await self._reconnect()
            elif self._is_moving:
                await self._move(self._connection, self._cursor or "")
            else:
                await self._receive(self._connection)

    def _take(self) -> Event:
        event, undecodable = self._received.popleft()
        if event.kind == "synced" and self._connection:
            self._review_node(self._connection.node, event)
        if event.version is not None:
            self._metadata.add(event.version)
        self._metadata.merge_if_due()
        self._cursor = event.cursor
        if event.kind == "synced" or isinstance(self._resume_from, str):
            self._resume_from = event.cursor
        if undecodable:
            raise undecodable
        return event

    async def _receive(self, connection: Connection) -> None:
        if self._malformed:
            raise self._malformed
        try:
            self._received.extend(without_superseded(self._decoded(await connection.stream.read())))
        except StreamEnded as end:
            now = time.monotonic()
            is_steady = now - connection.opened_at >= STEADY_AFTER_S
            if is_steady:
                self._pause_s = PAUSE
            # A healthy node ends its streams at a reshard, which must not divert the session's calls.
            if not (is_steady and end.is_clean) and not self._source.closed.done():
                connection.node.rests_until = now + REST
            self._connection, self._last_node = None, connection.node

    def _decoded(self, messages: list[Message]) -> Iterator[Decoded]:
        try:
            for event, undecodable in map(decode_event, messages):
                if event:
                    yield event, undecodable
        except Error as error:
            self._malformed = error

    async def _reconnect(self) -> None:
        """Pauses, and then tries the nodes for the length of one call."""
        await self._source.runtime.wait([self._source.closed], self._pause_s)
        self._pause_s = min(2 * self._pause_s, PAUSE_MAX)
        await self._connect(self._source.reopen(self._resume_from, self._last_node))

    def _review_node(self, node: Node, synced: Event) -> None:
        """Starts a survey or takes its result. The stream is read while a survey runs."""
        if self._survey is None:
            if self._choice.observe(synced.unreachable, time.monotonic()):
                survey = self._source.survey(node, synced.cursor)
                self._survey = self._source.runtime.start("causet-watch-survey", survey)
        elif self._survey.done():
            counts, self._survey = self._survey.result(), None
            counts.pop(node, None)  # The watch may have reconnected during the survey.
            self._better_nodes = self._choice.better_nodes(synced.unreachable, counts)

    async def _move(self, old: Connection, cursor: str) -> None:
        """Leaves the working stream only once a better node has opened another."""
        nodes, self._better_nodes = self._better_nodes, []
        await self._connect(self._source.open_at(nodes, cursor))
        if self._connection is not old:
            old.stream.close()
            old.node.rests_until = time.monotonic() + REST

    async def _connect(self, open_stream: Coroutine[Any, Any, Connection | None]) -> None:
        """Switches to the connection that `open_stream` returns, if any, or raises `Closed`."""
        opening = self._source.runtime.start("causet-watch-open", open_stream)
        try:
            await self._source.runtime.wait([opening, self._source.closed])
            if not opening.done():
                raise Closed
        except BaseException:
            opening.cancel()
            opening.add_done_callback(discard)
            raise
        if connection := opening.result():
            self._received.clear()
            self._connection, self._malformed = connection, None


def discard(opening: Task[Connection | None]) -> None:
    with contextlib.suppress(Error, Closed):
        if not opening.cancelled() and (connection := opening.result()):
            connection.stream.close()


@final
class Watch(BaseWatch, Iterator[Event]):
    """The events of `Session.watch`. One thread iterates, and any thread may close the watch.

    After an `Undecodable`, the iteration can go on with the next event. Any other `Error` closes
    the watch. It is `Unsatisfied` if the nodes have lacked the write of a delivered event for 10 s.
    """

    def close(self) -> None:
        """Ends the iteration, also for a thread that is waiting for an event."""
        self._close()

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self._close()

    def __next__(self) -> Event:
        try:
            return complete(self._advance())
        except Closed:
            self._close()
            raise StopIteration from None
        except Undecodable:
            raise
        except Error:
            self._close()
            raise
