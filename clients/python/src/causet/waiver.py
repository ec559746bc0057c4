"""Decides when a call that prefers availability skips a missing write. It does no I/O.

The call first tries every node, and waits for `wait_s`. A session pays that wait once: after a
waiver, it does not wait again for any write that it had seen by then. The time for which the writer
has been down counts towards the wait.
"""

from __future__ import annotations

import math

from .context import Context
from .failures import Failures
from .patience import Missing

NODE_WAIT_S = 1.0  # A node holds a request with `Missing.WAIT` for this long.


class Waiver:
    """The state of one call."""

    def __init__(self, context: Context, wait_s: float, now: float) -> None:
        self._context = context
        self._wait_s = wait_s
        self._wait_ends = now + wait_s
        self._has_asked = False

    def wish(self, failures: Failures, silent: set[str], now: float) -> Missing:
        """Returns the wish of the next attempt. `silent` has the nodes that have lately not responded."""
        if left := self._wait_left(failures, now):
            # Only a refusal tells whether the session has waited for the write before.
            return Missing.WAIT if failures.is_unsatisfied and left >= NODE_WAIT_S else Missing.REFUSE
        if not failures.has_tried_all_but(silent):
            return Missing.REFUSE
        self._has_asked = True
        return Missing.WAIVE

    def due_in(self, failures: Failures, now: float) -> float:
        """Returns the seconds until the first request for a waiver, which no pause may delay."""
        return self._wait_left(failures, now) if failures.is_unsatisfied and not self._has_asked else math.inf

    def _wait_left(self, failures: Failures, now: float) -> float:
        newest = failures.newest_missing
        is_known = newest is not None and newest <= self._context.waived_until
        return 0.0 if is_known else max(0.0, min(self._wait_ends - now, self._wait_s - failures.downtime_s))
