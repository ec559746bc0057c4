"""A clock for tests on real sockets, on which a node's response takes no time."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Awaitable, Iterator
from typing import TypeVar
from unittest import mock

T = TypeVar("T")

POLL_S = 0.01


class PausedClock:
    """Stands in for the module `time`. It advances only when the client or the test sleeps."""

    def __init__(self) -> None:
        self._now = 1.0

    def monotonic(self) -> float:
        return self._now

    def sleep(self, seconds: float) -> None:
        self._now += seconds


@contextlib.contextmanager
def paused_clock() -> Iterator[PausedClock]:
    """Gives all modules of the client a paused clock."""
    clock = PausedClock()
    with contextlib.ExitStack() as stack:
        for name, module in list(sys.modules.items()):
            if name.startswith("causet.") and hasattr(module, "time"):
                stack.enter_context(mock.patch.object(module, "time", clock))
        if "causet.aio.runtime" in sys.modules:
            stack.enter_context(in_asyncio(clock))
        yield clock


@contextlib.contextmanager
def in_asyncio(clock: PausedClock) -> Iterator[None]:
    """Replaces the waits of the asyncio client, which follow the clock of the event loop."""
    from causet.aio import runtime

    real_within = runtime.within

    async def sleep(_runtime: object, seconds: float) -> None:
        clock.sleep(seconds)

    async def within(seconds: float, step: Awaitable[T]) -> T:
        ends = clock.monotonic() + seconds
        task = asyncio.ensure_future(step)
        while not task.done() and clock.monotonic() < ends:
            await asyncio.wait([task], timeout=POLL_S)
        return await real_within(0, task)

    with mock.patch.object(runtime, "within", within), mock.patch.object(runtime.AsyncioRuntime, "sleep", sleep):
        yield
