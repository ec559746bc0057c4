"""Knows the sessions of the present request, which the backends use."""

from __future__ import annotations

from contextvars import ContextVar

from ..session import Session
from .config import config


class Scope:
    """The sessions of one request.

    In a GET or HEAD request, the cache works in a session of its own. That session sees all that the
    user has seen, but what it reads and stores does not reach the user's cookie.
    """

    def __init__(self, session: Session, is_safe: bool) -> None:
        self.session = session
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
        aside.prefer_available = self.session.prefer_available
        return aside

    def end_cache_call(self, session: Session, is_users: bool) -> None:
        """With `is_users`, the user's next request must see the effect of the call."""
        if session is self.session:
            return
        if is_users:
            self.session.merge(session)
        if session.may_be_stale:
            users = self.session._context
            users.has_waived, users.waived_until = True, max(users.waived_until, session._context.waived_until)


request_scope: ContextVar[Scope] = ContextVar("causet")


def current_scope() -> Scope:
    return request_scope.get(None) or Scope(config().process_session, is_safe=False)


def current_session() -> Session:
    """Returns the session of the present request, or outside a request that of the process."""
    return current_scope().session
