"""HTTP/1.1 for the asyncio client. h11 reads the responses that are not plain.

h11 does no I/O, so timeouts, TLS and the reuse of connections are those of the blocking client. It
also never repeats a request by itself, which would be wrong for a conditional write.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

import h11

from ..patience import Impatience, Patience
from ..plain_http import send_request, split_plain
from ..runtime import Channel, Head

HEAD_MAX_BYTES = 256 * 1024


class H11Connection:
    _http: h11.Connection  # The parser of the latest response that was not plain.

    def __init__(self, channel: Channel) -> None:
        self.socket = channel.socket
        self._channel = channel
        self._is_intact = True
        self._plain_body: bytes | None = None

    @property
    def is_reusable(self) -> bool:
        is_plain = self._plain_body is not None
        return self._is_intact and (is_plain or self._http.our_state is self._http.their_state is h11.DONE)

    async def request(self, method: str, target: str, headers: dict[str, str], body: bytes, patience: Patience) -> Head:
        self._is_intact &= await send_request(self._channel, method, target, headers, body, patience)
        data = await self._channel.receive(patience)
        if plain := split_plain(data):
            self._plain_body = plain[1]
            return plain[0]
        if not data:
            raise ConnectionError("the connection was closed without a response")
        self._plain_body, self._http = None, h11.Connection(h11.CLIENT, HEAD_MAX_BYTES)
        # h11 expects a response only after a request, of which the method matters.
        self._http.send(h11.Request(method=method, target="/", headers=[("Host", "node")]))
        self._http.send(h11.EndOfMessage())
        self._http.receive_data(data)
        while not isinstance(response := await self._next_event(patience), h11.Response):
            pass  # An informational response comes first.
        fields = {name.decode(): value.decode("latin-1").lower() for name, value in response.headers}
        return Head(response.status_code, response.reason.decode("latin-1"), fields)

    async def read_body(self, patience: Patience) -> bytes:
        if self._plain_body is not None:
            return await self._read_data(patience)
        body = bytearray()
        while part := await self._read_data(patience):
            body += part
        self._is_intact &= not self._http.trailing_data[0]
        return bytes(body)

    async def read_part(self, patience: Patience) -> bytes:
        await asyncio.sleep(0)  # A stream that always has data must not keep the event loop to itself.
        return await self._read_data(patience)

    async def read_arrived(self, patience: Patience) -> bytes:
        with contextlib.suppress(BlockingIOError):
            return await self._read_data(Impatience())
        return b""

    async def _read_data(self, patience: Patience) -> bytes:
        if (body := self._plain_body) is not None:
            self._plain_body = b""
            return body
        if self._http.their_state is not h11.SEND_BODY:
            return b""
        event = await self._next_event(patience)
        return bytes(event.data) if isinstance(event, h11.Data) else b""

    async def _next_event(self, patience: Patience) -> Any:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                data = await self._channel.receive(patience)
                if not data and self._http.their_state is h11.SEND_RESPONSE:
                    raise ConnectionError("the connection was closed without a response")
                self._http.receive_data(data)
        except h11.RemoteProtocolError as error:
            raise ConnectionError(str(error)) from error
        return event
