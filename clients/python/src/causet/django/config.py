"""Reads the setting `CAUSET`, and knows the session that the backends use."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed

from ..cookie_sessions import CookieSessions, Options
from ..session import Session

if TYPE_CHECKING:
    from .. import aio

CONNECTION = ("NODES", "DEADLINE", "TOKEN", "TOKEN_FILE", "CA_FILE", "SSL_CONTEXT")
OPTIONS = ("WAIT", "STRICT", "COOKIE_NAME", "COOKIE_DOMAIN", "SAME_SITE", "SECURE")
NAMES = (*CONNECTION, *OPTIONS, "SECRET", "SESSION_LIFETIME")
SESSION_LIFETIME_S = 365 * 24 * 3600

request_session: ContextVar[Session] = ContextVar("causet")


class Config:
    def __init__(self, given: Mapping[str, Any]) -> None:
        self._connection = {name.lower(): given[name] for name in CONNECTION if name in given}
        if isinstance(given["NODES"], str):
            self._connection["nodes"] = given["NODES"].split(",")
        # The cookie must reach every server that the login reaches.
        defaults = {"cookie_domain": settings.SESSION_COOKIE_DOMAIN, "secure": settings.SESSION_COOKIE_SECURE or None}
        self._options = Options(**{**defaults, **{name.lower(): given[name] for name in OPTIONS if name in given}})
        self._secret = given.get("SECRET")
        # Code outside a request, such as a command or a worker, shares this session.
        self.process_session = self._options.new_session(Session(**self._connection))
        self.session_lifetime_s: float = given.get("SESSION_LIFETIME", SESSION_LIFETIME_S)
        if type(self.session_lifetime_s) not in (int, float) or not self.session_lifetime_s > 0:
            raise ValueError(f"SESSION_LIFETIME is a number of seconds above 0, not {self.session_lifetime_s!r}")

    def cookie_sessions(self) -> CookieSessions[Session]:
        secret = self._secret or [settings.SECRET_KEY, *settings.SECRET_KEY_FALLBACKS]
        return CookieSessions(self.process_session, secret, self._options)

    def asynchronous(self, session: Session) -> aio.Session:
        """Returns a session for asyncio that shares all that `session` has seen, and will see."""
        twin = self._options.new_session(self._aio)
        twin._context = session._context
        return twin

    @functools.cached_property
    def _aio(self) -> aio.Session:
        from .. import aio  # It needs an extra.

        return aio.Session(**self._connection)


@functools.cache
def config() -> Config:
    given = getattr(settings, "CAUSET", None)
    if not isinstance(given, Mapping) or "NODES" not in given:
        raise ImproperlyConfigured('causet needs the setting CAUSET = {"NODES": ["HOST:PORT", ...]}')
    if unknown := [name for name in given if name not in NAMES]:
        raise ImproperlyConfigured(f"CAUSET has no setting {unknown[0]!r}; it has {', '.join(NAMES)}")
    try:
        return Config(given)
    except (TypeError, ValueError) as error:
        raise ImproperlyConfigured(f"CAUSET is invalid: {error}") from None


def current_session() -> Session:
    """Returns the session of the present request, or outside a request that of the process."""
    return request_session.get(None) or config().process_session


def forget_config(setting: str, **_: object) -> None:
    if setting == "CAUSET":
        config.cache_clear()


setting_changed.connect(forget_config)
