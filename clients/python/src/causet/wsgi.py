"""Middleware for Flask and other WSGI applications.

    app.wsgi_app = CausalMiddleware(app.wsgi_app, session=causet.Session(nodes), secret=secret)

A handler then uses `request.environ["causet"]`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .cookie_sessions import CookieSessions, Options, Secret, came_by_https
from .session import Session

StartResponse = Callable[..., Any]
Application = Callable[[dict[str, Any], StartResponse], Iterable[bytes]]


class CausalMiddleware:
    """Gives each request its user's session. The arguments are those of `causet.asgi.CausalMiddleware`.

    The cookie covers the calls that have ended when the application calls `start_response`.
    """

    def __init__(
        self,
        app: Application,
        *,
        session: Session,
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

    def __call__(self, environ: dict[str, Any], start_response: StartResponse) -> Iterable[bytes]:
        visit = self._sessions.open(environ.get("HTTP_COOKIE", ""))
        environ["causet"] = visit.session
        if self._sessions.is_exempt(path_of(environ)):
            return self.app(environ, start_response)

        def is_https() -> bool:
            return environ.get("wsgi.url_scheme") == "https" or came_by_https(environ.get("HTTP_X_FORWARDED_PROTO", ""))

        def start_with_cookies(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            def header(name: str) -> str:
                return ",".join(value for given, value in headers if given.lower() == name)

            update = self._sessions.close(visit, is_https, header)
            kept = [it for it in headers if it[0].lower() not in update.replaced]
            added = [(name.title(), value) for name, value in update.headers()]
            return start_response(status, [*kept, *added], *([exc_info] if exc_info else []))

        return self.app(environ, start_with_cookies)


def path_of(environ: dict[str, Any]) -> str:
    """WSGI presents the bytes of a path as Latin-1."""
    path: str = environ.get("SCRIPT_NAME", "") + environ.get("PATH_INFO", "")
    return path.encode("latin-1", "replace").decode("utf-8", "replace")
