"""Gives each request its user's session, which a signed cookie carries between servers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, TypeVar, cast

from asgiref.sync import iscoroutinefunction, markcoroutinefunction
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpRequest, HttpResponseBase
from django.middleware.cache import UpdateCacheMiddleware
from django.utils.functional import SimpleLazyObject
from django.utils.module_loading import import_string

from ..cookie_sessions import Visit, came_by_https
from ..session import Session
from ..shared_caches import private_headers
from .config import config
from .scope import Scope, request_scope

OWN_PATH = "causet.django.CausalMiddleware"
SESSION_MIDDLEWARE = "django.contrib.sessions.middleware.SessionMiddleware"

View = TypeVar("View", bound=Callable[..., Any])


def cookie_exempt(view: View) -> View:
    """Marks a view whose responses never set the cookie. Its requests still see the user's writes."""
    vars(view)["causet_cookie_exempt"] = True
    return view


def is_exempt(request: HttpRequest) -> bool:
    match = request.resolver_match
    return match is not None and getattr(match.func, "causet_cookie_exempt", False)


def has_site_cache_outside() -> bool:
    """True if Django's per-site cache gets each response after the cookie was added."""
    paths = [*settings.MIDDLEWARE]
    outer = map(import_string, paths[: paths.index(OWN_PATH)] if OWN_PATH in paths else [])
    return any(isinstance(it, type) and issubclass(it, UpdateCacheMiddleware) for it in outer)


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
        self._has_site_cache_outside = has_site_cache_outside()
        self._is_async = iscoroutinefunction(get_response)
        if self._is_async:
            markcoroutinefunction(self)

    def __call__(self, request: HttpRequest) -> Any:
        if self._is_async:
            return self._call_async(request)
        visit, scope = self._open(request)
        previous = request_scope.set(scope)
        try:
            return self._close(self._get_response(request), request, visit, scope)
        finally:
            request_scope.reset(previous)

    async def _call_async(self, request: HttpRequest) -> HttpResponseBase:
        visit, scope = self._open(request)
        previous = request_scope.set(scope)
        try:
            return self._close(await self._get_response(request), request, visit, scope)
        finally:
            request_scope.reset(previous)

    def _open(self, request: HttpRequest) -> tuple[Visit[Session], Scope]:
        visit = self._sessions.open(request.META.get("HTTP_COOKIE", ""))
        session = visit.session
        vars(request).update(causet=session, acauset=SimpleLazyObject(lambda: config().asynchronous(session)))
        return visit, Scope(session, is_safe=request.method in ("GET", "HEAD"))

    def _close(
        self, response: HttpResponseBase, request: HttpRequest, visit: Visit[Session], scope: Scope
    ) -> HttpResponseBase:
        scope.unanswered = None
        # Wrapping a file would keep the server from sending it with `sendfile`.
        if response.streaming and getattr(response, "file_to_stream", None) is None:
            stream = cast(Any, response)
            stream.streaming_content = (awaited_in if stream.is_async else iterated_in)(scope, stream.streaming_content)
        if is_exempt(request) or self._sessions.is_exempt(request.path):
            return response

        def is_https() -> bool:
            return request.is_secure() or came_by_https(request.META.get("HTTP_X_FORWARDED_PROTO", ""))

        def header(name: str) -> str:
            text = response.headers.get(name, "")
            return f"{text}, public" if name == "cache-control" and self._will_be_cached(request, response) else text

        if scope.cache_writes and (visit.session._context.has_written or not private_headers(header)):
            visit.session.merge(scope.cache_writes)
        update = self._sessions.close(visit, is_https, header)
        for name, value in update.replaced.items():
            response.headers[name.title()] = value
        for it in update.cookies:
            same_site = cast(Any, it.same_site)
            response.set_cookie(
                it.name, it.value, it.max_age, domain=it.domain, secure=it.secure, httponly=True, samesite=same_site
            )
        return response

    def _will_be_cached(self, request: HttpRequest, response: HttpResponseBase) -> bool:
        """True if the per-site cache may yet store the response, and give it a `max-age`."""
        is_wanted = self._has_site_cache_outside and getattr(request, "_cache_update_cache", False)
        return is_wanted and response.status_code in (200, 304) and not response.streaming


def iterated_in(scope: Scope, chunks: Iterator[bytes]) -> Iterator[bytes]:
    """A server reads a streamed body after the middleware has returned, and perhaps on another thread."""
    while True:
        previous = request_scope.set(scope)
        try:
            chunk = next(chunks, None)
        finally:
            request_scope.reset(previous)
        if chunk is None:
            return
        yield chunk


async def awaited_in(scope: Scope, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Like `iterated_in`."""
    try:
        while True:
            previous = request_scope.set(scope)
            try:
                chunk = await chunks.__anext__()
            except StopAsyncIteration:
                return
            finally:
                request_scope.reset(previous)
            yield chunk
    finally:
        await cast(Any, chunks).aclose()
