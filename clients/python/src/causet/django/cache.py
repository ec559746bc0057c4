"""Django's cache backend: `CACHES = {"default": {"BACKEND": "causet.django.cache.Cache"}}`.

This module has what programs know from django-redis. Each of its methods works, or says why it cannot.
"""

from __future__ import annotations

import datetime
import time
from collections.abc import Iterator
from typing import Any, NoReturn

from django.core.cache.backends.base import DEFAULT_TIMEOUT

from ..errors import partly_deleted
from ..session import Session
from . import patterns
from .backend import Backend
from .entries import HASHED, LABEL, has_value
from .keys import erase
from .scan import Scan
from .scope import Cover

# The attributes that this cache lacks, by the reason.
UNSUPPORTED = {
    "there is no Redis server behind it. causet.django.current_session() reaches the store": "client",
    "its values are pickles. A set of the store has add and remove in causet.django.current_session()": (
        "sadd scard sdiff sdiffstore sinter sinterstore sismember smembers smismember smove spop srandmember srem "
        "sscan sscan_iter sunion sunionstore"
    ),
    "its values are pickles. An object of the store has update_fields in causet.django.current_session()": (
        "hdel hexists hkeys hlen hset"
    ),
    "the store has no sorted sets. Put the score into the key, and list the keys in order": (
        "zadd zcard zcount zincrby zpopmax zpopmin zrange zrangebyscore zrank zrem zremrangebyscore zrevrange "
        "zrevrangebyscore zscore"
    ),
}


class Unsupported(AttributeError, NotImplementedError):
    """It is an `AttributeError`, because packages look for these features with `hasattr`."""


def seconds_until(when: datetime.datetime | float, units_per_s: int) -> float:
    return (when.timestamp() if isinstance(when, datetime.datetime) else when / units_per_s) - time.time()


class Cache(Backend):
    def __getattr__(self, name: str) -> NoReturn:
        for reason, names in UNSUPPORTED.items():
            if name in names.split():
                raise Unsupported(f"causet's cache has no {name}, because {reason}")
        raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    def set(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        nx: bool = False,
        xx: bool = False,
    ) -> Any:
        """`nx` is `add`, which is no lock. With `xx`, the key must exist at this site."""
        if nx and xx:
            raise ValueError("nx and xx exclude each other")
        if nx:
            return self.add(key, value, timeout, version)
        return (not xx or self.has_key(key, version)) and super().set(key, value, timeout, version)

    def incr(self, key: Any, delta: Any = 1, version: int | None = None, *, ignore_key_check: bool = False) -> Any:
        """With `ignore_key_check`, a key that does not exist starts at 0, and never expires."""
        if ignore_key_check:
            self.add(key, 0, None, version)
        return super().incr(key, delta, version)

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Returns the seconds until the key expires: None if it never does, and 0 if it does not exist."""
        milliseconds = self.pttl(key, version)
        return milliseconds and round(milliseconds / 1000)

    def pttl(self, key: Any, version: int | None = None) -> int | None:
        def read(session: Session) -> int | None:
            entry = session.get(self._key(key, version))
            if not entry or not has_value(entry):
                return 0
            return None if entry.ttl is None else round(1000 * entry.ttl)

        return self._run(read)

    def expire(self, key: Any, timeout: Any, version: int | None = None) -> Any:
        """Like `touch`."""
        return self.touch(key, timeout, version)

    def pexpire(self, key: Any, timeout: Any, version: int | None = None) -> Any:
        return self.touch(key, timeout / 1000 if isinstance(timeout, (int, float)) else timeout, version)

    def expire_at(self, key: Any, when: datetime.datetime | float, version: int | None = None) -> Any:
        return self.touch(key, seconds_until(when, 1), version)

    def pexpire_at(self, key: Any, when: datetime.datetime | float, version: int | None = None) -> Any:
        return self.touch(key, seconds_until(when, 1000), version)

    def persist(self, key: Any, version: int | None = None) -> Any:
        """Makes the key never expire. Returns false if it does not exist, or had no timeout."""
        entry = self._run(lambda session: session.get(self._key(key, version)))
        return bool(entry and has_value(entry) and entry.ttl is not None) and self.touch(key, None, version)

    def keys(self, search: str, version: int | None = None) -> list[str] | None:
        """Returns the keys that match a pattern of Redis."""
        # A key function may put anything around the key, such as the prefix and the version.
        before, _, after = self.make_key("\0", version).partition("\0")
        found = self._run(lambda it: [made for _, made in self._find(Scan(it, self._prefix), search, version) if made])
        return found and [made.removeprefix(before).removesuffix(after) for made in found]

    def iter_keys(self, search: str, itersize: int | None = None, version: int | None = None) -> Iterator[str]:
        return iter(self.keys(search, version) or ())

    def delete_pattern(
        self, pattern: str, version: int | None = None, prefix: str | None = None, itersize: int | None = None
    ) -> int | None:
        """Deletes the keys that match, and returns their number. Hashed entries whose keys are unknown go too."""

        def delete(session: Session) -> int:
            scan = Scan(session, self._prefix)
            found = dict(self._find(scan, pattern, version, prefix))
            labels = [key + LABEL for key in found if key.startswith(self._prefix + HASHED)]
            deleted = sum(bool(found.get(key)) for key in erase(session, [*found, *labels]))
            if scan.is_partial:
                raise partly_deleted(pattern, deleted)
            return deleted

        return self._run(delete, Cover.ALWAYS)

    def lock(self, *_arguments: Any, **_options: Any) -> NoReturn:
        raise NotImplementedError(
            "causet has no locks: every site takes writes without asking the others, so two sites could "
            "both get one. Use a lock of your database, such as select_for_update"
        )

    def _find(
        self, scan: Scan, pattern: str, version: int | None, prefix: str | None = None
    ) -> Iterator[tuple[str, str | None]]:
        """Yields the results of `scan` that match, or may."""
        version_text = patterns.escaped(str(self.version if version is None else version))
        whole = self.key_func(pattern, patterns.escaped(self.key_prefix if prefix is None else prefix), version_text)
        matches = patterns.matcher(whole)
        found = scan.entries(patterns.literal_start(whole))
        return ((key, made) for key, made in found if made is None or matches(made))
