"""Measures the CPU time for a key in batches, beside that in single requests."""

from . import subjects
from .costs import ROUNDS, cpu_us
from .load import Generator, Load
from .plan import Plan, turns
from .results import Run, Section, record

SIZES, SECONDS = (50, 100, 1_000), 1
# Eight batches of 1,000 writes fit into a replica's mailbox.
BATCH_CONNECTIONS = 8
READ, WRITE = "reading a key", "writing a key"


def loads(seconds: float, is_read: bool) -> list[tuple[str, Load]]:
    batches = [(f"batches of {size:,}", Load(seconds, is_read, BATCH_CONNECTIONS, batch=size)) for size in SIZES]
    return [("single requests", Load(seconds, is_read)), *batches]


def measure(plan: Plan) -> Section:
    def measure_pass() -> Run:
        run: Run = {}
        with subjects.causet(plan.causet, 6, 2).start() as servers:
            generator = Generator.filled(plan.causet, servers, "causet")
            for column in (READ, WRITE):
                for name, load in turns(loads(SECONDS * plan.scale, column == READ), ROUNDS):
                    record(run, name, column, cpu_us(servers, generator, load) / (load.batch or 1))
        return run

    return plan.until_agreed(dict.fromkeys([READ, WRITE], "µs"), measure_pass)
