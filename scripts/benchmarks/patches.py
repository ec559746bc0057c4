"""Measures the CPU time for a patch of one hot key, and for a touch of one of many, beside that for a PUT."""

from . import subjects
from .costs import ROUNDS, SECONDS, cpu_us
from .load import KEYS, Generator, Load
from .plan import Plan, turns
from .results import Run, Section, record

COLUMN = "a write, 64 connections"
SET_SIZES = 10, 50_000


def loads(seconds: float) -> list[tuple[str, Load]]:
    adds = [(f"add to a set of {it:,}", Load(seconds, keys=1, prefix=f"set-{it}-", writes="add", members=it)) for it in SET_SIZES]
    sessions = [(f"{name} among {KEYS:,} keys", Load(seconds, prefix=f"{name[:3]}-", writes=name.lower())) for name in ("PUT", "touch")]
    increment = Load(seconds, keys=1, prefix="sum-", writes="increment")
    return [("PUT", Load(seconds, keys=1, prefix="one-")), ("increment", increment), *adds, *sessions]


def measure(plan: Plan) -> Section:
    def measure_pass() -> Run:
        run: Run = {}
        with subjects.causet(plan.causet).start() as servers:
            generator, rows = Generator.filled(plan.causet, servers, "causet"), loads(SECONDS * plan.scale)
            for _, load in rows:
                generator.fill(load)
            for name, load in turns(rows, ROUNDS):
                record(run, name, COLUMN, cpu_us(servers, generator, load))
        return run

    return plan.until_agreed({COLUMN: "µs"}, measure_pass)
