"""Measures the throughput of clusters whose nodes all have the same small share of a core.

The machine then has enough cores for twelve nodes and the load generator, as if each had its own.
"""

import contextlib

from . import subjects
from .load import Generator, Load
from .plan import Plan, turns
from .results import PUT_RATE, Run, Section, record

ROUNDS, SECONDS = 2, 3
# Enough to keep twelve nodes busy although each pauses for most of every period.
CONNECTIONS = 768


def measure(plan: Plan) -> Section:
    present = plan.available(*(subjects.limited_causet(plan.causet, *shape) for shape in ((3, None), (12, 4))))
    load = Load(SECONDS * plan.scale, connections=CONNECTIONS)

    def measure_pass() -> Run:
        run: Run = {}
        with contextlib.ExitStack() as stack:
            started = [(it.name, stack.enter_context(it.start())) for it in present]
            sides = [(name, Generator.spread(plan.causet, servers)) for name, servers in started]
            for _, generator in sides:
                generator.fill(load)
            for name, generator in turns(sides, ROUNDS):
                record(run, name, PUT_RATE, generator.run(load).rate)
        return run

    return plan.until_agreed({PUT_RATE: ""}, measure_pass)
