"""Decides how long an attempt waits for a node, from the bytes that the connection has moved.

A fixed limit would either abandon a large value on a slow link, or wait long for a frozen node.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

# Sent bytes may still be in a buffer on the way. They are assumed to leave it at 1 Mbit/s.
DRAIN_BYTES_PER_S = 125_000
# A slower response is abandoned if another node is left to try.
RESPONSE_BYTES_PER_S = 8_000


class Missing(enum.Enum):
    """The wish of a request for the case that its node lacks a dependency."""

    WAIT = enum.auto()  # Wait for it.
    REFUSE = enum.auto()  # Wait only for a write that is on its way, since the call can skip others.
    WAIVE = enum.auto()  # Skip it if its writer is down.


class Limits(NamedTuple):
    """The time limits of one attempt."""

    step: float  # Connecting may take this many seconds, and so may a silence in the exchange that follows.
    deadline: float  # The end of the whole call, by `time.monotonic`.
    has_alternative: bool  # The call has yet to try another node, and must leave time for it.
    missing: Missing = Missing.WAIT


class Patience:
    """The timer of one request and its response."""

    def __init__(self, limits: Limits, now: float) -> None:
        self._limits = limits
        self._silent_since = now  # The node's silence is counted from this time, which may be in the future.

    def left(self, now: float) -> float:
        """Returns the seconds until the attempt is abandoned unless more bytes move, or raises `TimeoutError`."""
        left = min(self._silent_since + self._limits.step, self._limits.deadline) - now
        if left <= 0:
            raise TimeoutError("timed out")
        return left

    def sent(self, size: int, now: float) -> None:
        self._silent_since = max(self._silent_since, now) + size / DRAIN_BYTES_PER_S
        if self._limits.has_alternative:
            self._silent_since = min(self._silent_since, now + 2 * self._limits.step)

    def received(self, size: int, now: float) -> None:
        earned = self._silent_since + size / RESPONSE_BYTES_PER_S
        self._silent_since = min(now, earned) if self._limits.has_alternative else now


class Impatience(Patience):
    """Makes a channel raise `BlockingIOError` instead of waiting."""

    def __init__(self) -> None:
        super().__init__(Limits(0.0, 0.0, has_alternative=False), 0.0)

    def left(self, now: float) -> float:
        return 0.0
