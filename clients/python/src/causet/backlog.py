"""Skips the states that a slow program need not see, among the events that have already arrived.

Only the last event of each key remains, at its own place, so every cursor still describes what was
delivered. A `synced` that followed a skipped event would claim a state that the program lacks, so
it moves to the end. Nothing moves across a `reset`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from .errors import Undecodable
from .events import Event

Decoded = tuple[Event, "Undecodable | None"]


def without_superseded(events: Iterable[Decoded]) -> list[Decoded]:
    runs: list[list[Decoded]] = [[]]
    for decoded in events:
        if decoded[0].kind == "reset":
            runs.append([])
        runs[-1].append(decoded)
    return [decoded for run in runs for decoded in thinned(run)]


def thinned(run: list[Decoded]) -> list[Decoded]:
    last = {event.key: at for at, (event, _) in enumerate(run)}
    kept: list[Decoded] = []
    owed_until = -1  # The place of the last event that stands for one that was skipped so far.
    postponed = None
    for at, (event, error) in enumerate(run):
        if event.key is not None and last[event.key] > at:
            owed_until = max(owed_until, last[event.key])
        elif event.kind == "synced" and owed_until > at:
            postponed = event
        else:
            postponed = None if event.kind == "synced" else postponed
            kept.append((event, error))
    if postponed:
        kept.append((dataclasses.replace(postponed, cursor=run[-1][0].cursor), None))
    return kept
