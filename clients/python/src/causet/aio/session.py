"""The session for asyncio."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator
from typing import Any, Literal, overload

from ..attempt import Operation
from ..calls import Calls
from ..listing import Listing
from ..node import Answer
from .runtime import AsyncioRuntime
from .turnstile import Turnstile
from .watch import Mirror, Opening, Watch


class AsyncListing(Listing, AsyncIterator[Any]):
    async def __anext__(self) -> Any:
        if not await self._fill():
            raise StopAsyncIteration
        return self._take()


class Session(Calls):
    """A `causet.Session` whose calls are awaited. It takes the same arguments.

    Any number of tasks may use a session at once, and up to 32 of its calls run at a time. Cancelling
    a call resets its connection; a cancelled write may have been applied. A session needs no closing,
    and may be used in one event loop after another.
    """

    _runtime = AsyncioRuntime()

    @overload
    def list(
        self,
        prefix: str = "",
        *,
        values: Literal[False] = False,
        after: str = "",
        limit: int | None = None,
        reverse: bool = False,
    ) -> AsyncIterator[str]: ...

    @overload
    def list(
        self,
        prefix: str = "",
        *,
        values: Literal[True],
        after: str = "",
        limit: int | None = None,
        reverse: bool = False,
    ) -> AsyncIterator[tuple[str, Any]]: ...

    def list(
        self,
        prefix: str = "",
        *,
        values: bool = False,
        after: str = "",
        limit: int | None = None,
        reverse: bool = False,
    ) -> AsyncIterator[Any]:
        """Like `causet.Session.list`, for `async for`."""
        return AsyncListing(self._ask, {"prefix": prefix, "after": after, "values": values, "reverse": reverse}, limit)

    def watch(self, prefix: str = "", values: bool = True, cursor: str | None = None) -> Opening[Watch]:
        """Like `causet.Session.watch`, for `async with` or `await`."""

        async def open_watch() -> Watch:
            watch = Watch(self._watch_source(prefix, values), self._needed(), cursor)
            await watch._open()
            return watch

        return Opening(open_watch)

    def mirror(self, prefix: str = "") -> Opening[Mirror]:
        """Like `causet.Session.mirror`, for `async with` or `await`."""

        async def open_mirror() -> Mirror:
            watch = Watch(self._watch_source(prefix, True), self._needed(), None)
            mirror = Mirror(watch)
            await mirror._start(watch)
            return mirror

        return Opening(open_mirror)

    def another(self) -> Session:
        """A session that has seen nothing, over the same connections. Its calls do not wait for those of this one."""
        session = super().another()
        session._turnstile = Turnstile()
        return session

    async def close(self) -> None:
        """Closes the idle connections, which all sessions from `another` share. The session stays usable."""
        self._cluster.close_idle()

    async def __aenter__(self) -> Session:  # noqa: PYI034 - Python 3.9 has no `Self`.
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @functools.cached_property
    def _turnstile(self) -> Turnstile:
        return Turnstile()

    async def _send(self, operation: Operation, may_waive: bool, ends: float) -> Answer:
        async with self._turnstile:
            return await super()._send(operation, may_waive, ends)
