"""What both backends do with keys."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeVar

from ..batch import Incomplete
from ..cookie import to_base64
from ..errors import Refused
from ..session import Session
from ..writes import Delete, Entry, Put, Write
from .config import config

KEY_MAX_CHARS = 50  # The default limit of a node.
BATCH_KEYS = 500  # A batch takes 1,000 writes, and a key may need two.
TTL_MIN_S = 0.001
TTL_MAX_S = 100 * 365 * 24 * 3600  # A node accepts no more.

T = TypeVar("T")


def as_ttl(seconds: float) -> float:
    return min(max(seconds, TTL_MIN_S), TTL_MAX_S)


def digest(text: str) -> str:
    """Returns 160 bits of a hash, as 27 characters."""
    return to_base64(hashlib.sha256(text.encode("utf-8", "surrogatepass")).digest()[:20])


def batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    return (items[start : start + BATCH_KEYS] for start in range(0, len(items), BATCH_KEYS))


def read_all(session: Session, keys: Iterable[str]) -> dict[str, Entry]:
    """Returns the entries that exist, however many and large they are."""
    found: dict[str, Entry | None] = {}
    for batch in batches([*keys]):
        try:
            found.update(session.get_many(batch))
        except Refused as refusal:
            if refusal.status != 413:
                raise
            found.update((key, session.get(key)) for key in batch)
    return {key: entry for key, entry in found.items() if entry}


def erase(session: Session, keys: Iterable[str]) -> set[str]:
    """Deletes keys, and returns those that existed. Each delete wins over the writes before it, at any site."""
    existed: set[str] = set()
    for batch in batches([*dict.fromkeys(keys)]):
        existed |= (erase_by_force if config().has_touches() else erase_by_placeholders)(session, batch)
    return existed


def erase_by_force(session: Session, keys: Sequence[str]) -> set[str]:
    """A full store may refuse the tombstone of a key that it lacks, which must not keep a user from logging out."""
    try:
        results = session.write_many([Delete(key, force=True) for key in keys], ordered=False)
    except Refused as refusal:
        if refusal.status != 507:
            raise
        return set()
    except Incomplete as incomplete:
        if any(result.error and result.status != 507 for result in incomplete.results):
            raise
        results = incomplete.results
    return {result.key for result in results if result.status == 200}


def erase_by_placeholders(session: Session, keys: Sequence[str]) -> set[str]:
    """Serves the nodes without forced deletes, which cannot delete a key that they lack.

    If the session has skipped some writes, such a key may yet arrive, so it is first written as
    `null`. The delete then wins over the missing write.
    """
    existing = read_all(session, keys)
    if wanted := keys if session._context.has_waived else [*existing]:
        placeholders: list[Write] = [Put(key, None, ttl=60) for key in wanted if key not in existing]
        try:
            session.write_many([*placeholders, *map(Delete, wanted)], ordered=False)
        # A full store refuses the placeholders, which must not keep a user from logging out.
        except Refused as refusal:
            if refusal.status != 507 or len(placeholders) < len(wanted):
                raise
        except Incomplete as incomplete:
            if any(result.error and result.key in existing for result in incomplete.results):
                raise
    return {key for key, entry in existing.items() if entry.value is not None}
