"""Finds out in the background whether nodes respond, so that no call has to wait for a frozen one."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Sequence

from .node import Failure, Node, Request
from .patience import Limits, Missing
from .runtime import Runtime, Task
from .tls import HandshakeFailed

REST = 30.0  # A node that has failed is tried last for this many seconds. A silent one is then probed.
SCREEN_WAIT_S = 0.5  # A node of another region answers a probe within this time, also on a new connection.
PROVEN_S = 2.0  # A node that has responded within this time needs no screening.
PROBE = Request("GET", "/health", b"", "")


class Probes:
    """Any number of threads may use it at once. A race between them only adds a probe."""

    def __init__(self, runtime: Runtime, silence_s: float) -> None:
        self._runtime = runtime
        self._silence_s = silence_s
        # The end of each node's pending probe. A probe may be lost with its event loop, or in a fork.
        self._pending_until: dict[str, float] = {}

    def start(self, nodes: Iterable[Node], on_response: Callable[[], None] = lambda: None) -> list[Task[None]]:
        """Probes the nodes that have no probe yet."""
        now = time.monotonic()
        return [self._start(node, on_response) for node in nodes if self._pending_until.get(node.name, 0.0) <= now]

    async def wait(self, probes: list[Task[None]], seconds: float, is_needed: Callable[[], bool] = lambda: True) -> None:
        ends = time.monotonic() + seconds
        while is_needed() and probes and (left := ends - time.monotonic()) > 0:
            await self._runtime.wait(probes, left)
            probes = [probe for probe in probes if not probe.done()]

    def revisit(self, nodes: Sequence[Node]) -> None:
        """Probes the silent nodes whose rest is over. They go on resting until they respond."""
        now = time.monotonic()
        due = [node for node in nodes if node.is_silent and node.rests_until <= now]
        for node in due:
            node.rests_until = now + REST
        self.start(due)

    async def screen(self, nodes: Sequence[Node]) -> None:
        """Marks as silent the nodes that have not responded lately, and do not respond in a moment."""
        since = time.monotonic() - PROVEN_S
        unproven = [node for node in nodes if not node.is_silent and node.responded_at < since]
        # A pending probe may belong to another event loop, so this call makes its own.
        await self.wait([self._start(node, lambda: None) for node in unproven], SCREEN_WAIT_S)
        for node in unproven:
            if node.responded_at < since:
                node.rests_until, node.is_silent = time.monotonic() + REST, True

    def _start(self, node: Node, on_response: Callable[[], None]) -> Task[None]:
        async def probe() -> None:
            try:
                with contextlib.suppress(Failure, HandshakeFailed):
                    # A proxy may serve only the routes for keys, and refuse this one.
                    await node.ask(PROBE, Limits(self._silence_s, until, False, Missing.REFUSE))
                    if node.is_silent:
                        node.rests_until, node.is_silent = 0.0, False
                    on_response()
            finally:
                self._pending_until[node.name] = 0.0

        until = self._pending_until[node.name] = time.monotonic() + 2 * self._silence_s
        return self._runtime.start("causet-probe", probe())
