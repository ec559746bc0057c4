"""What both backends do with keys."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeVar

from ..batch import Incomplete
from ..cookie import to_base64
from ..errors import Refused
from ..session import Session
from ..writes import Delete, Entry

KEY_MAX_CHARS = 50  # The default limit of a node.
BATCH_KEYS = 500  # A batch takes at most 1,000.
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
        existed |= erase_batch(session, batch)
    return existed


def erase_batch(session: Session, keys: Sequence[str]) -> set[str]:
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
