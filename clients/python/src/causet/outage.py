"""Lets calls fail at once while no node responds.

An outage begins when a call has waited out its deadline, and no node has responded to any call
meanwhile. It ends with the first response. A call that fails fast looks for that response by a probe
in the background, and waits only a moment for it.
"""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

from .errors import Error, Happened, Unavailable
from .node import Node
from .probes import Probes

# A nearby node answers a probe within this time, so the first call after its return is served.
PROBE_WAIT_S = 0.1


class Outage:
    """Any number of threads may use it at once."""

    def __init__(self, nodes: Sequence[Node], probes: Probes) -> None:
        self._nodes = nodes
        self._probes = probes
        self._responded_at = -math.inf
        self._said: dict[str, str] | None = None  # By node, from the call that began the outage.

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
        await self._probes.wait(self._probes.start(self._nodes, self.end), PROBE_WAIT_S, lambda: self.has_begun)
        if (said := self._said) is not None:
            raise Unavailable(asked, {node: f"{text} (in an earlier call)" for node, text in said.items()}, Happened.NO)
