"""Limits the calls that one session has in flight.

Each call has its own connection, so `asyncio.gather` of thousands would exhaust the sockets. Unlike
`asyncio.Semaphore`, a turnstile is not tied to one event loop.
"""

from __future__ import annotations

import asyncio
from collections import deque

IN_FLIGHT_MAX = 32


class Turnstile:
    """Admits calls in the order of their arrival. It needs no timer, because each call ends by its deadline."""

    def __init__(self) -> None:
        self._in_flight = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def __aenter__(self) -> None:
        if self._in_flight < IN_FLIGHT_MAX:
            self._in_flight += 1
            return
        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        try:
            await turn
        except asyncio.CancelledError:
            if not turn.cancelled():
                self._leave()
            raise

    async def __aexit__(self, *_: object) -> None:
        self._leave()

    def _leave(self) -> None:
        """Passes the place on to the next call, if one waits."""
        while self._waiting:
            if not (turn := self._waiting.popleft()).cancelled():
                turn.set_result(None)
                return
        self._in_flight -= 1
