"""Measures the CPU time for a request, summed over all processes of a subject."""

import contextlib
import time
from pathlib import Path

from . import subjects
from .load import Generator, Load
from .plan import Plan, turns
from .processes import Servers
from .results import GET_64, PUT_1, PUT_64, Run, Section, record
from .subjects import Subject

ROUNDS, SECONDS = 2, 1
# Peers apply and persist the last writes of a load within this time.
SETTLE_SECONDS = 0.03


def loads(seconds: float) -> dict[str, Load]:
    return {GET_64: Load(seconds, is_read=True), PUT_64: Load(seconds), PUT_1: Load(seconds, connections=1)}


def cpu_us(servers: Servers, generator: Generator, load: Load) -> float:
    before = servers.cpu_seconds()
    outcome = generator.run(load)
    time.sleep(SETTLE_SECONDS)
    return 1e6 * (servers.cpu_seconds() - before) / outcome.requests


def compare(plan: Plan, candidates: list[Subject]) -> Section:
    """All subjects run during the whole pass, so that their turns can follow each other closely."""
    present, columns = plan.available(*candidates), loads(SECONDS * plan.scale)

    def measure_pass() -> Run:
        run: Run = {}
        with contextlib.ExitStack() as stack:
            started = [(it, stack.enter_context(it.start())) for it in present]
            sides = [(it.name, servers, Generator.filled(plan.causet, servers, it.api)) for it, servers in started]
            for column, load in columns.items():
                plan.report(f"  {column}")
                for name, servers, generator in turns(sides, ROUNDS):
                    record(run, name, column, cpu_us(servers, generator, load))
        return run

    return plan.until_agreed(dict.fromkeys(columns, "µs"), measure_pass)


def measure(plan: Plan) -> Section:
    ours = [subjects.causet(plan.causet, *shape) for shape in ((3, None), (3, None, "interval"), (12, 4))]
    theirs = [subjects.plain_redis(), subjects.redis_on_disk()]
    return compare(plan, [*ours, subjects.secured_causet(plan.causet), *theirs])


def against(plan: Plan, other: Path) -> Section:
    """Compares three replicas in memory with those of another build."""
    return compare(plan, subjects.two_builds(other, plan.causet))
