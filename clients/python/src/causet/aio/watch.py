"""Watches and mirrors for asyncio. Their logic is that of the blocking client."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from typing import Any, Generic, TypeVar, final

from ..errors import Error, Undecodable
from ..events import Event
from ..mirror import BaseMirror
from ..runtime import Task
from ..watch import BaseWatch
from ..watch_source import Closed


@final
class Watch(BaseWatch, AsyncIterator[Event]):
    """The events of `Session.watch`, as `causet.Watch` describes them. One task iterates.

    Cancelling the wait for an event, as a timeout does, loses no event and keeps the connection.
    """

    _filling: Task[None] | None = None

    async def close(self) -> None:
        """Ends the iteration, also for a task that is waiting for an event."""
        self._close()
        if self._filling:
            await self._source.runtime.wait([self._filling])

    async def __aenter__(self) -> Watch:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __anext__(self) -> Event:
        try:
            while not self._has_event:
                await self._fill_in_background()
            return self._take()
        except Closed:
            self._close()
            raise StopAsyncIteration from None
        except Undecodable:
            raise
        except Error:
            self._close()
            raise

    async def _fill_in_background(self) -> None:
        filling = self._filling = self._filling or self._source.runtime.start("causet-watch", self._fill())
        await self._source.runtime.wait([filling])
        self._filling = None
        filling.result()


@final
class Mirror(BaseMirror):
    """The map of `Session.mirror`, as `causet.Mirror` describes it. A task keeps it current."""

    async def wait_for(self, predicate: Callable[[Mirror], object], timeout: float | None = None) -> bool:
        """Waits until `predicate(mirror)` is true. Returns false after `timeout` seconds, or once closed."""
        return await self._wait_for(predicate, timeout)

    async def close(self) -> None:
        """Stops following changes."""
        self._stop()
        await self._runtime.wait([self._follower])

    async def __aenter__(self) -> Mirror:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


T = TypeVar("T", Watch, Mirror)


class Opening(Awaitable[T], Generic[T]):
    """A watch or a mirror that `await` opens, or that `async with` opens and closes."""

    _opened: T

    def __init__(self, open_it: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._open: Callable[[], Coroutine[Any, Any, T]] = open_it

    def __await__(self) -> Generator[Any, None, T]:
        return self._open().__await__()

    async def __aenter__(self) -> T:
        self._opened = await self._open()
        return self._opened

    async def __aexit__(self, *_: object) -> None:
        await self._opened.close()
