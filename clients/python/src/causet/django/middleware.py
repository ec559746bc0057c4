"""Gives each request its user's session, which a signed cookie carries between servers."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any, cast

from asgiref.sync import iscoroutinefunction, markcoroutinefunction
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpRequest, HttpResponseBase
from django.utils.functional import SimpleLazyObject

from ..cookie_sessions import Visit, came_by_https
from ..session import Session
from .config import config, request_session

OWN_PATH = "causet.django.CausalMiddleware"
SESSION_MIDDLEWARE = "django.contrib.sessions.middleware.SessionMiddleware"


class CausalMiddleware:
    """Sets `request.causet` and `request.acauset`. The session and cache backends use that session too."""

    sync_capable = True
    async_capable = True

    def __init__(self, get_response: Callable[[HttpRequest], Any]) -> None:
        if [path for path in settings.MIDDLEWARE if path in (OWN_PATH, SESSION_MIDDLEWARE)] == [
            SESSION_MIDDLEWARE,
            OWN_PATH,
        ]:
            raise ImproperlyConfigured(f"{OWN_PATH} must come before SessionMiddleware, or its cookie misses the login")
        self._get_response = get_response
        self._sessions = config().cookie_sessions()
        self._is_async = iscoroutinefunction(get_response)
        if self._is_async:
            markcoroutinefunction(self)

    def __call__(self, request: HttpRequest) -> Any:
        if self._is_async:
            return self._call_async(request)
        with self._visit(request) as visit:
            return self._with_cookies(self._get_response(request), request, visit)

    async def _call_async(self, request: HttpRequest) -> HttpResponseBase:
        with self._visit(request) as visit:
            return self._with_cookies(await self._get_response(request), request, visit)

    @contextlib.contextmanager
    def _visit(self, request: HttpRequest) -> Iterator[Visit[Session]]:
        visit = self._sessions.open(request.META.get("HTTP_COOKIE", ""))
        vars(request).update(
            causet=visit.session, acauset=SimpleLazyObject(lambda: config().asynchronous(visit.session))
        )
        previous = request_session.set(visit.session)
        try:
            yield visit
        finally:
            request_session.reset(previous)

    def _with_cookies(
        self, response: HttpResponseBase, request: HttpRequest, visit: Visit[Session]
    ) -> HttpResponseBase:
        is_https = request.is_secure() or came_by_https(request.META.get("HTTP_X_FORWARDED_PROTO", ""))
        for it in self._sessions.close(visit, is_https):
            same_site = cast(Any, it.same_site)
            response.set_cookie(
                it.name, it.value, it.max_age, domain=it.domain, secure=it.secure, httponly=True, samesite=same_site
            )
        return response
