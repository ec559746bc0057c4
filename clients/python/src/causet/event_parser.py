"""Splits a stream of server-sent events into messages, by the rules of the HTML standard.

The parser splits bytes, so U+2028 and the other line breaks of Unicode are data. It returns a
message only after the empty line that ends it, so a message that the connection cut off is dropped.
"""

from __future__ import annotations

import codecs
from typing import NamedTuple


class Message(NamedTuple):
    """One server-sent event, before its data is decoded."""

    name: str
    id: str  # The latest `id` field of the stream. Empty: there has been none.
    data: bytes


class EventParser:
    """The parser of one connection."""

    def __init__(self) -> None:
        self._partial_line = bytearray()
        self._is_first_line = True
        self._follows_cr = False
        self._name = ""
        self._id = ""
        self._data: list[bytes] = []

    def feed(self, chunk: bytes) -> list[Message]:
        """Returns the messages that `chunk` completes. The chunk must not be empty."""
        start = 1 if self._follows_cr and chunk.startswith(b"\n") else 0
        self._follows_cr = chunk.endswith(b"\r")
        messages = []
        for piece in chunk[start:].splitlines(keepends=True):
            self._partial_line += piece
            if piece.endswith((b"\r", b"\n")) and (message := self._end_line()):
                messages.append(message)
        return messages

    def _end_line(self) -> Message | None:
        line = bytes(self._partial_line).rstrip(b"\r\n")
        self._partial_line.clear()
        if self._is_first_line:
            line = line.removeprefix(codecs.BOM_UTF8)
            self._is_first_line = False
        if not line:
            return self._end_message()
        field, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if field == b"data":
            self._data.append(value)
        elif field == b"event":
            self._name = value.decode(errors="replace")
        elif field == b"id" and b"\0" not in value:
            self._id = value.decode(errors="replace")
        return None

    def _end_message(self) -> Message | None:
        message = Message(self._name, self._id, b"\n".join(self._data)) if self._data else None
        self._name, self._data = "", []
        return message
