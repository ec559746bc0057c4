"""Knows the sessions of the present request, which the backends use."""

from __future__ import annotations

import enum
from contextvars import ContextVar

from ..session import Session
from .config import config


class Cover(enum.Enum):
    """Tells whether the user's cookie covers a cache call of a GET or HEAD request."""

    NEVER = enum.auto()
    UNLESS_SHARED = enum.auto()  # It covers a write, unless the response invites a shared cache.
    ALWAYS = enum.auto()


class Scope:
    """The sessions of one request.

    In a GET or HEAD request, the cache works in a session of its own. That session sees all that the
    user has seen, and each call's `Cover` decides whether it reaches the user's cookie.
    """

    def __init__(self, session: Session, is_safe: bool) -> None:
        self.session = session
        self.unanswered: object | None = object()  # Identifies the request, until it has its response.
        self.cache_writes: Session | None = None  # Those with `Cover.UNLESS_SHARED`.
        self._is_safe = is_safe
        self._aside: Session | None = None
        self._inherited: frozenset[str] = frozenset()

    def begin_cache_call(self) -> Session:
        if not self._is_safe:
            return self.session
        aside = self._aside = self._aside or self.session.another()
        own, users = aside._context, self.session._context
        if (tokens := users.tokens) != self._inherited:
            own.add(tokens)
            self._inherited = tokens
        own.waived_until = max(own.waived_until, users.waived_until)
        own.has_written = False
        aside.prefer_available = self.session.prefer_available
        return aside

    def end_cache_call(self, session: Session, cover: Cover) -> None:
        if session is self.session:
            return
        own, users = session._context, self.session._context
        if cover is Cover.ALWAYS:
            self.session.merge(session)
        elif cover is Cover.UNLESS_SHARED and own.has_written:
            self.cache_writes = self.cache_writes or session.another()
            self.cache_writes.merge(session)
        if own.has_waived:
            users.has_waived, users.waived_until = True, max(users.waived_until, own.waived_until)
        if own.report.lost and not users.report.lost:
            # The cookie drops the lost writes, or every later request would report them again.
            users.learn(max(own.tokens), [*self._inherited], {"lost": own.report.lost})
            users.add(own.tokens)


request_scope: ContextVar[Scope] = ContextVar("causet")


def current_scope() -> Scope:
    return request_scope.get(None) or Scope(config().process_session, is_safe=False)


def current_session() -> Session:
    """Returns the session of the present request, or outside a request that of the process."""
    return current_scope().session
