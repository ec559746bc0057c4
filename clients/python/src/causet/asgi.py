"""Middleware for FastAPI, Starlette and other ASGI applications.

    app.add_middleware(CausalMiddleware, session=causet.aio.Session(nodes), secret=secret)

A handler then uses `request.state.causet`, which is `scope["state"]["causet"]`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from .base_session import BaseSession
from .cookie_sessions import CookieSessions, Options, Secret, came_by_https

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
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
    ) -> None:
        self.app = app
        self._sessions = CookieSessions(
            session, secret, Options(wait, strict, cookie_name, cookie_domain, same_site, secure)
        )

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            await self.app(scope, receive, send)
            return
        visit = self._sessions.open(header(scope, b"cookie"))
        scope.setdefault("state", {})["causet"] = visit.session
        is_https = scope.get("scheme") in ("https", "wss") or came_by_https(header(scope, b"x-forwarded-proto"))

        async def send_with_cookies(message: Message) -> None:
            if message["type"] in HEADS:
                added = [(b"set-cookie", it.header().encode()) for it in self._sessions.close(visit, is_https)]
                message = {**message, "headers": [*(message.get("headers") or []), *added]}
            await send(message)

        await self.app(scope, receive, send_with_cookies)


def header(scope: Message, name: bytes) -> str:
    return b",".join(value for given, value in scope["headers"] if given == name).decode("latin-1")
