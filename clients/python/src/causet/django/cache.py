"""Django's cache backend: `CACHES = {"default": {"BACKEND": "causet.django.cache.Cache"}}`.

An integer is stored as it is, so that `incr` is an increment, which merges with concurrent ones. Any
other value is pickled, and stored as Base64 text. `null` marks a key that is being deleted.

A full store refuses writes, and evicts nothing.
"""

from __future__ import annotations

import base64
import contextlib
import pickle
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from asgiref.sync import sync_to_async
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from ..batch import Incomplete
from ..errors import KeyChanged, PatchRejected, Refused
from ..session import Session
from ..writes import Entry, Put
from .config import current_session
from .keys import BATCH_KEYS, KEY_MAX_CHARS, as_ttl, digest, erase, read_all

BATCH_MAX_BYTES = 1 << 20


def is_counter(value: Any) -> bool:
    return type(value) is int and -(2**63) <= value < 2**63


def encode(value: Any) -> int | str:
    return int(value) if is_counter(value) else base64.b64encode(pickle.dumps(value, pickle.HIGHEST_PROTOCOL)).decode()


def decode(entry: Entry) -> Any:
    return entry.value if isinstance(entry.value, int) else pickle.loads(base64.b64decode(entry.value))


def has_value(entry: Entry | None) -> bool:
    return entry is not None and entry.value is not None


def has_expired(timeout: float | None) -> bool:
    return timeout is not None and timeout <= 0


def put_if_unchanged(session: Session, put: Put) -> None:
    """A conditional write never does without missing writes, so a stale session makes it without its past."""
    writer = session.another() if session.report.missing else session
    writer.put(put.key, put.value, ttl=put.ttl, if_unchanged=put.if_unchanged)
    session.merge(writer)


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


class Cache(BaseCache):
    """The nodes come from the setting `CAUSET`. Caches with different `LOCATION`s have separate keys."""

    def __init__(self, location: Any, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._prefix = f"django/cache/{digest(str(location))[:6]}/"

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        entry = current_session().get(self._key(key, version))
        return decode(entry) if entry and has_value(entry) else default

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        if has_expired(self._timeout(timeout)):
            self.delete(key, version)
        else:
            current_session().put(self._key(key, version), encode(value), ttl=self._ttl(timeout))

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Two sites may both succeed, so this is no lock."""
        session, name, encoded = current_session(), self._key(key, version), encode(value)
        if has_value(entry := session.get(name)):
            return False
        try:
            if not has_expired(self._timeout(timeout)):
                put_if_unchanged(session, Put(name, encoded, self._ttl(timeout), entry))
        except KeyChanged:
            return False
        return True

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        """Writes the value again, which may win over a concurrent write or delete at another site."""
        if has_expired(self._timeout(timeout)):
            return self.delete(key, version)
        session, name = current_session(), self._key(key, version)
        while (entry := session.get(name)) and has_value(entry):
            with contextlib.suppress(KeyChanged):
                put_if_unchanged(session, Put(name, entry.value, self._ttl(timeout), entry))
                return True
        return False

    def incr(self, key: Any, delta: Any = 1, version: int | None = None) -> Any:
        session, name = current_session(), self._key(key, version)
        entry = session.get(name)
        if not entry or not has_value(entry):
            raise ValueError(f"Key {key!r} not found")
        # The TTL applies if the key expires meanwhile, and the increment creates it again.
        ttl = None if entry.ttl is None else as_ttl(entry.ttl)
        if is_counter(entry.value) and is_counter(delta):
            with contextlib.suppress(PatchRejected):
                return session.increment(name, delta, ttl=ttl).value
        total = decode(entry) + delta
        session.put(name, encode(total), ttl=ttl)
        return total

    async def aincr(self, key: Any, delta: Any = 1, version: int | None = None) -> Any:
        # The inherited method would read and then write, and lose concurrent increments.
        return await sync_to_async(self.incr)(key, delta, version)

    def delete(self, key: Any, version: int | None = None) -> bool:
        return any(map(has_value, erase(current_session(), [self._key(key, version)]).values()))

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {self._key(key, version): key for key in keys}
        return {
            names[name]: decode(entry) for name, entry in read_all(current_session(), names).items() if has_value(entry)
        }

    def set_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> list[Any]:
        """Returns the keys that were not stored, as in a full store."""
        if has_expired(self._timeout(timeout)):
            self.delete_many(data, version)
            return []
        names, failed = {self._key(key, version): key for key in data}, []
        for batch in in_batches(Put(name, encode(data[key]), self._ttl(timeout)) for name, key in names.items()):
            try:
                current_session().write_many(batch, ordered=False)
            except Incomplete as incomplete:
                failed += [result.key for result in incomplete.results if result.error]
            except Refused as refusal:
                if refusal.status not in (413, 507):
                    raise
                failed += [put.key for put in batch]
        return [names[name] for name in failed]

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        erase(current_session(), [self._key(key, version) for key in keys])

    def clear(self) -> None:
        current_session().delete_prefix(self._prefix)

    def _key(self, key: Any, version: int | None) -> str:
        """Keeps a short key readable. A hash starts with `#`, which no readable key does."""
        made = self.make_and_validate_key(key, version=version)
        is_readable = len(self._prefix + made) <= KEY_MAX_CHARS and made.isprintable() and not made.startswith("#")
        return self._prefix + (made if is_readable else "#" + digest(made))

    def _timeout(self, timeout: Any) -> float | None:
        seconds = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        return None if seconds is None else float(seconds)

    def _ttl(self, timeout: Any) -> float | None:
        seconds = self._timeout(timeout)
        return None if seconds is None else as_ttl(seconds)
