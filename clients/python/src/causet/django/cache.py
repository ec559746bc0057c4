"""Django's cache backend: `CACHES = {"default": {"BACKEND": "causet.django.cache.Cache"}}`.

It also has the methods `ttl`, `expire`, `persist`, `keys`, `iter_keys` and `delete_pattern`, and the
option `IGNORE_EXCEPTIONS`, which programs know from django-redis.
"""

from __future__ import annotations

import datetime
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NoReturn, TypeVar

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from ..errors import Error
from ..session import Session
from . import cache_writes, patterns
from .checks import log_unless_checked, unknown_options
from .entries import HASHED, LABEL, Place, decode, has_value, place_of, scan
from .keys import as_ttl, digest, erase, read_all
from .scope import current_scope

# Django's session engines `cache` and `cached_db` use keys with this start. They are the user's writes.
SESSION_KEYS = "django.contrib.sessions."
MISSING = object()

T = TypeVar("T")

log = logging.getLogger("causet")


def has_expired(timeout: float | None) -> bool:
    return timeout is not None and timeout <= 0


def is_session(key: Any) -> bool:
    return isinstance(key, str) and key.startswith(SESSION_KEYS)


class Cache(BaseCache):
    """The nodes come from the setting `CAUSET`. Caches with different `LOCATION`s have separate keys."""

    def __init__(self, location: Any, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._prefix = f"django/cache/{digest(str(location))[:6]}/"
        options = params.get("OPTIONS", {})
        everywhere = getattr(settings, "DJANGO_REDIS_IGNORE_EXCEPTIONS", False)
        self._ignores_exceptions = options.get("IGNORE_EXCEPTIONS", everywhere)
        if unknown := unknown_options(options):
            log_unless_checked(unknown)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        entry = self._run(lambda session: session.get(self._key(key, version)))
        return decode(entry) if entry and has_value(entry) else default

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> None:
        """A value that is too large, or finds no room under an evictable prefix, only removes the old one."""
        place = self._place(key, version)
        if has_expired(self._timeout(timeout)):
            self._run(lambda session: erase(session, place.keys), is_session(key))
        else:
            self._run(lambda session: cache_writes.store(session, place, value, self._ttl(timeout)), is_session(key))

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        """Two sites may both succeed, so this is no lock. If both add 1, the value is 2."""
        return self._add(key, value, timeout, version, may_count=True)

    def get_or_set(self, key: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        # The inherited method would call `add`, for which 1 is the start of a count.
        if (value := self.get(key, MISSING, version)) is not MISSING:
            return value
        value = default() if callable(default) else default
        is_added = self._add(key, value, timeout, version, may_count=False)
        return value if is_added else self.get(key, value, version)

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        if has_expired(self._timeout(timeout)):
            return self.delete(key, version)
        return self._run(lambda session: cache_writes.touch(session, self._place(key, version), self._ttl(timeout)))

    def incr(self, key: Any, delta: Any = 1, version: int | None = None) -> Any:
        def increment(session: Session) -> Any:
            if (total := cache_writes.increment(session, self._place(key, version), delta)) is None:
                raise ValueError(f"Key {key!r} not found")
            return total

        return self._run(increment, is_users=True)

    def delete(self, key: Any, version: int | None = None) -> Any:
        place = self._place(key, version)
        return self._run(lambda session: place.key in erase(session, place.keys), is_users=True)

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        names = {self._key(key, version): key for key in keys}
        entries = self._run(lambda session: read_all(session, names)) or {}
        return {names[name]: decode(entry) for name, entry in entries.items() if has_value(entry)}

    def set_many(self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        """Returns the keys that were too large or found no room. Their old values are removed."""
        if has_expired(self._timeout(timeout)):
            self.delete_many(data, version)
            return []
        places = {self._place(key, version): key for key in data}

        def store(session: Session) -> list[Any]:
            refused = cache_writes.store_many(session, ((at, data[key]) for at, key in places.items()), ttl)
            return [key for place, key in places.items() if place.key in refused]

        ttl = self._ttl(timeout)
        return self._run(store)

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        names = [name for key in keys for name in self._place(key, version).keys]
        self._run(lambda session: erase(session, names), is_users=True)

    def clear(self) -> None:
        self._run(lambda session: session.delete_prefix(self._prefix), is_users=True)

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Returns the seconds until the key expires: None if it never does, and 0 if it does not exist."""

        def read(session: Session) -> int | None:
            entry = session.get(self._key(key, version))
            if not entry or not has_value(entry):
                return 0
            return None if entry.ttl is None else round(entry.ttl)

        return self._run(read)

    def expire(self, key: Any, timeout: Any, version: int | None = None) -> Any:
        """Like `touch`."""
        return self.touch(key, timeout, version)

    def persist(self, key: Any, version: int | None = None) -> Any:
        """Makes the key never expire. Returns false if it does not exist, or had no timeout."""
        entry = self._run(lambda session: session.get(self._key(key, version)))
        return bool(entry and has_value(entry) and entry.ttl is not None) and self.touch(key, None, version)

    def keys(self, search: str, version: int | None = None) -> list[str] | None:
        """Returns the keys that match a pattern of Redis. This reads the values of all hashed keys."""
        # A key function may put anything around the key, such as the prefix and the version.
        before, _, after = self.make_key("\0", version).partition("\0")
        found = self._run(lambda session: [made for _, made in self._find(session, search, version, None) if made])
        return found and [made.removeprefix(before).removesuffix(after) for made in found]

    def iter_keys(self, search: str, itersize: int | None = None, version: int | None = None) -> Iterator[str]:
        return iter(self.keys(search, version) or ())

    def delete_pattern(
        self, pattern: str, version: int | None = None, prefix: str | None = None, itersize: int | None = None
    ) -> int | None:
        """Deletes the keys that match, and returns their number. Hashed entries whose keys are unknown go too."""

        def delete(session: Session) -> int:
            found = dict(self._find(session, pattern, version, prefix))
            labels = [key + LABEL for key in found if key.startswith(self._prefix + HASHED)]
            return sum(bool(found.get(key)) for key in erase(session, [*found, *labels]))

        return self._run(delete, is_users=True)

    def lock(self, *_arguments: Any, **_options: Any) -> NoReturn:
        raise NotImplementedError(
            "causet has no locks: every site takes writes without asking the others, so two sites could "
            "both get one. Use a lock of your database, such as select_for_update"
        )

    # The inherited methods would make a request for each key, and `aincr` would lose concurrent increments.

    async def aincr(self, key: Any, delta: Any = 1, version: int | None = None) -> Any:
        return await sync_to_async(self.incr)(key, delta, version)

    async def aget_or_set(
        self, key: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> Any:
        if (value := await self.aget(key, MISSING, version)) is not MISSING:
            return value
        return await sync_to_async(self.get_or_set)(key, default() if callable(default) else default, timeout, version)

    async def aget_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        return await sync_to_async(self.get_many)(keys, version)

    async def aset_many(
        self, data: Mapping[Any, Any], timeout: Any = DEFAULT_TIMEOUT, version: int | None = None
    ) -> Any:
        return await sync_to_async(self.set_many)(data, timeout, version)

    async def adelete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        await sync_to_async(self.delete_many)(keys, version)

    def _run(self, call: Callable[[Session], T], is_users: bool = False) -> T | None:
        """Returns None after an error that is ignored. With `is_users`, the user's cookie covers the call."""
        scope = current_scope()
        session = scope.begin_cache_call()
        try:
            return call(session)
        except Error:
            if not self._ignores_exceptions:
                raise
            if getattr(settings, "DJANGO_REDIS_LOG_IGNORED_EXCEPTIONS", False):
                log.exception("the cache has ignored an error")
            return None
        finally:
            scope.end_cache_call(session, is_users)

    def _add(self, key: Any, value: Any, timeout: Any, version: int | None, *, may_count: bool) -> bool | None:
        place, ttl = self._place(key, version), self._ttl(timeout)
        if has_expired(self._timeout(timeout)):
            return self._run(lambda session: not has_value(session.get(place.key)))
        return self._run(lambda it: cache_writes.add(it, place, value, ttl, may_count=may_count), is_session(key))

    def _find(
        self, session: Session, pattern: str, version: int | None, prefix: str | None
    ) -> Iterator[tuple[str, str | None]]:
        """Yields the results of `scan` that match, or may."""
        version_text = patterns.escaped(str(self.version if version is None else version))
        whole = self.key_func(pattern, patterns.escaped(self.key_prefix if prefix is None else prefix), version_text)
        matches = patterns.matcher(whole)
        found = scan(session, self._prefix, patterns.literal_start(whole))
        return ((key, made) for key, made in found if made is None or matches(made))

    def _place(self, key: Any, version: int | None) -> Place:
        return place_of(self._prefix, self.make_and_validate_key(key, version=version))

    def _key(self, key: Any, version: int | None) -> str:
        return self._place(key, version).key

    def _timeout(self, timeout: Any) -> float | None:
        seconds = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        if isinstance(seconds, datetime.timedelta):
            return seconds.total_seconds()
        return None if seconds is None else float(seconds)

    def _ttl(self, timeout: Any) -> float | None:
        seconds = self._timeout(timeout)
        return None if seconds is None else as_ttl(seconds)
