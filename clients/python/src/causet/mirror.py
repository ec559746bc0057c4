"""A local map that a watch keeps current.

The watch adds an event's metadata to the session before the mirror applies the event. A write that
a program makes after reading the mirror therefore depends on the values that it read.

The background task refers to the `MirrorState` but not to the mirror, so that a mirror which the
program has dropped is collected, and stops. `BaseMirror` has the logic, which `causet.aio` shares.
"""

from __future__ import annotations

import copy
import math
import os
import threading
import time
import weakref
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from typing import Any, final

from .errors import Denied, Error, Undecodable, Unsatisfied
from .events import Event
from .runtime import Task, complete
from .watch import BaseWatch
from .watch_source import Closed

CURRENT_FOR_S = 3.0  # `synced` comes about once a second. Without one for this long, the copy may be stale.
RECHECK_S = 0.25  # `is_current` can turn false without an event, so `wait_for` also checks at this interval.


class MirrorState:
    """The contents of a mirror. Every access holds `lock`."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.waiters: set[Task[None]] = set()  # The signals that the next change sets.
        self.contents: dict[str, Any] = {}  # A value that cannot be decoded is stored as its `Undecodable`.
        self.is_loaded = False
        self.current_until = -math.inf  # By `time.monotonic`.
        self.has_stopped = False
        self.error: Exception | None = None  # The cause of a stop, or of a denial that lasts.
        self._replacement: dict[str, Any] | None = None  # The new contents between a `reset` and its `synced`.

    async def load(self, watch: BaseWatch) -> None:
        while not self.is_loaded:
            self._apply(await next_event(watch))

    async def follow(self, watch: BaseWatch) -> None:
        error = None
        try:
            while True:
                await self._follow_one(watch)
        except Closed:
            pass
        except Exception as cause:  # noqa: BLE001 - The readers of the mirror raise it.
            error = cause
        finally:
            watch._close()
            with self.lock:
                self.has_stopped, self.error = True, error
                self._notify()

    async def _follow_one(self, watch: BaseWatch) -> None:
        try:
            self._apply(await next_event(watch))
        except Unsatisfied:
            watch._start_again()
        except Denied as denial:
            with self.lock:
                self.error = denial
                self._notify()

    def _notify(self) -> None:
        while self.waiters:
            self.waiters.pop().cancel()

    def _apply(self, event: Event) -> None:
        with self.lock:
            self.error = None
            target = self.contents if self._replacement is None else self._replacement
            if event.kind == "reset":
                self._replacement, self.current_until = {}, -math.inf
            elif event.kind == "synced":
                self.contents, self._replacement, self.is_loaded = target, None, True
                self.current_until = -math.inf if event.unreachable else time.monotonic() + CURRENT_FOR_S
            elif event.kind == "put" and event.key is not None:
                target[event.key] = event.value
            elif event.key is not None:
                target.pop(event.key, None)
            self._notify()


async def next_event(watch: BaseWatch) -> Event:
    try:
        return await watch._advance()
    except Undecodable as error:
        return Event("put", error.key, error.with_traceback(None))


def decoded(value: Any) -> Any:
    if isinstance(value, Undecodable):
        raise copy.copy(value)
    return value


class BaseMirror(Mapping[str, Any]):
    _follower: Task[None]

    def __init__(self, watch: BaseWatch) -> None:
        self._state = MirrorState()
        self._process = os.getpid()
        self._runtime = watch._source.runtime
        self._stop = weakref.finalize(self, watch._close)

    async def _start(self, watch: BaseWatch) -> None:
        try:
            await watch._open()
            await self._state.load(watch)
            self._follower = self._runtime.start("causet-mirror", self._state.follow(watch))
        except BaseException:
            self._stop()
            raise

    @property
    def is_current(self) -> bool:
        """True if the node has reported in the last 3 s that it has sent everything and reaches every owner."""
        if self._process != os.getpid():
            return False
        with self._state.lock:
            return self._is_running and not self._state.error and time.monotonic() < self._state.current_until

    async def _wait_for(self, predicate: Callable[[Any], object], timeout: float | None) -> bool:
        ends = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            with self._lock():
                self._raise_error()
                if predicate(self):
                    return True
                left = ends - time.monotonic()
                if left <= 0 or not self._is_running:
                    return False
                changed = self._runtime.signal()
                self._state.waiters.add(changed)
            await self._runtime.wait([changed], min(left, RECHECK_S))
            with self._lock():
                self._state.waiters.discard(changed)

    def __getitem__(self, key: str) -> Any:
        with self._lock():
            return decoded(self._contents()[key])

    def __contains__(self, key: object) -> bool:
        with self._lock():
            return key in self._contents()

    def __len__(self) -> int:
        with self._lock():
            return len(self._contents())

    def __iter__(self) -> Iterator[str]:
        with self._lock():
            return iter(list(self._contents()))

    def items(self) -> ItemsView[str, Any]:
        return self._snapshot().items()

    def values(self) -> ValuesView[Any]:
        return self._snapshot().values()

    @property
    def _is_running(self) -> bool:
        return self._stop.alive and not self._state.has_stopped

    def _snapshot(self) -> dict[str, Any]:
        with self._lock():
            return {key: decoded(value) for key, value in self._contents().items()}

    def _lock(self) -> threading.RLock:
        # A forked child has no thread that updates the contents, or that would release the lock.
        if self._process != os.getpid():
            raise Error("a mirror does not survive a fork; create it in the child process")
        return self._state.lock

    def _contents(self) -> dict[str, Any]:
        self._raise_error()
        return self._state.contents

    def _raise_error(self) -> None:
        if self._state.error:
            # Each `raise` would otherwise lengthen the traceback of the same exception.
            raise self._state.error.with_traceback(None)


@final
class Mirror(BaseMirror):
    """The map of `Session.mirror`. Any number of threads may read it; they must not modify its values.

    Iteration, `items` and `values` each use a snapshot. While the nodes deny access, and after an
    error has ended the watch, every read raises that error. After `close`, the last contents remain.
    """

    def wait_for(self, predicate: Callable[[Mirror], object], timeout: float | None = None) -> bool:
        """Waits until `predicate(mirror)` is true. Returns false after `timeout` seconds, or once closed.

        The contents do not change while the predicate runs, so it should be quick.
        """
        return complete(self._wait_for(predicate, timeout))

    def close(self) -> None:
        """Stops following changes."""
        self._stop()

    def __enter__(self) -> Mirror:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
