"""The results of a batch write."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any

from .errors import Error, Happened


@dataclass(frozen=True)
class WriteResult:
    """The result of one write of `Session.write_many`."""

    key: str
    status: int  # That of a single request. A delete with 404 has not failed.
    version: str | None = field(repr=False)  # The key's version afterwards, also after a failed condition.
    error: str | None  # The reason, if the write has failed.
    happened: Happened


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


def results_of(members: dict[str, Any]) -> list[WriteResult]:
    """Returns the results in a response, or raises `Incomplete`."""
    results = []
    for it in members["results"]:
        happened = Happened.YES if it["status"] < 300 else Happened.MAYBE if "detail" in it else Happened.NO
        version = version_of(it) if "version" in it else None
        results.append(WriteResult(it["key"], it["status"], version, it.get("error"), happened))
    if not members["complete"]:
        raise Incomplete(results)
    return results
