"""Reads the server-sent events of one open response.

One thread or task reads. Any thread, signal handler or finalizer may close the stream, so `close`
never waits for a lock: it interrupts a read in progress, and the reader then frees the socket.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import threading
import time

from .event_parser import EventParser, Message
from .patience import Limits, Patience
from .runtime import Connection, Head

BATCH_MAX_BYTES = 4 << 20  # One read takes no more of the bytes that have arrived.
# A node sends something every second, so a node that is silent for this long counts as frozen.
SILENCE_S = 3.0


class StreamEnded(Exception):
    """A stream has no more messages, and is closed."""

    def __init__(self, is_clean: bool) -> None:
        super().__init__(is_clean)
        self.is_clean = is_clean  # False if the connection broke or the node fell silent.


def is_event_stream(head: Head) -> bool:
    media_type = head.headers.get("content-type", "").partition(";")[0]
    return head.status == 200 and media_type.strip() == "text/event-stream"


class EventStream:
    def __init__(self, connection: Connection, opening_s: float) -> None:
        """Takes over the connection. A distant node may be silent for longer, by `opening_s`."""
        self._connection = connection
        self._socket = connection.socket
        self._limits = Limits(SILENCE_S + opening_s, math.inf, has_alternative=False)
        self._parser = EventParser()
        self._reading = threading.Lock()
        self._is_closed = False
        self._end: StreamEnded | None = None  # An end that followed the messages of the last read.
        self._process = os.getpid()

    async def read(self) -> list[Message]:
        """Waits for more bytes and returns all messages that have arrived, or raises `StreamEnded`."""
        try:
            with self._reading:
                return self._parser.feed(await self._read_batch())
        except BaseException:
            # After a KeyboardInterrupt too, the position in the response is unknown.
            self._is_closed = True
            raise
        finally:
            if self._is_closed:
                self.close()

    def close(self) -> None:
        self._is_closed = True
        if self._reading.acquire(blocking=False):
            try:
                self._socket.close()
            finally:
                self._reading.release()
        elif self._process == os.getpid():  # A forked child must not end its parent's stream.
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)

    async def _read_batch(self) -> bytes:
        if self._end:
            raise self._end
        # The time that the program spent between two reads is not the node's silence.
        patience = Patience(self._limits, time.monotonic())
        batch = bytearray()
        try:
            part = b"" if self._is_closed else await self._connection.read_part(patience)
            while part:
                batch += part
                part = await self._connection.read_arrived(patience) if len(batch) < BATCH_MAX_BYTES else b""
        except OSError as error:
            if not batch:
                raise StreamEnded(is_clean=False) from error
            self._end = StreamEnded(is_clean=False)
        if not batch:
            raise StreamEnded(is_clean=True)
        return bytes(batch)
