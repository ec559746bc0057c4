"""Measures the memory of one server for a session's key before and after a touch, and for a member of a set."""

# mypy: allow-untyped-calls

import contextlib
import json
import random
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from local_cluster import VALUE

from . import redis, subjects
from .load import chunks, write_batches
from .plan import Plan
from .processes import free_addresses, resident_bytes
from .results import Run, Section, record

SESSION, TOUCHED, MEMBER = "a session", "a touched session", "a member of a set"
SESSIONS, TTL_SECONDS = 500_000, 3_600
# By then, the store has packed the small keys that it has kept unpacked.
SETTLE_SECONDS = 40
SETS, MEMBERS, MEMBERS_IN_ADD = 100, 9_000, 900


def session_keys(count: int) -> list[str]:
    """Keys of 40 bytes."""
    generator = random.Random(0)
    return [f"session:{generator.getrandbits(128):032x}" for _ in range(count)]


def set_adds(sets: int) -> Iterator[tuple[str, Sequence[str]]]:
    """Each add's key, and its members of 20 bytes."""
    generator = random.Random(0)
    for number in range(sets):
        members = [f"{generator.getrandbits(80):020x}" for _ in range(MEMBERS)]
        yield from ((f"set-{number}", some) for some in chunks(members, MEMBERS_IN_ADD))


@dataclass(frozen=True)
class Filling:
    """The writes of one column, which create `count` keys or members. Each node gets all batches."""

    column: str
    count: int
    batches: Sequence[Sequence[str]]
    commands: Sequence[str]
    nodes: int = 1


def fill_causet(plan: Plan, filling: Filling, stack: contextlib.ExitStack) -> tuple[int, int]:
    """Returns the first node's process id, and its resident size before the writes."""
    servers = stack.enter_context(subjects.causet(plan.causet, filling.nodes).start())
    empty = resident_bytes(servers.pids[0])
    for address in servers.addresses:
        write_batches(address, filling.batches)
    return servers.pids[0], empty


def fill_redis(filling: Filling, stack: contextlib.ExitStack) -> tuple[int, int]:
    """Returns the server's process id, and its resident size before the writes."""
    [address] = free_addresses(1)
    directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="redis-"))
    pid = stack.enter_context(redis.server(address, directory, redis.IN_MEMORY))
    empty = resident_bytes(pid)
    redis.pipe(address, filling.commands)
    return pid, empty


def measure_growth(plan: Plan, fillings: Iterable[Filling]) -> Section:
    """Each column has its own servers. All keep running, so that they settle during one wait."""
    run: Run = {}
    with contextlib.ExitStack() as stack:
        filled = []
        for it in fillings:
            plan.report(it.column)
            filled.append(("causet", it.column, it.count, fill_causet(plan, it, stack)))
            if plan.has_redis():
                filled.append(("Redis", it.column, it.count, fill_redis(it, stack)))
        # Redis also finishes its hash tables and returns free pages in the background.
        time.sleep(SETTLE_SECONDS * plan.scale)
        for name, column, count, (pid, empty) in filled:
            record(run, name, column, (resident_bytes(pid) - empty) / count)
    return Section(setup=plan.setup, units=dict.fromkeys(run["causet"], "bytes"), runs=[run])


def measure(plan: Plan) -> Section:
    keys, adds = session_keys(int(SESSIONS * plan.scale)), list(set_adds(int(SETS * plan.scale)))
    counts = {SESSION: len(keys), TOUCHED: len(keys), MEMBER: len(adds) * MEMBERS_IN_ADD}
    batches: dict[str, Sequence[Sequence[str]]] = {
        SESSION: list(chunks([json.dumps({"key": key, "value": VALUE, "ttl": TTL_SECONDS}) for key in keys])),
        MEMBER: [[json.dumps({"key": key, "add": members})] for key, members in adds],
    }
    commands = {
        SESSION: [f"SET {key} {VALUE} EX {TTL_SECONDS}" for key in keys],
        MEMBER: [f"SADD {key} {' '.join(members)}" for key, members in adds],
    }
    batches[TOUCHED] = [*batches[SESSION], *chunks([json.dumps({"key": key, "expire": TTL_SECONDS}) for key in keys])]
    commands[TOUCHED] = [*commands[SESSION], *(f"EXPIRE {key} {TTL_SECONDS}" for key in keys)]
    return measure_growth(plan, (Filling(it, count, batches[it], commands[it]) for it, count in counts.items()))
