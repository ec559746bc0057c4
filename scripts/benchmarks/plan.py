"""What the measurement of a section is given: the programs, the scale, and a record of its subjects."""

import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from .results import Setup
from .subjects import Subject

T = TypeVar("T")
STARTED = time.monotonic()


def progress(text: str) -> None:
    minutes, seconds = divmod(int(time.monotonic() - STARTED), 60)
    print(f"{minutes}:{seconds:02} {text}", file=sys.stderr, flush=True)


@dataclass(frozen=True)
class Plan:
    """`scale` multiplies durations and large counts. `rounds` replaces each section's own number."""

    section: str
    causet: Path
    bare: Path
    scale: float
    rounds: int | None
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

    def turns(self, items: Sequence[T], rounds: int) -> Iterator[T]:
        """Each item once in each round. Every other round is reversed, so that drift favours none."""
        rounds = self.rounds or rounds
        for number in range(rounds):
            self.report(f"round {number + 1} of {rounds}")
            yield from reversed(items) if number % 2 else items

    def report(self, text: str) -> None:
        progress(f"{self.section}: {text}")
