"""The writes of the cache that take several requests, or that a full store may refuse.

Invariant: after a write that was refused for its size or for lack of room, the key has no older value.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

from ..batch import Incomplete
from ..errors import KeyAbsent, KeyChanged, PatchRejected, Refused
from ..session import Session
from ..writes import Entry, Put
from .entries import Place, decode, has_value, is_counter
from .keys import BATCH_KEYS, as_ttl, erase

BATCH_MAX_BYTES = 1 << 20
NO_ROOM = (413, 507)
INITIAL_ID = "$initial"  # Concurrent increments with this ID count once, and not at all beside a PUT.


def is_declined(refusal: Refused) -> bool:
    """True if the refusal is an ordinary event in a cache. A store that is full for all keys is a fault."""
    return refusal.status == 413 or refusal.is_evictable


def put_labels(session: Session, place: Place, encoded: int | str, ttl: float | None) -> None:
    for label in place.labels(encoded, ttl):
        session.put(label.key, label.value, ttl=ttl)


def store(session: Session, place: Place, value: Any, ttl: float | None) -> bool:
    """Returns false if the value has no room."""
    encoded = place.encode(value)
    try:
        put_labels(session, place, encoded, ttl)
        session.put(place.key, encoded, ttl=ttl)
    except Refused as refusal:
        if refusal.status in NO_ROOM:
            erase(session, place.keys)
        if not is_declined(refusal):
            raise
        return False
    return True


def in_batches(puts: Iterable[Put]) -> Iterator[list[Put]]:
    batch: list[Put] = []
    size = 0
    for put in puts:
        length = len(str(put.value))
        if batch and (len(batch) == BATCH_KEYS or size + length > BATCH_MAX_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(put)
        size += length
    if batch:
        yield batch


def store_many(session: Session, values: Iterable[tuple[Place, Any]], ttl: float | None) -> set[str]:
    """Returns the keys that the store has refused."""
    entries = ((at, at.encode(value)) for at, value in values)
    puts = (put for at, encoded in entries for put in (*at.labels(encoded, ttl), Put(at.key, encoded, ttl)))
    refused: set[str] = set()
    try:
        for batch in in_batches(puts):
            try:
                session.write_many(batch, ordered=False)
            except Incomplete as incomplete:
                refused.update(result.key for result in incomplete.results if result.status in NO_ROOM)
                # An invalidation must not fail in silence while a shard is down.
                if any(result.error and result.status not in NO_ROOM for result in incomplete.results):
                    raise
            except Refused as refusal:
                if refusal.status not in NO_ROOM:
                    raise
                refused.update(put.key for put in batch)
    finally:
        erase(session, refused)
    return refused


@contextlib.contextmanager
def for_condition(session: Session) -> Iterator[Session]:
    """A conditional write never skips missing writes, so a stale session makes it without its past."""
    writer = session.another() if session.report.missing else session
    yield writer
    session.merge(writer)


def read(session: Session, place: Place) -> Entry | None:
    """The version of a batch read names no writes, so it suits a condition in a stale session too.

    Reading the label keeps it from being evicted before its counter.
    """
    return session.get_many(place.keys)[place.key]


def add(session: Session, place: Place, value: Any, ttl: float | None) -> bool:
    """Returns false if the key exists, or has no room.

    An integer is created by an increment, which erases no increments of another site.
    """
    if has_value(entry := read(session, place)):
        return False
    encoded = place.encode(value)
    try:
        put_labels(session, place, encoded, ttl)
        with for_condition(session) as writer:
            if entry is None and is_counter(value):
                writer.increment(place.key, value, id=INITIAL_ID, ttl=ttl, if_unchanged=None)
            else:
                writer.put(place.key, encoded, ttl=ttl, if_unchanged=entry)
    except KeyChanged:
        return False
    except Refused as refusal:
        if not is_declined(refusal):
            raise
        return False
    return True


def touch(session: Session, place: Place, ttl: float | None) -> bool:
    """Returns false if the key does not exist, or does no longer for lack of room."""
    try:
        exists = session.touch(place.key, ttl) is not None
        if exists and place.label:
            session.touch(place.label, ttl)
    except Refused as refusal:
        if refusal.status in NO_ROOM:
            erase(session, place.keys)
        if not is_declined(refusal):
            raise
        return False
    return exists


def increment(session: Session, place: Place, delta: Any) -> Any:
    """Returns the new value, or None if the key does not exist."""
    entry = read(session, place)
    if not entry or not has_value(entry):
        return None
    if is_counter(entry.value) and is_counter(delta):
        try:
            return session.increment(place.key, delta, if_exists=True).value
        except KeyAbsent:
            return None
        except PatchRejected:
            pass
    total = decode(entry) + delta
    store(session, place, total, None if entry.ttl is None else as_ttl(entry.ttl))
    return total
