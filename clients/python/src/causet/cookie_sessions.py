"""Turns a request's cookies into a session, and that session into the cookies of the response.

`clients/cookie.md` has the rules. A response sets a cookie only if that protects a write, and
removes only those that its new one covers.

The parallel responses of one process to one browser are *siblings*. The cookie of one that has
written covers those of the earlier ones, and avoids their names.
"""

from __future__ import annotations

import re
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypeVar, Union

from .base_session import BaseSession
from .context import Context, State
from .cookie import Cookie, fitted, genuine_cookies, size_of
from .cookie_names import CookieNames
from .shared_caches import private_headers

MAX_AGE_S = 10 * 24 * 3600  # By default, a cluster waits this long for a member that is down.
# A proxy may limit the head of a response to 4 KiB. Later responses go on with the removals.
HEADERS_MAX_BYTES = 3700
REMOVALS_BYTES = 2000
EXPIRES = "; expires=Thu, 01 Jan 1970 00:00:00 GMT"  # Django adds this to each cookie.
SIBLINGS_MAX = 4096

S = TypeVar("S", bound=BaseSession)
# An alias is evaluated, and Python 3.9 has no `|` for types.
Secret = Union[str, bytes, Sequence[Union[str, bytes]]]  # noqa: UP007


@dataclass(frozen=True)
class Options:
    """The settings of a middleware, besides its session and its secret."""

    wait: float = 5.0  # The seconds that a call waits for a missing write before it skips it.
    strict: bool = False  # A call never skips a missing write, and raises `Unsatisfied` at its deadline.
    cookie_name: str = "causet"  # The start of each cookie's name.
    cookie_domain: str | None = None  # For sites under several host names.
    same_site: str = "Lax"
    secure: bool | None = None  # None: the cookie is `Secure` if the request came by HTTPS.
    exempt: Sequence[str] = ()  # No response sets the cookie if its path starts with one of these.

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
        if not isinstance(self.exempt, (list, tuple)) or not all(str(it).startswith("/") for it in self.exempt):
            raise ValueError(f"exempt is a list of paths that start with /, not {self.exempt!r}")

    def new_session(self, shared: S) -> S:
        session = shared.another()
        session.prefer_available, session._wait_s = not self.strict, self.wait
        session._fails_fast = True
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


class Update(NamedTuple):
    """The changes to the headers of a response."""

    cookies: Sequence[SetCookie]
    replaced: Mapping[str, str]  # By name in lower case.

    def headers(self) -> list[tuple[str, str]]:
        return [*self.replaced.items(), *(("set-cookie", it.header()) for it in self.cookies)]


NO_UPDATE = Update((), {})


class Visit(Generic[S]):
    """One request."""

    def __init__(self, session: S, cookie_header: str, cookies: list[Cookie]) -> None:
        self.session = session
        self.cookie_header = cookie_header
        self.cookies = cookies  # The genuine ones.
        self.tokens = session._context.tokens
        self.waived_until = session._context.waived_until

    def first_state(self) -> State:
        context = Context()
        context.add(self.tokens)
        return context.state._replace(waived_until=self.waived_until)


class Siblings(NamedTuple):
    latest: State
    names: frozenset[str]


def came_by_https(forwarded_proto: str) -> bool:
    """Anyone can send `X-Forwarded-Proto`, but it only makes the sender's own cookie `Secure`."""
    return forwarded_proto.partition(",")[0].strip().lower() == "https"


def has_waited_in_vain(before: State, after: State) -> bool:
    """True if the cookie must record a wait, so that the next request does not repeat it."""
    is_new = bool(before.opaque) or any(last > before.waived_until for last in before.entries.values())
    return after.waived_until > before.waived_until and (is_new or not before.waived_until)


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
        self._exempt = tuple(options.exempt)
        self._names = CookieNames(options.cookie_name)
        self._lock = threading.Lock()
        self._siblings: OrderedDict[frozenset[Cookie], Siblings] = OrderedDict()

    def open(self, cookie_header: str) -> Visit[S]:
        session = self._options.new_session(self._shared)
        cookies = genuine_cookies(cookie_header, self._options.cookie_name, self._secrets)
        for cookie in cookies:
            session._context.add(cookie.tokens())
            session._context.waived_until = max(session._context.waived_until, cookie.waived_until)
        return Visit(session, cookie_header, cookies)

    def is_exempt(self, path: str) -> bool:
        return path.startswith(self._exempt)

    def close(self, visit: Visit[S], is_https: Callable[[], bool], header: Callable[[str], str]) -> Update:
        """`header` returns the response's header with this name in lower case, or an empty text."""
        context = visit.session._context
        has_waived = context.waived_until != visit.waived_until
        if context.tokens == visit.tokens and not has_waived:
            return NO_UPDATE
        has_written = context.has_written or (has_waived and has_waited_in_vain(visit.first_state(), context.state))
        if not (has_written or context.report.lost or self._has_read_more(visit)):
            return NO_UPDATE
        replaced = private_headers(header)
        if replaced and not has_written:
            return NO_UPDATE
        state = context.state
        cookie = self._issue_write(visit, state) if has_written else self._issue(visit, state, False)
        # A parallel response may have written under the name of one of the request's cookies.
        covered = [it.name for it in visit.cookies if has_written or it.name not in self._names.of_writes]
        headers = self._headers(cookie, [name for name in covered if name != cookie.name], is_https)
        return Update(headers, replaced)

    def _has_read_more(self, visit: Visit[S]) -> bool:
        context = visit.session._context
        if self._options.strict:
            return context.state != visit.first_state()
        return not context.is_stable and context.state.names_more_than(visit.first_state())

    def _issue(self, visit: Visit[S], state: State, has_written: bool, taken: frozenset[str] = frozenset()) -> Cookie:
        saved = fitted(state)
        size = size_of(self._options.cookie_name, saved, state.waived_until)
        # The header may also have cookies with these names that another secret has signed.
        return Cookie(self._names.draw(has_written, size, visit.cookie_header, taken), saved, state.waived_until)

    def _issue_write(self, visit: Visit[S], state: State) -> Cookie:
        key = frozenset(visit.cookies)
        with self._lock:
            siblings = self._siblings.pop(key, None)
            # Requests without a cookie may come from different browsers, so they share only names.
            if siblings and key:
                state = merged(state, siblings.latest)
            taken = siblings.names if siblings else frozenset()
            cookie = self._issue(visit, state, True, taken)
            self._siblings[key] = Siblings(state, frozenset([cookie.name]) | (set() if cookie.name in taken else taken))
            if len(self._siblings) > SIBLINGS_MAX:
                self._siblings.popitem(last=False)
        return cookie

    def _headers(self, cookie: Cookie, covered: list[str], is_https: Callable[[], bool]) -> list[SetCookie]:
        options = self._options
        attributes = options.same_site, options.cookie_domain, is_https() if options.secure is None else options.secure
        new = SetCookie(cookie.name, cookie.value(self._secrets[0]), MAX_AGE_S, *attributes)
        removals = [SetCookie(name, "", 0, *attributes) for name in covered]
        if len(removals) > 1:
            room = min(REMOVALS_BYTES, HEADERS_MAX_BYTES - len(new.header()))
            del removals[max(1, room // len(f"Set-Cookie: {removals[0].header()}{EXPIRES}\r\n")) :]
        return [new, *removals]


def merged(one: State, other: State) -> State:
    known = one.known.merged(other.known) if one.known and other.known else one.known or other.known
    return State(known, one.opaque | other.opaque, max(one.waived_until, other.waived_until))
