"""Decides when a watch leaves a node whose stream works but may be stale. It does no I/O.

`unreachable` is above 0 at an isolated node, but also at every node while one member is down. Only
a *survey*, which asks the other nodes for their counts, tells the two cases apart. A survey costs
each node a resume, so it is repeated only if the count rises, or after a pause that grows.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

RISES_BEFORE_SURVEY = 2  # A single high count may be a link that is being reopened.
SURVEY_PAUSE_S = 30.0  # Doubled after each survey, until the count is 0 again.
SURVEY_PAUSE_MAX_S = 600.0

N = TypeVar("N")


class NodeChoice:
    def __init__(self) -> None:
        self._tolerated = 0  # The lowest count since the last survey began.
        self._rises = 0  # The number of consecutive counts above the tolerated one.
        self._pause_s = SURVEY_PAUSE_S
        self._next_survey = 0.0

    def observe(self, unreachable: int, now: float) -> bool:
        """Records the count of a `synced` event. Returns true if a survey must begin."""
        self._rises = self._rises + 1 if unreachable > self._tolerated else 0
        self._tolerated = min(self._tolerated, unreachable)
        if unreachable == 0:
            self._pause_s = SURVEY_PAUSE_S
        is_pause_over = self._tolerated > 0 and now >= self._next_survey
        if self._rises < RISES_BEFORE_SURVEY and not is_pause_over:
            return False
        self._tolerated, self._rises = unreachable, 0
        self._next_survey = now + self._pause_s
        self._pause_s = min(2 * self._pause_s, SURVEY_PAUSE_MAX_S)
        return True

    @staticmethod
    def better_nodes(unreachable: int, survey: Mapping[N, int]) -> list[N]:
        """Returns the surveyed nodes with a count below the current node's, lowest first."""
        return sorted((node for node in survey if survey[node] < unreachable), key=survey.__getitem__)
