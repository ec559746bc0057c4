"""Adds the metadata of a watch's events to its session, and keeps that metadata small.

Each event brings a token of its own, and only a node can merge tokens of an unknown shape. A session
that makes no calls would collect them without limit, so a background read merges them. The read
carries only the watch's tokens: the session's others may name a write that no node can serve.
"""

from __future__ import annotations

from .attempt import Needed
from .context import Context, parse
from .runtime import Task
from .watch_source import WatchSource

MERGE_AFTER_TOKENS = 128  # A smaller batch means more requests, and a larger one a larger session.


class WatchMetadata:
    def __init__(self, source: WatchSource, context: Context) -> None:
        self._source = source
        self._context = context
        self._fresh: set[str] = set()  # The tokens since the last merge began.
        self._merge: Task[frozenset[str]] | None = None  # Its result is the tokens that the last merge left.

    def add(self, token: str) -> None:
        self._context.add([token])
        if parse(token) is None:
            self._fresh.add(token)

    def merge_if_due(self) -> None:
        if len(self._fresh) < MERGE_AFTER_TOKENS or (self._merge and not self._merge.done()):
            return
        left = self._merge.result() if self._merge else frozenset()
        needed = Needed(left | self._fresh, self._context)
        self._fresh = set()
        self._merge = self._source.runtime.start("causet-watch-merge", self._source.merge(needed))
