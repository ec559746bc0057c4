"""One node: its address, the connections that are kept to it, and a single attempt to ask it."""

from __future__ import annotations

import ipaddress
import os
import re
import socket
import time
from typing import Any, Dict, List, NamedTuple, Optional

from .access_token import Bearer
from .blocking import BlockingRuntime
from .credential_file import ACCESS_TOKEN
from .credentials import Credentials
from .dialer import Dialer
from .errors import Happened
from .event_stream import EventStream, is_event_stream
from .patience import Limits, Missing, Patience
from .readiness import is_ready
from .runtime import Connection, Head, Runtime
from .values import compact, decode

WAIT_NEEDS = 2.0  # With fewer seconds left, a node is asked not to wait: its reason says more than a timeout.
KEPT_MAX = 256  # Further idle connections are closed, so that a burst does not keep the node's slots.
LEVEL_BLOCKED = "Nodes must be up and upgraded to raise the level"
OWNERS_OUTDATED = "Nodes must be upgraded for this request"

ADDRESS = re.compile(
    r"(?:http(?P<tls>s)?://)?(?:\[(?P<ipv6>[\da-f:.]+)\]|(?P<host>[^\s/:?#@\[\]]+)):(?P<port>\d{1,5})/?", re.I
)


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


class Request(NamedTuple):
    method: str
    path: str
    body: bytes
    metadata: str  # For the header `Causal-Metadata`. Empty: there is no such header.
    is_stream: bool = False  # A response of server-sent events is left open, as `Answer.stream`.
    replicas: Optional[int] = None


class Answer(NamedTuple):
    status: int
    members: Dict[str, Any]
    token: str  # The JSON text of `causal-metadata`. Empty: the response has none.
    is_foreign: bool  # The body is not that of a node.
    has_echo: bool  # The response has a `Causal-Metadata` header.
    has_oversized: bool  # A value may contain a `values.Oversized`.
    stream: Optional[EventStream] = None  # The receiver must close it.

    @property
    def is_unsatisfied(self) -> bool:
        return self.status == 503 and str(self.members.get("error")).startswith("Causal dependencies not satisfied")

    def needs_upgrade(self, method: str) -> bool:
        """True for a 503 whose `nodes` keep a patch from being served. Nothing was written."""
        error = self.members.get("error")
        is_for_patch = error == LEVEL_BLOCKED or (error == OWNERS_OUTDATED and method == "PATCH")
        return self.status == 503 and is_for_patch


class Failure(Exception):
    """An attempt has brought no answer. Another node may have one."""

    def __init__(self, said: str, happened: Happened, answer: Optional[Answer] = None) -> None:
        super().__init__(said)
        self.said = said
        self.happened = happened
        self.answer = answer  # None: no complete response has arrived.
        self.status = answer.status if answer else None

    @property
    def is_timeout(self) -> bool:
        return isinstance(self.__cause__, (TimeoutError, socket.timeout))


