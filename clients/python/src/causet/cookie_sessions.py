"""Turns a request's cookies into a session, and that session into the cookies of the response.

A response never overwrites a cookie, because a parallel response may have put more into it. It sets
a cookie under a new name, and removes only those that the new one covers.

Many parallel responses would add as many cookies. Each therefore also covers and removes the cookie
that this process last issued for the same request cookies: its *sibling*.
"""

from __future__ import annotations

import re
import threading
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar, Union

from .base_session import BaseSession
from .context import Context
from .cookie import Cookie, canonical, fitted, genuine_cookies, new_name
from .encoding import pieces

MAX_AGE_S = 10 * 24 * 3600  # By default, a cluster waits this long for a member that is down.
# More would make the head of the response too large for a proxy. Later responses go on.
REMOVALS_MAX = 8
SIBLINGS_MAX = 4096

S = TypeVar("S", bound=BaseSession)
# An alias is evaluated, and Python 3.9 has no `|` for types.
Secret = Union[str, bytes, Sequence[Union[str, bytes]]]  # noqa: UP007


@dataclass(frozen=True)
class Options:
    """The settings of a middleware, besides its session and its secret."""

    wait: float = 5.0  # The seconds that a call waits for a missing write before it does without it.
    strict: bool = False  # A call never does without a missing write, and raises `Unsatisfied` at its deadline.
    cookie_name: str = "causet"  # The start of each cookie's name.
    cookie_domain: str | None = None  # For sites under several host names.
    same_site: str = "Lax"
    secure: bool | None = None  # None: the cookie is `Secure` if the request came by HTTPS.

    def __post_init__(self) -> None:
        if type(self.wait) not in (int, float) or not self.wait >= 0:
            raise ValueError(f"wait is a number of seconds, not {self.wait!r}")
        if self.strict not in (True, False) or self.secure not in (True, False, None):
            raise ValueError("strict and secure are True or False")
        if not re.fullmatch(r"[\w-]+", self.cookie_name, re.ASCII):
            raise ValueError(f"cookie_name has letters, digits, _ and -, not {self.cookie_name!r}")
        if self.cookie_domain and not re.fullmatch(r"[\w.-]+", self.cookie_domain, re.ASCII):
            raise ValueError(f"cookie_domain is a host name without a scheme or a port, not {self.cookie_domain!r}")
        if str(self.same_site).lower() not in ("lax", "strict", "none"):
            raise ValueError(f"same_site is Lax, Strict or None, not {self.same_site!r}")

    def new_session(self, shared: S) -> S:
        session = shared.another()
        session.prefer_available, session._wait_s = not self.strict, self.wait
        return session


class SetCookie(NamedTuple):
    """One cookie of a response, with `Path=/` and `HttpOnly`."""

    name: str
    value: str
    max_age: int  # 0 removes the cookie.
    same_site: str
    domain: str | None
    secure: bool

    def header(self) -> str:
        optional = (f"; Domain={self.domain}" if self.domain else "") + ("; Secure" if self.secure else "")
        return (
            f"{self.name}={self.value}; Max-Age={self.max_age}; Path=/; HttpOnly; SameSite={self.same_site}{optional}"
        )


@dataclass(frozen=True)
class Visit(Generic[S]):
    """One request."""

    session: S
    names: list[str]  # Those of its genuine cookies.
    state: tuple[str, int]  # That of the session at the start.


def came_by_https(forwarded_proto: str) -> bool:
    """Anyone can send `X-Forwarded-Proto`, but it only makes the sender's own cookie `Secure`."""
    return forwarded_proto.partition(",")[0].strip().lower() == "https"


def state_of(context: Context) -> tuple[str, int]:
    return canonical(context.tokens), context.waived_until


class CookieSessions(Generic[S]):
    """Any number of threads may use it at once."""

    def __init__(self, session: S, secret: Secret, options: Options) -> None:
        if not isinstance(session, BaseSession):
            raise TypeError(f"session is a causet.Session or a causet.aio.Session, not {type(session).__name__}")
        given: Sequence[Any] = secret if isinstance(secret, (list, tuple)) else [secret]
        if not given or not all(it and isinstance(it, (str, bytes)) for it in given):
            raise ValueError("secret is a text that is not empty, or a list of such texts")
        self._secrets: list[bytes] = [it.encode() if isinstance(it, str) else it for it in given]
        self._shared = session
        self._options = options
        self._lock = threading.Lock()
        self._siblings: OrderedDict[frozenset[str], Cookie] = OrderedDict()

    def open(self, cookie_header: str) -> Visit[S]:
        session = self._options.new_session(self._shared)
        cookies = genuine_cookies(cookie_header, self._options.cookie_name, self._secrets)
        for cookie in cookies:
            absorb(session._context, cookie)
        return Visit(session, [cookie.name for cookie in cookies], state_of(session._context))

    def close(self, visit: Visit[S], is_https: bool) -> list[SetCookie]:
        """Returns no cookie if the session is unchanged."""
        if state_of(visit.session._context) == visit.state:
            return []
        with self._lock:
            cookie, covered = self._issue(visit)
        options = self._options
        attributes = options.same_site, options.cookie_domain, is_https if options.secure is None else options.secure
        removals = (SetCookie(name, "", 0, *attributes) for name in covered[:REMOVALS_MAX])
        return [SetCookie(cookie.name, cookie.value(self._secrets[0]), MAX_AGE_S, *attributes), *removals]

    def _issue(self, visit: Visit[S]) -> tuple[Cookie, list[str]]:
        """Returns the new cookie, and the names of those that it covers."""
        merged, key = Context(), frozenset(visit.names)
        merged.add(visit.session._context.tokens)
        merged.waived_until = visit.session._context.waived_until
        if sibling := self._siblings.pop(key, None):
            absorb(merged, sibling)
        cookie = Cookie(new_name(self._options.cookie_name), fitted(merged.tokens), merged.waived_until)
        if key:  # Requests without a cookie may come from different browsers.
            self._siblings[key] = cookie
        if len(self._siblings) > SIBLINGS_MAX:
            self._siblings.popitem(last=False)
        return cookie, [sibling.name, *visit.names] if sibling else visit.names


def absorb(context: Context, cookie: Cookie) -> None:
    context.add(pieces(cookie.saved))
    context.waived_until = max(context.waived_until, cookie.waived_until)
