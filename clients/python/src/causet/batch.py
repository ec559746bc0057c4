"""The results of a batch write, and which of its writes are sent again.

A node never repeats a write whose owner has fallen silent, because only the client knows whether
that is safe. In the next request, the node avoids that owner.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from .errors import REJECTIONS, Error, Happened, PatchRejected
from .node import LEVEL_BLOCKED, OWNERS_OUTDATED
from .patch import is_repeatable

PAUSE_S = 0.05  # Before the first repetition; doubled each time.
PAUSE_MAX_S = 1.0
MARGIN_S = 0.5  # No request starts this close to the deadline. It would only leave more writes in doubt.


@dataclass(frozen=True)
class WriteResult:
    """The result of one write of `Session.write_many`."""

    key: str
    status: int  # That of a single request. A write with 404 found no key, and has not failed.
    version: str | None = field(repr=False)  # The key's version afterwards, also after a failed condition.
    error: str | None  # The reason, if the write has failed.
    happened: Happened
    value: int | None = None  # The counter after an increment, if the token may read it.
    detail: str | None = None  # The node's explanation of `error`, if it gave one.
    ttl: float | None = None  # This is `Written.ttl` of a patch or a touch.

    @property
    def rejection(self) -> type[PatchRejected] | None:
        """The class of the error if the key cannot take this patch. Its status 409 is not a failed condition."""
        return REJECTIONS.get(self.error or "")


class Incomplete(Error):
    """Some writes of a batch have failed. Others may have been applied."""

    def __init__(self, results: list[WriteResult]) -> None:
        super().__init__(results)
        self.results = results  # One for each write that was attempted, in order.
        self.happened = Happened.MAYBE if any(result.happened for result in results) else Happened.NO

    def __str__(self) -> str:
        failed = next(result for result in self.results if result.error)
        return f"the batch is incomplete: {failed.key!r} got {failed.status} {failed.error}"


def version_of(result: dict[str, Any]) -> str:
    return json.dumps(result["version"], separators=(",", ":"))


def status_of(status: int, members: dict[str, Any]) -> int:
    """Gives a forced delete of an absent key the status of a plain one."""
    return 404 if members.get("result") == "absent" else status


def result_of(members: dict[str, Any]) -> WriteResult:
    status, detail = status_of(members["status"], members), members.get("detail")
    happened = Happened.YES if status < 300 else Happened.MAYBE if status == 503 and detail else Happened.NO
    version = version_of(members) if "version" in members else None
    value = members.get("value") if status < 300 else None
    return WriteResult(members["key"], status, version, members.get("error"), happened, value, detail, members.get("ttl"))


def is_passing(result: WriteResult | None) -> bool:
    """True for a failure that may pass by itself."""
    return result is not None and result.status == 503 and result.error not in (LEVEL_BLOCKED, OWNERS_OUTDATED)


def has_succeeded(result: WriteResult | None) -> bool:
    return result is not None and result.error is None


class BatchProgress:
    """The latest result of each write of one batch. It does no I/O."""

    def __init__(self, writes: Sequence[dict[str, Any]], is_ordered: bool) -> None:
        self._writes = writes
        self._is_ordered = is_ordered
        self._results: list[WriteResult | None] = [None] * len(writes)  # None: not attempted.
        self._pause_s: float | None = PAUSE_S  # None once a whole request has failed.

    def record(self, indexes: Sequence[int], members: dict[str, Any]) -> None:
        """Records the response to the writes with these indexes."""
        for index, result in zip(indexes, map(result_of, members["results"])):
            stays_in_doubt = result.error and self._is_in_doubt(index)
            self._results[index] = replace(result, happened=Happened.MAYBE) if stays_in_doubt else result

    def abandon(self, indexes: Sequence[int], error: Error) -> None:
        """Records that no node has served a repetition, which ends the batch."""
        self._pause_s = None
        for index in indexes if error.happened else ():
            self._results[index] = WriteResult(self._writes[index]["key"], 503, None, str(error), Happened.MAYBE)

    def next_round(self, left_s: float) -> tuple[Sequence[int], float] | None:
        """Returns the indexes of the writes to send again, and the pause before that."""
        pause_s, results = self._pause_s, self._results
        pending: Sequence[int] = [index for index, result in enumerate(results) if is_passing(result)]
        if not pending or pause_s is None or pause_s + MARGIN_S >= left_s:
            return None
        self._pause_s = min(2 * pause_s, PAUSE_MAX_S)
        if self._is_ordered:
            if not all(map(has_succeeded, results[: pending[0]])):
                return None
            pending = range(pending[0], len(results))
        is_safe = all(is_repeatable(self._writes[index]) or not self._is_in_doubt(index) for index in pending)
        return (pending, pause_s) if is_safe else None

    def finish(self) -> list[WriteResult]:
        """Returns the results, or raises `Incomplete`."""
        results = [result for result in self._results if result]
        if not all(map(has_succeeded, self._results)):
            raise Incomplete(results)
        return results

    def _is_in_doubt(self, index: int) -> bool:
        return (result := self._results[index]) is not None and result.happened == Happened.MAYBE
