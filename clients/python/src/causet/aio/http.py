"""HTTP/1.1 for the asyncio client, by h11.

h11 does no I/O, so timeouts, TLS and the reuse of connections are those of the blocking client. It
also never repeats a request by itself, which would be wrong for a conditional write.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

import h11

from ..patience import Impatience, Patience
from ..runtime import Channel, Head

HEAD_MAX_BYTES = 256 * 1024


class H11Connection:
    def __init__(self, channel: Channel) -> None:
        self.socket = channel.socket
        self._channel = channel
        self._http = h11.Connection(h11.CLIENT, HEAD_MAX_BYTES)
        self._is_intact = True

    @property
    def is_reusable(self) -> bool:
        return self._is_intact and self._http.our_state is self._http.their_state is h11.DONE

    async def request(self, method: str, target: str, headers: dict[str, str], body: bytes, patience: Patience) -> Head:
        if self._http.our_state is h11.DONE:
            self._http.start_next_cycle()
        events = [
            h11.Request(method=method, target=target, headers=[*headers.items()]),
            h11.Data(body),
            h11.EndOfMessage(),
        ]
        try:
            await self._channel.send(b"".join(self._http.send(event) or b"" for event in events), patience)
        except ConnectionError:
            self._is_intact = False
        while not isinstance(response := await self._next_event(patience), h11.Response):
            pass  # An informational response comes first.
        fields = {name.decode(): value.decode("latin-1").lower() for name, value in response.headers}
        return Head(response.status_code, response.reason.decode("latin-1"), fields)

    async def read_body(self, patience: Patience) -> bytes:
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
