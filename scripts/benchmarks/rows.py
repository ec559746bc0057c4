"""Selects, measures and records the rows of the sections `sites`, `deployed`, `scripting`, `strings` and `collections`."""

import fnmatch
import logging
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol, TypeVar

from local_cluster import Violation

from .plan import Plan, turns
from .processes import Servers
from .results import FAILED, Run, Section, record

ROUNDS = 3

T = TypeVar("T")
# A subject, the title of a row, and the figure of one round.
Figures = Iterator[tuple[str, str, float]]


class Load(Protocol):
    def prepare(self, servers: Servers, scale: float) -> None: ...

    def run(self, servers: Servers, scale: float) -> int:
        """Sends one round, and returns the number of its requests."""


def matching(rows: Mapping[str, T], patterns: Sequence[str]) -> list[T]:
    """The rows whose names match a pattern such as `cpu-*`. Each pattern must match some row."""
    if unknown := [it for it in patterns if not fnmatch.filter(rows, it)]:
        raise Violation(f"no row matches {' or '.join(unknown)}; the rows are {' '.join(rows)}")
    return [row for name, row in rows.items() if any(fnmatch.fnmatch(name, it) for it in patterns)]


def quoted(title: str) -> str:
    return f"“{title}”"


def has_programs(plan: Plan, title: str, *further: str) -> bool:
    """True if a row's tools are installed. Otherwise records that it is left out."""
    for program in ["redis-cli", "redis-benchmark", *further]:
        if not shutil.which(program):
            plan.setup["missing"][quoted(title)] = f"`{program}` not found on the PATH"
            return False
    return True


def cpu_rounds(plan: Plan, started: Sequence[tuple[str, Servers]], title: str, load: Load) -> Figures:
    """The subjects take turns. A figure is the CPU time for one request, in microseconds."""
    for _, servers in started:
        load.prepare(servers, plan.scale)
    for name, servers in turns(started, ROUNDS):
        before = servers.cpu_seconds()
        requests = load.run(servers, plan.scale)
        yield name, title, 1e6 * (servers.cpu_seconds() - before) / requests


def isolated(plan: Plan, titles: Iterable[str], figures: Figures) -> Figures:
    """If these rows fail, records that they are left out, so that the section keeps its others."""
    try:
        yield from figures
    except Exception:
        logging.getLogger(__name__).exception("%s: FAILED", plan.section)
        plan.setup["missing"] |= dict.fromkeys(map(quoted, titles), FAILED)


def section_of(plan: Plan, units: dict[str, str], figures: Figures) -> Section:
    run: Run = {}
    for name, title, figure in figures:
        plan.report(f"{title}: {name} {figure:,.1f}")
        record(run, name, title, figure)
    complete = {title: unit for title, unit in units.items() if quoted(title) not in plan.setup["missing"]}
    return Section(setup=plan.setup, units=complete, runs=[run])
