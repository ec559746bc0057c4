"""Middleware for FastAPI, Starlette and other ASGI applications.

    app.add_middleware(CausalMiddleware, session=causet.aio.Session(nodes), secret=secret)

A handler then uses `request.state.causet`, which is `scope["state"]["causet"]`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, MutableMapping, Sequence
from typing import Any

from .asgi_state import request_state
from .base_session import BaseSession
from .cookie_sessions import CookieSessions, Options, Secret, came_by_https

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Headers = Iterable[Sequence[bytes]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Message, Receive, Send], Awaitable[None]]

HEADS = ("http.response.start", "websocket.accept", "websocket.http.response.start")


class CausalMiddleware:
    """Gives each request its user's session, which a signed cookie carries between servers.

    `session` supplies the nodes, and each request gets `another()` of it. Of several secrets the first
    one signs, and all are accepted. `cookie_sessions.Options` describes the other arguments.

    The cookie covers the calls that have ended when the response starts.
    """

    def __init__(
        self,
        app: Application,
        *,
        session: BaseSession,
        secret: Secret,
        wait: float = Options.wait,
        strict: bool = Options.strict,
        cookie_name: str = Options.cookie_name,
        cookie_domain: str | None = Options.cookie_domain,
        same_site: str = Options.same_site,
        secure: bool | None = Options.secure,
        exempt: Sequence[str] = Options.exempt,
    ) -> None:
        self.app = app
        self._sessions = CookieSessions(
            session, secret, Options(wait, strict, cookie_name, cookie_domain, same_site, secure, exempt)
        )

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            await self.app(scope, receive, send)
            return
        # Outer middleware reads what the application adds to the scope, so the scope is not copied.
        received = scope["headers"] = [*scope["headers"]]
        visit = self._sessions.open(header(received, "cookie"))

        def is_https() -> bool:
            return scope.get("scheme") in ("https", "wss") or came_by_https(header(received, "x-forwarded-proto"))

        async def send_with_cookies(message: Message) -> None:
            if message["type"] in HEADS:
                headers = [*(message.get("headers") or [])]
                update = self._sessions.close(visit, is_https, lambda name: header(headers, name))
                kept = [it for it in headers if it[0].lower().decode("latin-1") not in update.replaced]
                added = [(name.encode(), value.encode("latin-1")) for name, value in update.headers()]
                message = {**message, "headers": [*kept, *added]}
            await send(message)

        with request_state(scope.get("state", {}), visit.session) as scope["state"]:
            await self.app(scope, receive, send if self._sessions.is_exempt(scope.get("path", "")) else send_with_cookies)


def header(headers: Headers, name: str) -> str:
    wanted = name.encode()
    return b",".join(value for given, value in headers if given.lower() == wanted).decode("latin-1")
