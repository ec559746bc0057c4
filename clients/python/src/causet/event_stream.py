"""Reads the server-sent events of one open response.

One thread reads. Any thread, signal handler or finalizer may close the stream, so `close` never
waits for a lock: if a read is in progress, `close` interrupts it and the reader frees the socket.
"""

from __future__ import annotations

import contextlib
import http.client
import math
import os
import socket
import threading
import time

from .event_parser import EventParser, Message
from .patience import Impatience, Limits, Patience, PatientSocket

READ_BYTES = 64 * 1024
BATCH_MAX_BYTES = 4 << 20  # One read takes no more of the bytes that have arrived.
# A node sends something every second, so a node that is silent for this long counts as frozen.
SILENCE_S = 3.0


class StreamEnded(Exception):
    """A stream has no more messages, and is closed."""

    def __init__(self, is_clean: bool) -> None:
        super().__init__(is_clean)
        self.is_clean = is_clean  # False if the connection broke or the node fell silent.


def is_event_stream(response: http.client.HTTPResponse) -> bool:
    return response.status == 200 and response.headers.get_content_type() == "text/event-stream"


class EventStream:
    def __init__(self, sock: PatientSocket, response: http.client.HTTPResponse, opening_s: float) -> None:
        """Takes over the socket. A distant node may be silent for longer, by `opening_s`."""
        self._socket = sock
        self._response = response
        self._limits = Limits(SILENCE_S + opening_s, math.inf, has_alternative=False)
        self._parser = EventParser()
        self._reading = threading.Lock()
        self._is_closed = False
        self._end: StreamEnded | None = None  # An end that followed the messages of the last read.
        self._process = os.getpid()

    def read(self) -> list[Message]:
        """Waits for more bytes and returns all messages that have arrived, or raises `StreamEnded`."""
        try:
            with self._reading:
                return self._parser.feed(self._read_batch())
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
                self._response.close()
                self._socket.close()
            finally:
                self._reading.release()
        elif self._process == os.getpid():  # A forked child must not end its parent's stream.
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)

    def _read_batch(self) -> bytes:
        if self._end:
            raise self._end
        batch = bytearray(self._read_chunk())
        try:
            while len(batch) < BATCH_MAX_BYTES and self._has_input():
                batch += self._read_chunk()
        except StreamEnded as end:
            self._end = end
        return bytes(batch)

    def _has_input(self) -> bool:
        """True if more has arrived than the line break that ends the last chunk."""
        self._socket.patience = Impatience(self._limits, 0.0)
        try:
            return not self._response.isclosed() and len(self._response.fp.peek(1)) > len(b"\r\n")
        except OSError as error:
            raise StreamEnded(is_clean=False) from error

    def _read_chunk(self) -> bytes:
        # The time that the program spent between two reads is not the node's silence.
        self._socket.patience = Patience(self._limits, time.monotonic())
        try:
            chunk = b"" if self._is_closed else self._response.read1(READ_BYTES)
        except (OSError, http.client.HTTPException) as error:
            raise StreamEnded(is_clean=False) from error
        if not chunk:
            raise StreamEnded(is_clean=True)
        return chunk
