"""The methods that Django requires of a cache. `cache.py` adds those of django-redis."""

from __future__ import annotations

import datetime
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeVar

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache

from ..errors import Error
from ..session import Session
from . import cache_writes, options
from .entries import Place, decode, has_value, place_of
from .keys import as_ttl, digest, erase, read_all
from .scope import Cover, current_scope

# Django's session engines `cache` and `cached_db` use keys with this start. They are the user's writes.
SESSION_KEYS = "django.contrib.sessions."
PAGE_KEYS = "views.decorators.cache."
MISSING = object()

T = TypeVar("T")

log = logging.getLogger("causet")


def has_expired(timeout: float | None) -> bool:
    return timeout is not None and timeout <= 0


def cover_of(keys: Iterable[Any]) -> Cover:
    """Returns the cover of a call that stores these keys."""
    names = [*map(str, keys)]
    if any(name.startswith(SESSION_KEYS) for name in names):
        return Cover.ALWAYS
    return Cover.NEVER if all(name.startswith(PAGE_KEYS) for name in names) else Cover.UNLESS_SHARED


class Backend(BaseCache):
    """The nodes come from the setting `CAUSET`. Caches with different `LOCATION`s have separate keys."""

    def __init__(self, location: Any, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._prefix = f"django/cache/{digest(str(location))[:6]}/"
        given = params.get("OPTIONS", {})
        self._ignores_exceptions = options.ignores_exceptions(given)
        self._compresses = options.compresses(given)
        if unknown := options.unknown_options(given):
            options.log_unless_checked(unknown)

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        entry = self._run(lambda session: session.get(self._key(key, version)))
        return decode(entry) if entry and has_value(entry) else default

    def set(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        """A value that is too large, or finds no room under an evictable prefix, only removes the old one."""
        place, ttl = self._place(key, version), self._ttl(timeout)
        if has_expired(self._timeout(timeout)):
            return self._run(lambda session: place.key in erase(session, place.keys), cover_of([key]))
        return self._run(lambda session: cache_writes.store(session, place, value, ttl), cover_of([key]))

    def add(self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        """Two sites may both succeed, so this is no lock. One of the two values then remains."""
        place, ttl = self._place(key, version), self._ttl(timeout)
        if has_expired(self._timeout(timeout)):
            return self._run(lambda session: not has_value(session.get(place.key)))
        return self._run(lambda session: cache_writes.add(session, place, value, ttl), cover_of([key]))

    def get_or_set(self, key: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        # The inherited method would download the value that it has just stored.
        if (value := self.get(key, MISSING, version)) is not MISSING:
            return value
        value = default() if callable(default) else default
        return value if self.add(key, value, timeout, version) else self.get(key, value, version)

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> Any:
        if has_expired(self._timeout(timeout)):
            return self.delete(key, version)
        place, ttl = self._place(key, version), self._ttl(timeout)
        return self._run(lambda session: cache_writes.touch(session, place, ttl), cover_of([key]))

    def incr(self, key: Any, delta: Any = 1, version: int | None = None) -> Any:
        def increment(session: Session) -> Any:
            if (total := cache_writes.increment(session, self._place(key, version), delta)) is None:
                raise ValueError(f"Key {key!r} not found")
            return total

        return self._run(increment, Cover.ALWAYS)

    def delete(self, key: Any, version: int | None = None) -> Any:
        place = self._place(key, version)
        return self._run(lambda session: place.key in erase(session, place.keys), Cover.ALWAYS)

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
        return self._run(store, cover_of(data))

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> Any:
        """Returns the number of keys that existed, or None without keys."""
        places = [self._place(key, version) for key in keys]
        if not places:
            return None
        names = [name for place in places for name in place.keys]
        return self._run(lambda session: len(erase(session, names) & {it.key for it in places}), Cover.ALWAYS)

    def clear(self) -> None:
        self._run(lambda session: session.delete_prefix(self._prefix), Cover.ALWAYS)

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

    def _run(self, call: Callable[[Session], T], cover: Cover = Cover.NEVER) -> T | None:
        """Returns None after an error that is ignored."""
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
            scope.end_cache_call(session, cover)

    def _place(self, key: Any, version: int | None) -> Place:
        return place_of(self._prefix, self.make_and_validate_key(key, version=version), self._compresses)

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
