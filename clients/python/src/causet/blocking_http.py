"""HTTP/1.1 for the blocking client. `http.client` reads the responses that are not plain."""

from __future__ import annotations

import contextlib
import http.client
import io
from collections.abc import Iterator
from typing import Any, cast

from .patience import Impatience, Patience
from .plain_http import send_request, split_plain
from .runtime import RECEIVE_BYTES, Channel, Head, complete


class ChannelFile(io.RawIOBase):
    """The channel as `http.client` wants a socket, with the bytes that were already received."""

    def __init__(self, channel: Channel, received: bytes, patience: Patience) -> None:
        self._channel = channel
        self._unread = memoryview(received)
        self.patience = patience

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self, RECEIVE_BYTES)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int | None:
        try:
            data = self._unread or memoryview(complete(self._channel.receive(self.patience)))
        except BlockingIOError:
            return None
        size = min(len(data), len(buffer))
        buffer[:size], self._unread = data[:size], data[size:]
        return size


@contextlib.contextmanager
def as_os_error() -> Iterator[None]:
    try:
        yield
    except http.client.HTTPException as error:
        raise ConnectionError(str(error) or repr(error)) from error


class BlockingConnection:
    _file: ChannelFile
    _response: http.client.HTTPResponse

    def __init__(self, channel: Channel) -> None:
        self.socket = channel.socket
        self.is_reusable = True
        self._channel = channel
        self._plain_body: bytes | None = None

    async def request(self, method: str, target: str, headers: dict[str, str], body: bytes, patience: Patience) -> Head:
        self.is_reusable &= await send_request(self._channel, method, target, headers, body, patience)
        data = await self._channel.receive(patience)
        if plain := split_plain(data):
            self._plain_body = plain[1]
            return plain[0]
        self._plain_body = None
        return self._begin_response(data, patience)

    def _begin_response(self, data: bytes, patience: Patience) -> Head:
        self._file = ChannelFile(self._channel, data, patience)
        response = self._response = http.client.HTTPResponse(cast(Any, self._file))
        with as_os_error():
            response.begin()
        self.is_reusable &= not response.will_close
        headers = {name.lower(): value.strip().lower() for name, value in response.getheaders()}
        return Head(response.status, response.reason, headers)

    async def read_body(self, patience: Patience) -> bytes:
        if self._plain_body is not None:
            return await self.read_part(patience)
        self._file.patience = patience
        with as_os_error(), self._response:
            return self._response.read()

    async def read_part(self, patience: Patience) -> bytes:
        if (body := self._plain_body) is not None:
            self._plain_body = b""
            return body
        self._file.patience = patience
        with as_os_error():
            return self._response.read1(RECEIVE_BYTES)

    async def read_arrived(self, patience: Patience) -> bytes:
        if self._plain_body is not None or self._response.isclosed():
            return b""
        self._file.patience = Impatience()
        # The line break that ends the last chunk may still be unread.
        return await self.read_part(patience) if len(self._response.fp.peek(1)) > len(b"\r\n") else b""
