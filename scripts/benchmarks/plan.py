"""Repeats a section's measurement until two runs agree."""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from . import figures
from .results import Run, Section, Setup, extend
from .subjects import Subject, plain_redis

T = TypeVar("T")
STARTED = time.monotonic()


def progress(text: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - STARTED), 60)
    print(f"{minutes}:{seconds:02} {text}", file=sys.stderr, flush=True)


@dataclass(frozen=True)
class Plan:
    """`scale` multiplies durations and large counts. A run has at most `passes_max` passes."""

    section: str
    causet: Path
    scale: float
    passes_max: int
    setup: Setup

    def available(self, *subjects: Subject) -> list[Subject]:
        """The subjects that are installed. Records their settings, and why the others are left out."""
        for subject in subjects:
            if reason := subject.reason_to_leave_out():
                self.setup["missing"][subject.name] = reason
                self.report(f"{subject.name} is left out: {reason}")
            elif subject.settings:
                self.setup["settings"][subject.name] = subject.settings
        return [subject for subject in subjects if subject.name not in self.setup["missing"]]

    def has_redis(self) -> bool:
        """True if Redis is installed. Otherwise records that it is left out."""
        if plain_redis().reason_to_leave_out():
            self.setup["missing"]["Redis"] = "it is not installed"
        return "Redis" not in self.setup["missing"]

    def once(self, units: dict[str, str], measure_pass: Callable[[], Run]) -> Section:
        """One run of one pass, for figures that depend little on the machine's speed."""
        return Section(setup=self.setup, units=units, runs=[measure_pass()])

    def until_agreed(self, units: dict[str, str], measure_pass: Callable[[], Run]) -> Section:
        """Adds a pass to each of two runs until they agree. A pass starts its own servers, and none is discarded."""
        section = Section(setup=self.setup, units=units, runs=[{}, {}])
        for number in range(self.passes_max):
            for index, run in enumerate(section["runs"]):
                self.report(f"run {index + 1}, pass {number + 1}")
                extend(run, measure_pass())
            difference = figures.disagreement(section)
            self.report(f"the runs differ by up to {100 * difference:.0f} %")
            if difference <= figures.TOLERANCE:
                break
        return section

    def report(self, text: str) -> None:
        progress(f"{self.section}: {text}")


def turns(items: Sequence[T], rounds: int) -> Iterator[T]:
    """Each item once in each round. Every other round is reversed, so that drift favours none."""
    for number in range(rounds):
        yield from reversed(items) if number % 2 else items
