"""Lets calls fail at once while no node responds.

An outage begins when a call has waited out its deadline, and no node has responded to any call
meanwhile. It ends with the first response. A call that fails fast looks for that response by a probe
in the background, and waits only a moment for it.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Sequence

from .errors import Error, Happened, Unavailable
from .node import Failure, Node, Request
from .patience import Limits, Missing
from .runtime import Runtime, Task
from .tls import HandshakeFailed

# A nearby node answers a probe within this time, so the first call after its return is served.
PROBE_WAIT_S = 0.1
PROBE = Request("GET", "/health", b"", "")


class Outage:
    """Any number of threads may use it at once. A race between them only adds a probe."""

    def __init__(self, nodes: Sequence[Node], runtime: Runtime, silence_s: float) -> None:
        self._nodes = nodes
        self._runtime = runtime
        self._silence_s = silence_s
        self._responded_at = -math.inf
        self._said: dict[str, str] | None = None  # By node, from the call that began the outage.
        # The end of each node's pending probe. A probe may be lost with its event loop, or in a fork.
        self._probed_until: dict[str, float] = {}

    @property
    def has_begun(self) -> bool:
        return self._said is not None

    def end(self) -> None:
        """Records a response of a node."""
        self._responded_at, self._said = time.monotonic(), None

    def suspect(self, error: Error, began: float) -> None:
        """Records that a call which began at this time has reached its deadline."""
        if isinstance(error, Unavailable) and error.said and self._responded_at < began:
            self._said = error.said

    async def check(self, asked: str) -> None:
        """Raises `Unavailable` unless the outage ends at once."""
        now = time.monotonic()
        idle = [node for node in self._nodes if self._probed_until.get(node.name, 0.0) <= now]
        probes = [self._start_probe(node, now + 2 * self._silence_s) for node in idle]
        while self.has_begun and probes and (left := now + PROBE_WAIT_S - time.monotonic()) > 0:
            await self._runtime.wait(probes, left)
            probes = [probe for probe in probes if not probe.done()]
        if (said := self._said) is not None:
            raise Unavailable(asked, {node: f"{text} (in an earlier call)" for node, text in said.items()}, Happened.NO)

    def _start_probe(self, node: Node, until: float) -> Task[None]:
        async def probe() -> None:
            try:
                with contextlib.suppress(Failure, HandshakeFailed):
                    # A proxy may serve only the routes for keys, and refuse this one.
                    await node.ask(PROBE, Limits(self._silence_s, until, False, Missing.REFUSE))
                    self.end()
            finally:
                self._probed_until[node.name] = 0.0

        self._probed_until[node.name] = until
        return self._runtime.start("causet-probe", probe())
