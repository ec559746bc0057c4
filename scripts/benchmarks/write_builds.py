"""Compares the writes of two builds on a deployed site in one run. The ratios refer to the other build."""

# mypy: allow-untyped-calls

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from . import deployed, results, strings, subjects
from .plan import Plan
from .processes import Servers
from .results import Section
from .rows import Figures, has_programs, isolated, section_of
from .script_builds import running
from .string_load import store

MEMORY = strings.Memory(results.SESSION_MEMORY, strings.SESSION_230, 500_000, saves=2)


def measure_cpu(plan: Plan, other: Path, idle_keys: int) -> Figures:
    with running(plan, other, deployed.running_site, subjects.redis_on_disk()) as deployments:
        for it in deployments:
            store(it.entry(), strings.SESSION_230, range(10**9, 10**9 + idle_keys))
        yield from deployed.take_turns(plan, deployments, deployed.WRITE_ROWS, deployed.cpu_us, deployed.CPU_ROUNDS)


def measure_memory(plan: Plan, other: Path) -> Figures:
    @contextlib.contextmanager
    def at_home(program: Path) -> Iterator[Servers]:
        with deployed.running_site(replace(plan, causet=program)) as site:
            yield site.entry()

    starters = {name: partial(at_home, it) for name, it in zip(subjects.BUILDS, (other, plan.causet))}
    return strings.measure_memory(plan, starters, [MEMORY])


def against(plan: Plan, other: Path, idle_keys: int) -> Section:
    """The stores first get `idle_keys` sessions that no request uses. The memory is measured only without those."""
    units = dict.fromkeys(deployed.WRITE_ROWS, "µs") | ({} if idle_keys else {MEMORY.title: "bytes"})

    def figures() -> Figures:
        yield from isolated(plan, deployed.WRITE_ROWS, measure_cpu(plan, other, idle_keys))
        if MEMORY.title in units:
            yield from isolated(plan, [MEMORY.title], measure_memory(plan, other))

    measurable = {title: unit for title, unit in units.items() if has_programs(plan, title)}
    return section_of(plan, measurable, figures() if measurable else iter(()))
