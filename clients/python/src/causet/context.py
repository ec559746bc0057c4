"""A session's causal context: the metadata tokens that describe what it has seen.

Tokens of the shape that nodes issue today are merged here, by the maximum of each entry, so the
context grows only with the number of writers. A token of any other shape is kept as it is, until a
request carries it to a node, whose response then covers it.
"""

from __future__ import annotations

import json
import math
import threading
from collections.abc import Iterable
from typing import Any, NamedTuple

from .report import NOTHING
from .values import compact


class Clocks(NamedTuple):
    """A token of the known shape."""

    stamp: int
    base: int
    entries: dict[tuple[str, str], int]  # By shard range and writer.

    def merged(self, other: Clocks) -> Clocks:
        entries = {**self.entries}
        for writer, timestamp in other.entries.items():
            entries[writer] = max(timestamp, entries.get(writer, 0))
        return Clocks(max(self.stamp, other.stamp), max(self.base, other.base), entries)

    def without(self, covered: Clocks) -> Clocks:
        entries = {writer: last for writer, last in self.entries.items() if last > covered.entries.get(writer, 0)}
        return self._replace(entries=entries)

    def token(self) -> str:
        clocks: dict[str, dict[str, int]] = {}
        for (shard_range, writer), timestamp in sorted(self.entries.items()):
            clocks.setdefault(shard_range, {})[writer] = timestamp
        base = {"base": self.base} if self.base else {}
        return compact({"stamp": self.stamp, **base, "clocks": clocks})


def parse(token: str) -> Clocks | None:
    """Returns None unless the token has the known shape."""
    return clocks_of(json.loads(token))


def clocks_of(members: Any) -> Clocks | None:
    if not isinstance(members, dict) or not members.keys() <= {"stamp", "base", "read", "clocks"}:
        return None
    ranges = members.get("clocks")
    if not isinstance(ranges, dict) or not all(isinstance(writers, dict) and writers for writers in ranges.values()):
        return None
    entries = {(name, writer): last for name, writers in ranges.items() for writer, last in writers.items()}
    clocks = Clocks(members.get("stamp", -1), members.get("base", 0), entries)
    numbers = [clocks.stamp, clocks.base, *entries.values()]
    return clocks if all(type(number) is int and number >= 0 for number in numbers) else None


def newest_timestamp(missing: Any) -> float:
    """Returns the largest timestamp in the `missing` of a response, or infinity if it has an unknown shape."""
    clocks = clocks_of({"stamp": 0, "clocks": missing})
    return max(clocks.entries.values()) if clocks and clocks.entries else math.inf


class State(NamedTuple):
    """The dependencies of a context at one moment."""

    known: Clocks | None
    opaque: frozenset[str]
    waived_until: int

    @property
    def entries(self) -> dict[tuple[str, str], int]:
        return self.known.entries if self.known else {}

    def names_more_than(self, earlier: State) -> bool:
        """True if this state has a write that `earlier` lacks, and that not all replicas may have."""
        before = earlier.entries
        return not self.opaque <= earlier.opaque or any(last > before.get(it, 0) for it, last in self.entries.items())


class Context:
    """Any number of threads may use a context at once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: tuple[str, Clocks] | None = None
        self._opaque: set[str] = set()
        # Usually a response replaces the only token. It then stays here, and is parsed only if another joins it.
        self._only: str | None = None
        self.report = NOTHING
        self.has_written = False
        self.has_waived = False  # Some call was served without a write that the session depends on.
        self.waived_until = 0  # The session has stopped waiting for missing writes up to this timestamp.

    @property
    def tokens(self) -> frozenset[str]:
        with self._lock:
            if self._only is not None:
                return frozenset([self._only])
            return frozenset([*self._opaque, self._known[0]] if self._known else self._opaque)

    @property
    def state(self) -> State:
        with self._lock:
            self._parse_only()
            return State(self._known[1] if self._known else None, frozenset(self._opaque), self.waived_until)

    @property
    def is_stable(self) -> bool:
        """True if a response has just shown that all replicas have what the session has seen."""
        return (only := self._only) is not None and only.endswith(',"clocks":{}}')

    def add(self, tokens: Iterable[str]) -> None:
        with self._lock:
            for token in tokens:
                if self._only is None and not self._known and not self._opaque:
                    self._only = token
                else:
                    self._parse_only()
                    self._add(token)

    def learn(self, token: str, covered: list[str], members: dict[str, Any]) -> None:
        """Records a response, which covers the tokens that its request is proven to have carried."""
        with self._lock:
            if self._only not in covered:
                self._parse_only()
                for old in covered:
                    self._remove(old)
            if self._known or self._opaque:
                self._add(token)
            else:
                self._only = token
            self.report = self.report.after(members)
            if "missing" in members:
                clocks = parse(token)
                self.has_waived, self.waived_until = True, max(self.waived_until, clocks.stamp if clocks else 0)

    def _parse_only(self) -> None:
        if self._only is not None:
            self._add(self._only)
            self._only = None

    def _remove(self, token: str) -> None:
        self._opaque.discard(token)
        if self._known and self._known[0] == token:
            self._known = None
        elif self._known and (covered := parse(token)):
            # The response may have dropped these entries, because they are stable or lost.
            rest = self._known[1].without(covered)
            self._known = rest.token(), rest

    def _add(self, token: str) -> None:
        clocks = parse(token)
        if clocks is None:
            self._opaque.add(token)
            return
        merged = self._known[1].merged(clocks) if self._known else clocks
        self._known = (token if merged == clocks else merged.token()), merged
