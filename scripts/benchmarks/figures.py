"""Derives the reported figures from the raw results."""

import math
import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from .results import BARE, Costs, Delays, Sample, Values


@dataclass(frozen=True)
class Spread:
    """The median of the rounds, and the lowest and highest round."""

    median: float
    low: float
    high: float


def spread(rounds: Iterable[float]) -> Spread:
    ordered = sorted(rounds)
    return Spread(statistics.median(ordered), ordered[0], ordered[-1])


def cpu_ratio(ones: list[Sample], others: list[Sample]) -> Spread:
    """Divides within each round, so that a slow period of the machine affects both sides."""
    return spread(one["cpu_us"] / other["cpu_us"] for one, other in zip(ones, others, strict=True))


def cost(costs: Costs, subject: str, load: str) -> Spread:
    """The CPU time for a request, in units of the bare handler's."""
    return cpu_ratio(costs["samples"][subject][load], costs["samples"][BARE][load])


def typical(samples: list[Sample]) -> Sample:
    """The median of each field."""
    return Sample(
        cpu_us=statistics.median(sample["cpu_us"] for sample in samples),
        rate=statistics.median(sample["rate"] for sample in samples),
        p50_us=statistics.median(sample["p50_us"] for sample in samples),
        p99_us=statistics.median(sample["p99_us"] for sample in samples),
    )


def growth(values: Values) -> list[Spread]:
    """For each size but the first, the CPU time divided by that for the size before it."""
    return [cpu_ratio(large["samples"], small["samples"]) for small, large in pairwise(values["sizes"])]


def percentile(samples: Sequence[float], percent: int) -> float:
    """The percentile by the nearest rank."""
    return sorted(samples)[math.ceil(len(samples) * percent / 100) - 1]


def delay(rounds: list[Delays], percent: int) -> Spread:
    """A percentile of the time from the acknowledgement: of all writes, and its range over the rounds."""
    series = [it["from_acknowledgement_us"] for it in rounds]
    each = spread(percentile(samples, percent) for samples in series)
    return Spread(percentile([sample for samples in series for sample in samples], percent), each.low, each.high)
