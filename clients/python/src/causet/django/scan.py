"""Finds the names of cache entries, without downloading the values that have a label."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from ..errors import Error
from ..listing import PAGE, Pages
from ..runtime import complete
from ..session import Session
from ..writes import Put
from .entries import HASHED, LABEL, has_value, made_key_in, place_of
from .keys import KEY_MAX_CHARS, as_ttl, read_all

UNLABELLED_BATCH_KEYS = 100  # Entries without a label may be large.


class Scan:
    """One search in the cache with this prefix."""

    def __init__(self, session: Session, prefix: str) -> None:
        self._session = session
        self._prefix = prefix
        self.is_partial = False  # Some page was served without a write that the session has seen.

    def entries(self, start: str) -> Iterator[tuple[str, str | None]]:
        """Yields the stored key and Django's key of the entries that may begin with `start`.

        Django's key is None for a hashed entry of release 0.2.0, and for an integer whose label was evicted.
        """
        prefix = self._prefix
        if len(prefix + start) <= KEY_MAX_CHARS and start.isprintable():
            for page in self._pages(prefix + start):
                yield from ((key, key[len(prefix) :]) for key in page if not key.startswith(prefix + HASHED))
        for page in self._pages(prefix + HASHED):
            keys = [key for key in page if not key.endswith(LABEL)]
            labels = read_all(self._session, [key + LABEL for key in keys])
            named = {key[:-1]: made for key, label in labels.items() if (made := made_key_in(label.value))}
            yield from named.items()
            others = [key for key in keys if key not in named]
            for at in range(0, len(others), UNLABELLED_BATCH_KEYS):
                yield from self._read_unlabelled(others[at : at + UNLABELLED_BATCH_KEYS])

    def _pages(self, prefix: str) -> Iterator[list[str]]:
        pages = Pages(self._session._ask, {"prefix": prefix, "limit": PAGE})
        while page := complete(pages.next()):
            self.is_partial |= pages.is_partial
            yield page.members["keys"]

    def _read_unlabelled(self, keys: list[str]) -> Iterator[tuple[str, str | None]]:
        """Labels the large entries for the next search. Theirs was evicted, or release 0.3.0 has stored them."""
        labels: list[Put] = []
        for key, entry in read_all(self._session, keys).items():
            if made := made_key_in(entry.value):
                ttl = None if entry.ttl is None else as_ttl(entry.ttl)
                labels += place_of(self._prefix, made).labels(entry.value, ttl)
            if has_value(entry):
                yield key, made
        if labels:
            with contextlib.suppress(Error):  # A label is optional, and a full store may refuse it.
                self._session.another().write_many(labels, ordered=False)
