"""The nodes that sessions know: whom to ask first, and whom next."""

from __future__ import annotations

import time
from collections import defaultdict
from typing import Callable, Dict, Iterable, Iterator, List, Optional, TypeVar

from .attempt import Attempt, Needed, Operation, Rejected, Undeliverable
from .credentials import Credentials
from .failures import Failures
from .node import Answer, Failure, Node
from .patience import Limits, Missing
from .route import Route
from .tls import HandshakeFailed

SILENCE = 2.0  # An attempt is abandoned after this many silent seconds; doubled whenever all nodes have timed out.
RETRY_MARGIN = 0.05  # No retry starts this close to the deadline: it would only leave the outcome of a write unknown.
REST = 30.0  # So many seconds a node that has failed is asked after all others.
PAUSE = 0.05  # Before all are asked once more; doubled each time.
PAUSE_MAX = 1.0

T = TypeVar("T")


class Cluster:
    """Asks one node after the other until there is an answer."""

    def __init__(self, addresses: Iterable[str], credentials: Credentials) -> None:
        self._nodes = [Node(address, credentials) for address in addresses]
        if not self._nodes:
            raise ValueError("a session needs at least one node")

    def ask(self, operation: Operation, needed: Needed, deadline: float) -> Answer:
        def attempt(node: Node, route: Route, limits: Limits) -> Answer:
            return Attempt(node, route, limits, needed).run(operation)

        return self.run(operation, attempt, deadline)

    def others(self, node: Node) -> List[Node]:
        """Returns all nodes but this one, the healthy ones first."""
        now = time.monotonic()
        others = (other for other in self._nodes if other is not node)
        return sorted(others, key=lambda other: max(other.rests_until, now))

    def run(
        self,
        operation: Operation,
        attempt: Callable[[Node, Route, Limits], T],
        deadline: float,
        last: Optional[Node] = None,
    ) -> T:
        """Returns the result of the first attempt that succeeds. `last` comes after the other healthy nodes."""
        ends = time.monotonic() + deadline
        failures = Failures(operation, [node.name for node in self._nodes])
        routes: Dict[str, Route] = defaultdict(Route)
        for node in self._turns(ends - min(RETRY_MARGIN, deadline / 2), last):
            # A call that can do without a write does not wait again for the nodes that had it.
            silent = {it.name for it in self._nodes if it.is_silent and it.rests_until > time.monotonic()}
            is_skipped = operation.may_waive and failures.is_unsatisfied and node.name in silent
            if not failures.may_try(node.name) or (is_skipped and not failures.has_responded(node.name)):
                continue
            step = SILENCE * 2 ** min(failures.timeouts // len(self._nodes), 8)
            limits = Limits(step, ends, failures.has_untried_besides(node.name))
            if operation.may_waive:
                limits = limits._replace(missing=Missing.WAIVE if failures.has_tried_all_but(silent) else Missing.REFUSE)
            try:
                answer = attempt(node, routes[node.name], limits)
            except Failure as failure:
                node.is_silent = failure.answer is None
                failures.record(node.name, failure, is_late=time.monotonic() >= ends)
            except (Rejected, Undeliverable, HandshakeFailed) as reason:
                node.rests_until, node.is_silent = 0.0, False  # A node that refuses the request itself has not failed.
                failures.exclude(node.name, reason)
            else:
                node.rests_until, node.is_silent = 0.0, False
                # A denial counts only now: a request that all nodes deny must not change their order.
                for other in self._nodes:
                    if failures.was_denied_by(other.name):
                        other.rests_until = time.monotonic() + REST
                return answer
            if not failures.was_denied_by(node.name):
                node.rests_until = time.monotonic() + REST
            if failures.is_final:
                break
        raise failures.error()

    def _turns(self, ends: float, last: Optional[Node]) -> Iterator[Node]:
        """All nodes, again and again, until the time is over."""
        pause = PAUSE
        while True:
            for node in self._in_order(last):
                if time.monotonic() >= ends:
                    return
                yield node
            time.sleep(max(0.0, min(pause, ends - time.monotonic())))
            pause = min(2 * pause, PAUSE_MAX)

    def _in_order(self, last: Optional[Node]) -> List[Node]:
        """As the user has put them, but for those that have failed lately: they come last, whoever failed first first."""
        now = time.monotonic()
        order = sorted(self._nodes, key=lambda node: (max(node.rests_until, now), node is last))
        if order[0].rests_until:
            # This call finds out whether it works again. Meanwhile the others keep away from it.
            order[0].rests_until = now + REST
        return order
