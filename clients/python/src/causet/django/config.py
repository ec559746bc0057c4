"""Reads the setting `CAUSET`."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed

from ..cookie_sessions import CookieSessions, Options
from ..session import Session

if TYPE_CHECKING:
    from .. import aio

CONNECTION = ("NODES", "DEADLINE", "TOKEN", "TOKEN_FILE", "CA_FILE", "SSL_CONTEXT")
OPTIONS = ("WAIT", "STRICT", "COOKIE_NAME", "COOKIE_DOMAIN", "SAME_SITE", "SECURE", "EXEMPT")
NAMES = (*CONNECTION, *OPTIONS, "SECRET", "SESSION_LIFETIME")


class Config:
    def __init__(self, given: Mapping[str, Any]) -> None:
        self._connection = {name.lower(): given[name] for name in CONNECTION if name in given}
        if isinstance(given["NODES"], str):
            self._connection["nodes"] = given["NODES"].split(",")
        # The cookie must reach every server that the login reaches.
        defaults: dict[str, Any] = {
            "cookie_domain": settings.SESSION_COOKIE_DOMAIN,
            "secure": settings.SESSION_COOKIE_SECURE or None,
            "same_site": "None" if str(settings.SESSION_COOKIE_SAMESITE or "").lower() == "none" else "Lax",
        }
        self._options = Options(**{**defaults, **{name.lower(): given[name] for name in OPTIONS if name in given}})
        self._secret = given.get("SECRET")
        # Code outside a request, such as a command or a worker, shares this session.
        self.process_session = self._options.new_session(Session(**self._connection))
        lifetime_s = given.get("SESSION_LIFETIME")
        if lifetime_s is not None and (type(lifetime_s) not in (int, float) or not lifetime_s > 0):
            raise ValueError(f"SESSION_LIFETIME is a number of seconds above 0, not {lifetime_s!r}")
        self.session_lifetime_s: float | None = lifetime_s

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


def forget_config(setting: str, **_: object) -> None:
    if setting == "CAUSET" or setting.startswith("SESSION_COOKIE_"):
        config.cache_clear()


setting_changed.connect(forget_config)
