"""One node: its address, the connections that are kept to it, and a single attempt to ask it."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import socket
import struct
import time
from typing import Any, Dict, List, NamedTuple, Optional, cast

from .access_token import Bearer
from .credential_file import ACCESS_TOKEN
from .credentials import Credentials
from .dialer import Dialer
from .errors import Happened
from .event_stream import EventStream, is_event_stream
from .patience import Limits, Missing, Patience, PatientSocket
from .values import decode

WAIT_NEEDS = 2.0  # With fewer seconds left, a node is asked not to wait: its reason says more than a timeout.
LEVEL_BLOCKED = "Nodes must be up and upgraded to raise the level"
OWNERS_OUTDATED = "Nodes must be upgraded for this request"

ADDRESS = re.compile(
    r"(?:http(?P<tls>s)?://)?(?:\[(?P<ipv6>[\da-f:.]+)\]|(?P<host>[^\s/:?#@\[\]]+)):(?P<port>\d{1,5})/?", re.I
)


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
    is_foreign: bool  # The body is not that of a node.
    has_echo: bool  # The response has a `Causal-Metadata` header.
    has_oversized: bool  # A value may contain a `values.Oversized`.
    stream: Optional[EventStream] = None  # The receiver must close it.

    @property
    def token(self) -> str:
        return json.dumps(self.members["causal-metadata"], separators=(",", ":"))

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

    def __init__(self, address: str, credentials: Credentials = Credentials()) -> None:
        self._kept: List[http.client.HTTPConnection] = []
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
        if credentials.has_trust and "://" not in address:  # A forgotten scheme must not mean plaintext.
            raise ValueError(f"a CA file was given, but {authority} has no scheme; write https://{authority}")
        self.name = f"https://{authority}" if parts["tls"] else f"http://{authority}"
        self._tls = credentials.tls if parts["tls"] else None
        self._access_token = credentials.access_token
        self._dialer = Dialer(self.host, self.port)
        self.rests_until = 0.0  # After a failure, by `time.monotonic`.
        self.is_silent = False  # Whether its latest attempt got no response.
        self.echoes: Optional[bool] = None  # Whether it echoed the latest `Causal-Metadata` header.

    def __del__(self) -> None:
        self._close()

    def ask(self, request: Request, limits: Limits) -> Answer:
        """After a 401, which has no effect, sends the request again if there is another access token to try."""
        source = self._access_token
        if source is None:
            return self._ask_once(request, None, limits)
        rejected: List[Bearer] = []
        bearer = source.current()
        while (answer := self._ask_once(request, bearer, limits)).status == 401:
            rejected.append(bearer)
            if (alternative := source.alternative(rejected)) is None:
                return answer
            bearer = alternative
        # Other statuses may come from a proxy, or precede the node's check of the token.
        if answer.status in (200, 201, 404, 409):
            source.confirm(bearer)
        return answer

    def _ask_once(self, request: Request, bearer: Optional[Bearer], limits: Limits) -> Answer:
        """One request, which is over at the deadline or after a long silence."""
        connection = self._connection()
        happened = Happened.NO
        began = time.monotonic()
        try:
            if connection.sock is None:
                self._connect(connection, limits)
            sock = cast(PatientSocket, connection.sock)
            # The node's wait for other replicas adds to its silence.
            sock.patience = Patience(limits._replace(step=limits.step + bool(request.replicas)), time.monotonic())
            sock.patience.left(time.monotonic())  # Nothing is sent after the deadline.
            happened = Happened.MAYBE
            send(connection, request, bearer, limits)
            response = connection.getresponse()
            if request.is_stream and is_event_stream(response):
                return Answer(200, {}, False, False, False, EventStream(sock, response, time.monotonic() - began))
            with response:
                if response.status < 300:
                    happened = Happened.YES
                text = response.read()
        except BaseException as error:
            connection.close()
            if isinstance(error, (OSError, http.client.HTTPException)):
                raise Failure(getattr(error, "strerror", None) or str(error) or repr(error), happened) from error
            raise
        if not response.will_close:
            self._kept.append(connection)
        return judged(request, response, text)

    def _connection(self) -> http.client.HTTPConnection:
        """One that was kept, unless the node has closed it; else a new one."""
        if self._process != os.getpid():  # After a fork they are still the parent's.
            self._close()
            self._process = os.getpid()
        with contextlib.suppress(IndexError):
            while True:
                kept = self._kept.pop()
                if is_open(kept.sock):
                    return kept
                kept.close()
        return http.client.HTTPConnection(self.host, self.port)

    def _connect(self, connection: http.client.HTTPConnection, limits: Limits) -> None:
        connected = self._dialer.connect(limits.step, limits.deadline)
        with connected:  # The patient socket takes the connection over, unless it cannot be made.
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # To close it is to cut it off: nothing of a request that was given up arrives later.
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if self._tls is None:
                connection.sock = PatientSocket(connected)
                return
            connection.sock = secured = self._tls.wrap(connected, self.host)
        secured.patience = Patience(limits, time.monotonic())
        self._tls.handshake(secured)

    def _close(self) -> None:
        while self._kept:
            self._kept.pop().close()


def is_open(sock: socket.socket) -> bool:
    """Whether a connection on which nothing is expected still stands."""
    sock.settimeout(0)
    try:
        sock.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return True
    except OSError:
        pass
    return False


def send(connection: http.client.HTTPConnection, request: Request, bearer: Optional[Bearer], limits: Limits) -> None:
    connection.putrequest(request.method, request.path, skip_accept_encoding=True)
    if bearer:
        connection.putheader("Authorization", bearer.header)
    if request.body:
        connection.putheader("Content-Length", str(len(request.body)))
    if preferred := preferences(request, limits):
        connection.putheader("Prefer", ", ".join(preferred))
    connection.putheader("Cache-Control", "no-cache")
    if request.metadata:
        connection.putheader("Causal-Metadata", request.metadata)
    with contextlib.suppress(ConnectionError):  # A node that takes no more may have said why.
        connection.endheaders(request.body)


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


def judged(request: Request, response: http.client.HTTPResponse, text: bytes) -> Answer:
    """An answer that asking again would not change; else a `Failure`."""
    members, has_oversized = decode(text)
    status = response.status
    is_foreign = not isinstance(members, dict) or not is_from_node(status, members)
    if not isinstance(members, dict):  # Another server has answered, such as a proxy.
        members = {"error": response.reason}
    answer = Answer(status, members, is_foreign, "Causal-Metadata" in response.headers, has_oversized)
    age = response.getheader("Age", "").lstrip("0")
    if request.method == "GET" and age.isdigit():
        raise Failure(f"{status} from a cache, {age} s old", Happened.NO, answer)
    if status == 507 or (status < 500 and status not in (408, 429)):
        return answer
    # A node that says when to try again has done nothing.
    is_sure = status < 500 or (status == 503 and response.getheader("Retry-After") is not None)
    happened = Happened.NO if is_sure or answer.needs_upgrade(request.method) else Happened.MAYBE
    nodes = f": {members['nodes']}" if "nodes" in members else ""
    raise Failure(f"{status} {members.get('error', response.reason)}{nodes}", happened, answer)