class Node:
    """May be asked by several threads at once: each request has a connection to itself."""

    def __init__(self, address: str, credentials: Credentials = Credentials(), runtime: Runtime = BlockingRuntime()) -> None:
        self._runtime = runtime
        self._kept: List[Connection] = []
        self._process = os.getpid()
        if "@" in address or ACCESS_TOKEN.search(address):
            raise ValueError("a node's address has a user name or a token; give the token separately")
        parts = ADDRESS.fullmatch(address.strip())
        if parts is None or int(parts["port"]) > 65535:
            scheme = "https" if address.strip().lower().startswith("https:") else "http"
            raise ValueError(f"a node is written {scheme}://HOST:PORT, without path or user, not {address!r}")
        self.host = parts["ipv6"] or parts["host"]
        self.port = int(parts["port"])
        authority = f"[{self.host}]:{self.port}" if parts["ipv6"] else f"{self.host}:{self.port}"
        # A forgotten scheme must not mean plaintext.
        lacks_scheme = "://" not in address
        guards_token = lacks_scheme and credentials.access_token is not None and not is_loopback(self.host)
        uses_tls = bool(parts["tls"]) or guards_token
        if credentials.has_trust and lacks_scheme and not uses_tls:
            raise ValueError(f"a CA file was given, but {authority} has no scheme; write https://{authority}")
        self.name = f"https://{authority}" if uses_tls else f"http://{authority}"
        self._tls = credentials.tls if uses_tls else None
        self._access_token = credentials.access_token
        self._dialer = Dialer(self.host, self.port, runtime)
        self._authority = authority if authority.isascii() else f"{self.host.encode('idna').decode()}:{self.port}"
        self.rests_until = 0.0  # After a failure, by `time.monotonic`.
        self.responded_at = float("-inf")
        self.is_silent = False  # Whether its latest attempt got no response.
        self.echoes: Optional[bool] = None  # Whether it echoed the latest `Causal-Metadata` header.

    def __del__(self) -> None:
        self.close_idle()

    async def ask(self, request: Request, limits: Limits) -> Answer:
        """After a 401, which has no effect, sends the request again if there is another access token to try."""
        source = self._access_token
        if source is None:
            return await self._ask_once(request, None, limits)
        rejected: List[Bearer] = []
        bearer = source.current()
        while (answer := await self._ask_once(request, bearer, limits)).status == 401:
            rejected.append(bearer)
            if (alternative := source.alternative(rejected)) is None:
                return answer
            bearer = alternative
        # Other statuses may come from a proxy, or precede the node's check of the token.
        if answer.status in (200, 201, 404, 409):
            source.confirm(bearer)
        return answer

    async def _ask_once(self, request: Request, bearer: Optional[Bearer], limits: Limits) -> Answer:
        """One request, which is over at the deadline or after a long silence."""
        connection = self._kept_connection()
        happened = Happened.NO
        began = now = time.monotonic()
        try:
            if connection is None:
                connection = await self._connect(limits)
                now = time.monotonic()
            # The node's wait for other replicas adds to its silence.
            patience = Patience(limits._replace(step=limits.step + 1) if request.replicas else limits, now)
            patience.left(now)  # Nothing is sent after the deadline.
            happened = Happened.MAYBE
            headers = headers_of(self._authority, request, bearer, limits)
            head = await connection.request(request.method, request.path, headers, request.body, patience)
            if request.is_stream and is_event_stream(head):
                return Answer(200, {}, "", False, False, False, EventStream(connection, time.monotonic() - began))
            if head.status < 300:
                happened = Happened.YES
            text = await connection.read_body(patience)
        except BaseException as error:
            if connection:
                connection.socket.close()
            if isinstance(error, OSError):
                raise Failure(error.strerror or str(error) or repr(error), happened) from error
            raise
        if connection.is_reusable and len(self._kept) < KEPT_MAX:
            self._kept.append(connection)
        else:
            connection.socket.close()
        self.responded_at = time.monotonic()
        return judged(request, head, text)

    def _kept_connection(self) -> Optional[Connection]:
        """One that was kept, unless the node has closed it."""
        if self._process != os.getpid():  # After a fork they are still the parent's.
            self.close_idle()
            self._process = os.getpid()
        try:
            while is_ready((kept := self._kept.pop()).socket, 0):  # Nothing is expected on it but its end.
                kept.socket.close()
        except IndexError:
            return None
        return kept

    async def _connect(self, limits: Limits) -> Connection:
        channel = await self._dialer.connect(limits.step, limits.deadline)
        try:
            if self._tls:
                channel = await self._tls.secure(channel, self.host, Patience(limits, time.monotonic()))
        except BaseException:
            channel.socket.close()
            raise
        return self._runtime.speak_http(channel)

    def close_idle(self) -> None:
        while self._kept:
            self._kept.pop().socket.close()


def headers_of(authority: str, request: Request, bearer: Optional[Bearer], limits: Limits) -> Dict[str, str]:
    headers = {"Host": authority, "Cache-Control": "no-cache"}
    if bearer:
        headers["Authorization"] = bearer.header
    if request.body:
        headers["Content-Length"] = str(len(request.body))
    if preferred := preferences(request, limits):
        headers["Prefer"] = ", ".join(preferred)
    if request.metadata:
        headers["Causal-Metadata"] = request.metadata
    return headers


def preferences(request: Request, limits: Limits) -> List[str]:
    preferred = []
    # A node that lacks what was seen may get it meanwhile. It gives up before it is given up.
    if limits.deadline - time.monotonic() < WAIT_NEEDS:
        preferred.append("wait=0")
    elif limits.missing != Missing.REFUSE:
        preferred.append("wait=1")
    if limits.missing == Missing.WAIVE:
        preferred.append("available")
    if request.replicas:
        preferred.append(f"replicas={request.replicas}")
    return preferred


def is_from_node(status: int, members: Dict[str, Any]) -> bool:
    """Many gateways have an `error` in their 404 too, so its text decides."""
    if "causal-metadata" in members:
        return True
    return members.get("error") == "No such route" if status == 404 else "error" in members


def judged(request: Request, response: Head, text: bytes) -> Answer:
    """An answer that asking again would not change; else a `Failure`."""
    members, has_oversized = decode(text)
    status = response.status
    is_foreign = not isinstance(members, dict) or not is_from_node(status, members)
    if not isinstance(members, dict):  # Another server has answered, such as a proxy.
        members = {"error": response.reason}
    token = compact(members["causal-metadata"]) if "causal-metadata" in members else ""
    answer = Answer(status, members, token, is_foreign, "causal-metadata" in response.headers, has_oversized)
    age = response.headers.get("age", "").lstrip("0")
    if request.method == "GET" and age.isdigit():
        raise Failure(f"{status} from a cache, {age} s old", Happened.NO, answer)
    if status == 507 or (status < 500 and status not in (408, 429)):
        return answer
    # A node that says when to try again has done nothing.
    is_sure = status < 500 or (status == 503 and "retry-after" in response.headers)
    happened = Happened.NO if is_sure or answer.needs_upgrade(request.method) else Happened.MAYBE
    nodes = f": {members['nodes']}" if "nodes" in members else ""
    raise Failure(f"{status} {members.get('error', response.reason)}{nodes}", happened, answer)
