"""The state of a session, and the path by which all its calls reach the nodes."""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Awaitable, Iterable
from typing import Any, ClassVar, TypeVar

from .access_token import token_source
from .attempt import Needed, Operation
from .cluster import Cluster
from .context import Context
from .credentials import Credentials
from .encoding import body_members, compared, count, entry, path, pieces
from .errors import KeyChanged
from .node import Answer
from .patch import is_repeatable
from .report import Report
from .runtime import Runtime
from .waiver import Waiver
from .watch_source import WatchSource
from .writes import ANYHOW, Delete, Known, Patch, Touch, Write, content_of

S = TypeVar("S", bound="BaseSession")


class BaseSession:
    """The common part of `causet.Session` and `causet.aio.Session`."""

    _runtime: ClassVar[Runtime]

    def __init__(
        self,
        nodes: str | Iterable[str],
        deadline: float = 10.0,
        *,
        token: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        ssl_context: ssl.SSLContext | None = None,
        prefer_available: bool = False,
    ) -> None:
        credentials = Credentials(token_source(token, token_file), ca_file, ssl_context)
        del token  # Error reporters show the variables of a traceback.
        if not deadline > 0:
            raise ValueError(f"deadline is a number of seconds above 0, not {deadline!r}")
        self.deadline = deadline
        self._cluster = Cluster([nodes] if isinstance(nodes, str) else nodes, credentials, self._runtime)
        self.prefer_available = prefer_available
        self._context = Context()
        self._wait_s = 0.0  # With `prefer_available`, a call first waits this long for a missing write.
        self._fails_fast = False  # During an outage of all nodes, a call fails at once.

    @property
    def report(self) -> Report:
        """The facts of the latest response besides its result: missing and lost writes, and the count of replicas."""
        return self._context.report

    @property
    def may_be_stale(self) -> bool:
        """True once a call has been served without a write that the session had seen, and that is missing or lost."""
        return self._context.has_waived or self.report.lost is not None

    def merge(self, other: BaseSession) -> None:
        """From now on this session is shown nothing older than what the other one has seen until now, either."""
        self._context.add(other._context.tokens)
        self._context.has_written |= other._context.has_written

    def save(self) -> str:
        """What this session has seen, as text, for `restore`: in a file or a message, but never unsigned in a cookie."""
        return f"[{','.join(sorted(self._context.tokens))}]"

    def restore(self, saved: str) -> None:
        """The same as `merge`, with a session that was saved."""
        self._context.add(pieces(saved))

    def another(self: S) -> S:  # noqa: PYI019 - Python 3.9 has no `Self`.
        """A session that has seen nothing, over the same connections: a server can afford one for each of its users."""
        session = object.__new__(type(self))  # `copy.copy` would take four times as long.
        vars(session).update(vars(self))
        session._context = Context()
        return session

    def _needed(self) -> Needed:
        return Needed(self._context.tokens, self._context)

    def _watch_source(self, prefix: str, values: bool) -> WatchSource:
        return WatchSource(self._cluster, prefix, values, self.deadline)

    def _forces_by_default(self, write: Write) -> bool:
        is_plain_delete = isinstance(write, Delete) and write.force is None and write.if_unchanged is ANYHOW
        return is_plain_delete and self.prefer_available

    def _ask(
        self,
        method: str,
        target: str,
        replicas: int | None = None,
        unforced: dict[str, Any] | None = None,
        **members: Any,
    ) -> Awaitable[Answer]:
        return self._ask_by(time.monotonic() + self.deadline, method, target, members, replicas, unforced)

    def _ask_by(
        self,
        ends: float,
        method: str,
        target: str,
        members: dict[str, Any],
        replicas: int | None,
        unforced: dict[str, Any] | None,
    ) -> Awaitable[Answer]:
        """`unforced` replaces the members at a node that refuses them; see `Operation.unforced`."""
        if not members:  # A read or a plain delete has nothing to encode or to inspect.
            return self._send(Operation(method, target, replicas=replicas), self.prefer_available, ends)
        writes = members.get("writes", [members])
        is_conditional = any("if-unchanged" in write for write in writes)
        operation = Operation(
            method,
            target,
            body_members(members),
            once=not all(map(is_repeatable, writes)),
            replicas=replicas,
            if_exists="if-exists" in members,
            unforced=None if unforced is None else body_members(unforced),
        )
        return self._send(operation, self.prefer_available and not is_conditional, ends)

    async def _send(self, operation: Operation, may_waive: bool, ends: float) -> Answer:
        now = time.monotonic()
        # The wait leaves half of the deadline for the call itself.
        waiver = Waiver(self._context, min(self._wait_s, (ends - now) / 2), now) if may_waive else None
        answer = await self._cluster.ask(operation, self._needed(), ends - now, waiver, self._fails_fast)
        if answer.status < 300 and not operation.is_read:
            self._context.has_written = True
        return answer

    async def _patch(self, patch: Patch | Touch, replicas: int | None) -> Answer:
        return await self._write("PATCH", patch.key, content_of(patch), (patch.if_unchanged, replicas))

    async def _delete(self, delete: Delete, replicas: int | None) -> Answer:
        if self._forces_by_default(delete):
            return await self._ask("DELETE", path(delete.key), count("replicas", replicas), unforced={}, force=True)
        members = {"force": True} if delete.force else {}
        return await self._write("DELETE", delete.key, members, (delete.if_unchanged, replicas))

    async def _write(self, method: str, key: str, members: dict[str, Any], options: tuple[Known, int | None]) -> Answer:
        known, replicas = options
        if known is not ANYHOW:
            members["if-unchanged"] = compared(known)
        answer = await self._ask(method, path(key), count("replicas", replicas), **members)
        if answer.status == 409:
            raise KeyChanged(key, entry(key, answer), answer.token)
        return answer
