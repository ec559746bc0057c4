"""One attempt of a call at one node, with proof that the node received the session's metadata.

A node that gets no metadata serves the request anyway, possibly with old data. A response therefore counts only if each
channel that the request relied on is proven:

- The node echoes the `Causal-Metadata` header of a request, unless the metadata exceeds 8 KiB.
- A PUT, a PATCH or a batch cannot succeed without its body.
- In all other cases, a probe goes first. It has malformed content in the channel, which the node rejects with a known
  error only if the content arrives.

A read can be repeated, so it hopes for the echo. A write does so only if the node's last response had one.

"Token" in this module means a metadata token. `Node` adds the access token.
"""

from __future__ import annotations

from typing import NamedTuple

from .context import Context
from .errors import REJECTIONS, Happened
from .node import Answer, Failure, Node, Request
from .patience import Limits
from .route import WITH_BODY, Envelope, Route

KEY_MAX_CHARS = 1024  # No node accepts a longer key, whatever its settings.
MALFORMED = "0"  # JSON that is neither metadata nor a request body.
NO_VERSION = b'{"stamp":1,"clocks":{}}'  # Metadata that is not the version of any key, present or absent.
BATCH_GET, BATCH_WRITE = "/batch/get", "/batch/write"


class Operation(NamedTuple):
    """A request without its metadata."""

    method: str
    path: str
    members: bytes = b""  # JSON fields of the body, each followed by a comma. There is no header for them.
    once: bool = False  # The operation must not be applied twice.
    replicas: int | None = None  # The write concern.
    if_exists: bool = False  # A 404 rejects this patch.
    # These members lack each `force` that only `prefer_available` has added. An attempt falls back
    # on them after a refusal. None means that there is no such `force`.
    unforced: bytes | None = None

    @property
    def is_read(self) -> bool:
        return self.method == "GET" or self.path == BATCH_GET

    @property
    def has_optional_body(self) -> bool:
        """True for a delete that may lose its members on the way, so they need no probe."""
        return self.unforced == b""

    @property
    def needs_body(self) -> bool:
        return bool(self.members) and not self.has_optional_body

    def may_concern_force(self, status: int) -> bool:
        """True if a node that has refused the operation so may take it without `force`. Nothing was applied.

        A forced delete needs room in the request and in the store, and some proxies refuse the body of a DELETE.
        """
        return (status >= 400 and status != 401) if self.has_optional_body else status in (413, 507)

    def request(self, envelope: Envelope) -> Request:
        body = b""
        if self.members or envelope.body:
            token = envelope.body[0] if envelope.body else "null"
            body = b'{%s"causal-metadata":%s}' % (self.members, token.encode())
        return Request(self.method, self.path, body, ",".join(envelope.header), replicas=self.replicas)

    def dry_run(self, method: str) -> Operation:
        """Returns an operation that changes nothing, with the same target and the same need of a grant.

        A read is simply made once more. A write becomes a write with `method`, under a condition that never holds.
        A batch becomes empty.
        """
        if self.method == "POST":
            return Operation("POST", self.path, b'"keys":[],' if self.is_read else b'"writes":[],')
        if self.method == "GET":
            return self
        value = b'"value":null,' if method == "PUT" else b""
        return Operation(method, self.path, b'%s"if-unchanged":%s,' % (value, NO_VERSION))


class Needed:
    """The session's tokens at the start of a call. Later ones are left out, so that merging comes to an end."""

    def __init__(self, tokens: frozenset[str], context: Context) -> None:
        self.tokens = tokens
        self.context = context

    def replace(self, covered: list[str], answer: Answer) -> None:
        self.tokens = self.tokens.difference(covered) | {answer.token}
        self.context.learn(answer.token, covered, answer.members)


class Undeliverable(Exception):
    """The path to the node cannot carry the request. Nothing was applied."""


class Rejected(Exception):
    """A response that does not serve the call, and that a retry at the same node would not change."""

    def __init__(self, answer: Answer) -> None:
        super().__init__(answer)
        self.answer = answer


