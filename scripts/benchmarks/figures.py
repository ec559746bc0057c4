"""Derives the reported figures from the raw results."""

import statistics
from dataclasses import dataclass

from .results import Run, Section, extend

# Two runs agree if no ratio of one exceeds that of the other by more than this share.
TOLERANCE = 0.1


@dataclass(frozen=True)
class Spread:
    """The ratio over all rounds, and the lowest and the highest of a single run or round."""

    median: float
    low: float
    high: float


def ratios(run: Run, subject: str, column: str) -> list[float]:
    """Divides within each round, so that a slow period of the machine affects both sides."""
    unit = next(iter(run.values()))
    return [one / other for one, other in zip(run[subject][column], unit[column], strict=True)]


def ratio(run: Run, subject: str, column: str) -> float:
    return statistics.median(ratios(run, subject, column))


def pooled(section: Section) -> Run:
    run: Run = {}
    for each in section["runs"]:
        extend(run, each)
    return run


def spread(section: Section, subject: str, column: str) -> Spread:
    each = [ratio(run, subject, column) for run in section["runs"]]
    return Spread(ratio(pooled(section), subject, column), min(each), max(each))


def spread_of_rounds(run: Run, subject: str, column: str) -> Spread:
    each = ratios(run, subject, column)
    return Spread(statistics.median(each), min(each), max(each))


def disagreement(section: Section) -> float:
    """The largest share by which a ratio of one run exceeds that of the other."""
    spreads = (spread(section, subject, column) for subject in section["runs"][0] for column in section["units"])
    return max((it.high / it.low - 1 for it in spreads), default=0)
