"""The nodes that sessions know: whom to ask first, and whom next."""

from __future__ import annotations

import time
from typing import Awaitable, Callable, Dict, Iterable, List, Optional, TypeVar, Union

from .attempt import Attempt, Needed, Operation, Rejected, Undeliverable
from .credentials import Credentials
from .errors import Error
from .failures import Failures
from .node import Answer, Failure, Node
from .outage import Outage
from .patience import Limits, Missing
from .probes import REST, Probes
from .route import Route
from .runtime import Runtime
from .tls import HandshakeFailed
from .waiver import Waiver

SILENCE = 2.0  # An attempt is abandoned after this many silent seconds; doubled whenever all nodes have timed out.
RETRY_MARGIN = 0.05  # No retry starts this close to the deadline: it would only leave the outcome of a write unknown.
ONCE_MARGIN = 0.5  # The margin for asking a node again with a write that must not be applied twice.
PAUSE = 0.05  # Before all are asked once more; doubled each time.
PAUSE_MAX = 1.0

T = TypeVar("T")


class Cluster:
    """Asks one node after the other until there is an answer."""

    def __init__(self, addresses: Iterable[str], credentials: Credentials, runtime: Runtime) -> None:
        self.runtime = runtime
        self._nodes = [Node(address, credentials, runtime) for address in addresses]
        if not self._nodes:
            raise ValueError("a session needs at least one node")
        self._names = frozenset(node.name for node in self._nodes)
        self._probes = Probes(runtime, SILENCE)
        self._outage = Outage(self._nodes, self._probes)

    def close_idle(self) -> None:
        for node in self._nodes:
            node.close_idle()

    def ask(
        self, operation: Operation, needed: Needed, deadline: float, waiver: Optional[Waiver] = None, fails_fast: bool = False
    ) -> Awaitable[Answer]:
        def attempt(node: Node, route: Route, limits: Limits) -> Awaitable[Answer]:
            return Attempt(node, route, limits, needed).run(operation)

        return self.run(operation, attempt, deadline, waiver=waiver, fails_fast=fails_fast)

    def others(self, node: Node) -> List[Node]:
        """Returns all nodes but this one, the healthy ones first."""
        now = time.monotonic()
        others = (other for other in self._nodes if other is not node)
        return sorted(others, key=lambda other: max(other.rests_until, now))

    async def run(
        self,
        operation: Operation,
        attempt: Callable[[Node, Route, Limits], Awaitable[T]],
        deadline: float,
        last: Optional[Node] = None,
        waiver: Optional[Waiver] = None,
        fails_fast: bool = False,
    ) -> T:
        """Returns the result of the first attempt that succeeds. `last` comes after the other healthy nodes.

        With a `waiver`, the call may do without a missing write. With `fails_fast`, it does not wait for the end of
        an outage.
        """
        if fails_fast and self._outage.has_begun:
            await self._outage.check(f"{operation.method} {operation.path}")
        began = time.monotonic()
        ends = began + deadline
        last_start = ends - min(RETRY_MARGIN, deadline / 2)
        failures = Failures(operation, self._names)
        routes: Dict[str, Route] = {}
        pause = PAUSE
        while True:
            for node in self._in_order(last, is_first_round=not routes):
                if time.monotonic() >= last_start:
                    raise self._timed_out(failures, began)
                if not (limits := self._limits(node, failures, ends, waiver)):
                    continue
                try:
                    answer = await attempt(node, routes.setdefault(node.name, Route()), limits)
                except (Failure, Rejected, Undeliverable, HandshakeFailed) as reason:
                    if is_from_node(reason):
                        self._outage.end()
                    record(node, reason, failures, ends)
                else:
                    self._outage.end()
                    node.rests_until, node.is_silent = 0.0, False
                    # A denial counts only now: a request that all nodes deny must not change their order.
                    for other in self._nodes if failures.denials else ():
                        if other.name in failures.denials:
                            other.rests_until = time.monotonic() + REST
                    return answer
                if failures.is_final:
                    raise failures.error()
                if fails_fast and failures.downtime_s:  # The member that is down may be one of the other nodes.
                    await self._probes.screen(self._nodes)
            if operation.once:
                last_start = min(last_start, ends - min(ONCE_MARGIN, deadline / 4))
            now = time.monotonic()
            wait = min(pause, waiver.due_in(failures, now)) if waiver else pause
            await self.runtime.sleep(max(0.0, min(wait, last_start - now)))
            if now + wait >= last_start:  # The clock must not decide this, because a timer may fire early.
                raise self._timed_out(failures, began)
            pause = min(2 * pause, PAUSE_MAX)

    def _timed_out(self, failures: Failures, began: float) -> Error:
        error = failures.error()
        self._outage.suspect(error, began)
        return error

    def _limits(self, node: Node, failures: Failures, ends: float, waiver: Optional[Waiver]) -> Optional[Limits]:
        """Returns None if the call passes over the node."""
        if not failures.may_try(node.name):
            return None
        missing = Missing.WAIT
        if waiver:
            # A call that can do without a write does not wait again for the nodes that had it.
            now = time.monotonic()
            silent = {it.name for it in self._nodes if it.is_silent}
            if node.name in silent and failures.is_unsatisfied and not failures.has_responded(node.name):
                return None
            missing = waiver.wish(failures, silent, now)
        step = SILENCE * 2 ** min(failures.timeouts // len(self._nodes), 8)
        return Limits(step, ends, failures.has_untried_besides(node.name), missing)

    def _in_order(self, last: Optional[Node], is_first_round: bool) -> List[Node]:
        """As the user has put them, but for those that have failed lately: they come last, whoever failed first first."""
        if last is None and not any([node.rests_until for node in self._nodes]):
            return self._nodes
        self._probes.revisit(self._nodes)
        now = time.monotonic()
        return sorted(self._nodes, key=lambda it: (is_first_round and it.is_silent, max(it.rests_until, now), it is last))


def is_from_node(reason: Union[Failure, Rejected, Undeliverable, HandshakeFailed]) -> bool:
    answer = reason.answer if isinstance(reason, (Failure, Rejected)) else None
    return answer is not None and not answer.is_foreign


def record(node: Node, reason: Union[Failure, Rejected, Undeliverable, HandshakeFailed], failures: Failures, ends: float) -> None:
    """Records a failed attempt. Raises `Refused` if no other node could do better."""
    if isinstance(reason, Failure):
        node.is_silent = reason.answer is None
        failures.record(node.name, reason, is_late=time.monotonic() >= ends)
    else:
        node.rests_until, node.is_silent = 0.0, False  # A node that refuses the request itself has not failed.
        failures.exclude(node.name, reason)
    if node.name not in failures.denials:
        node.rests_until = time.monotonic() + REST