class Attempt:
    def __init__(self, node: Node, route: Route, limits: Limits, needed: Needed) -> None:
        self._node = node
        self._route = route
        self._limits = limits
        self._needed = needed

    async def run(self, operation: Operation) -> Answer:
        """Executes the operation, or raises `Failure`, `Rejected`, `Undeliverable` or `HandshakeFailed`."""
        try:
            return await self._run(operation)
        except Rejected as rejected:
            if operation.unforced is None or not operation.may_concern_force(rejected.answer.status):
                raise
            return await self._run(operation._replace(members=operation.unforced, unforced=None))

    async def _run(self, operation: Operation) -> Answer:
        while True:
            if self._loses_body(operation):
                raise Undeliverable(self._route.obstacle())
            envelope = self._route.pack(operation.method, self._needed.tokens)
            if len(envelope.tokens) < len(self._needed.tokens):
                await self._merge(operation)
            elif answer := await self._exchange(operation, envelope):
                if str(answer.members.get("error")) in REJECTIONS or (operation.if_exists and answer.status == 404):
                    raise Rejected(answer)
                return answer

    async def _merge(self, operation: Operation) -> None:
        """Replaces several tokens by one: the metadata of a response covers every token of its request."""
        try:
            # A PUT is safe even if a proxy drops its body, but a full store takes only removals.
            await self._merge_by(operation.dry_run("PUT"))
        except Rejected as rejected:
            if rejected.answer.status != 507 or operation.method not in ("DELETE", "PATCH"):
                raise
            await self._merge_by(operation.dry_run("DELETE"))

    async def _merge_by(self, dry_run: Operation) -> None:
        envelope = self._route.pack(dry_run.method, self._needed.tokens)
        if len(envelope.tokens) < 2 or self._loses_body(dry_run):
            raise Undeliverable(self._route.obstacle())
        try:
            await self._exchange(dry_run, envelope)
        except Failure as failure:
            failure.happened = Happened.NO
            raise

    def _loses_body(self, operation: Operation) -> bool:
        return operation.needs_body and operation.method in self._route.bodiless

    async def _exchange(self, operation: Operation, envelope: Envelope) -> Answer | None:
        """Returns None if nothing was applied, and more is now known about the route."""
        try:
            return await self._probe_and_send(operation, envelope)
        except Rejected as rejected:
            status = rejected.answer.status
            # A proxy's 400 may also concern an optional body, which is given up first.
            is_vague = status == 400 and rejected.answer.is_foreign and not operation.has_optional_body
            may_concern_header = status in (431, 494) or is_vague
            if not (envelope.header and may_concern_header):
                raise
            self._route.header_rejected(envelope, status)
            return None

    async def _probe_and_send(self, operation: Operation, envelope: Envelope) -> Answer | None:
        request = operation.request(envelope)
        uses_body = operation.needs_body or envelope.body
        if uses_body and request.method not in WITH_BODY and not await self._body_arrives(operation):
            self._route.bodiless.append(request.method)
            return None
        is_read = operation.is_read
        expects_echo = is_read if self._node.echoes is None else self._node.echoes
        probes_header = envelope.header and not expects_echo
        if probes_header and not await self._header_arrives(request):
            self._route.header_removed()
            return None
        answer = await self._send(request)
        if envelope.header:
            self._node.echoes = answer.has_echo
        if not envelope.header or probes_header or answer.has_echo:
            self._needed.replace(envelope.tokens, answer)
        elif not is_read and answer.status < 300:
            # The write cannot be undone, but the session keeps the tokens of the header.
            self._needed.replace(envelope.body, answer)
        else:
            return None
        return answer

    async def _header_arrives(self, request: Request) -> bool:
        # A PUT without a value needs the grant to write, and cannot write.
        method = "PUT" if request.method in ("DELETE", "PATCH") else request.method
        probe = Request(method, request.path, b"" if method == "GET" else b"{}", f"{request.metadata},{MALFORMED}")
        return await self._arrives(probe, "causal-metadata is malformed")

    async def _body_arrives(self, operation: Operation) -> bool:
        # Without its body, the probe would be a valid DELETE, so it names a key that cannot exist.
        path = operation.path + ("-" * KEY_MAX_CHARS if operation.method == "DELETE" else "")
        probe = Request(operation.method, path, MALFORMED.encode(), "")
        try:
            return await self._arrives(probe, "Request body is not a JSON object")
        except Rejected:
            # Some proxies reject a body that others would drop.
            if self._route.prefers_body and not operation.needs_body:
                return False
            raise

    async def _arrives(self, probe: Request, expected_error: str) -> bool:
        try:
            await self._send(probe)
        except Failure as failure:
            failure.happened = Happened.NO
            raise
        except Rejected as rejected:
            if rejected.answer.status != 400 or rejected.answer.is_foreign:
                raise
            return bool(rejected.answer.members["error"] == expected_error)
        return False

    async def _send(self, request: Request) -> Answer:
        try:
            answer = await self._node.ask(request, self._limits)
        except Failure as failure:
            if failure.status is None:
                self._route.connection_failed()
            elif failure.status == 502:
                self._route.gateway_failed()
            if Operation(request.method, request.path).is_read:
                failure.happened = Happened.NO
            raise
        if not answer.token:
            raise Rejected(answer)
        return answer
