"""The results of a batch write."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any

from .errors import REJECTIONS, Error, Happened, PatchRejected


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


def results_of(members: dict[str, Any]) -> list[WriteResult]:
    """Returns the results in a response, or raises `Incomplete`."""
    results = [*map(result_of, members["results"])]
    if not members["complete"]:
        raise Incomplete(results)
    return results
