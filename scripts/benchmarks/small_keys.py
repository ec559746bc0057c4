"""Measures the memory of one server for the small patched keys of an application."""

import json
from dataclasses import dataclass

from .load import chunks
from .memory import TTL_SECONDS, Filling, measure_growth, session_keys
from .plan import Plan
from .results import COUNTER_WITH_TTL, Section

KEYS = 300_000
FIELDS = {f"field{number}": f"value-{number}" for number in range(5)}
MEMBERS = [f"member-{number}" for number in range(5)]
SESSION = "x" * 230


@dataclass(frozen=True)
class Shape:
    """The writes of one key at each node, and Redis' commands with `{}` for the key."""

    writes: list[dict[str, object]]
    commands: list[str]
    nodes: int = 1


COUNTER = Shape([{"increment": 1, "ttl": TTL_SECONDS}], [f"SET {{}} 1 EX {TTL_SECONDS}"])
SHAPES = {
    COUNTER_WITH_TTL: COUNTER,
    "the same, from three nodes": Shape(COUNTER.writes, COUNTER.commands, nodes=3),
    "object of five fields": Shape([{"fields": FIELDS}], ["HSET {} " + " ".join(map(" ".join, FIELDS.items()))]),
    "set of five": Shape([{"add": MEMBERS}], ["SADD {} " + " ".join(MEMBERS)]),
    "saved session": Shape(
        [{"value": {"data": ""}, "ttl": TTL_SECONDS}, {"fields": {"data": SESSION}, "if-exists": True, "expire": TTL_SECONDS}],
        [f"SET {{}} {SESSION} EX {TTL_SECONDS}"],
    ),
}


def measure(plan: Plan) -> Section:
    keys = [key[:30] for key in session_keys(int(KEYS * plan.scale))]

    def filling(column: str, shape: Shape) -> Filling:
        batches = [[json.dumps({"key": key, **write}) for key in some] for some in chunks(keys) for write in shape.writes]
        commands = [command.format(key) for key in keys for command in shape.commands]
        return Filling(column, len(keys), batches, commands, shape.nodes)

    return measure_growth(plan, (filling(*it) for it in SHAPES.items()))
