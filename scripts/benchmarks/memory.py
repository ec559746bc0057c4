"""Measures the memory of one server for a session's key before and after a touch, and for a member of a set."""

# mypy: allow-untyped-calls

import json
import random
import tempfile
import time
from collections.abc import Iterator, Sequence

from local_cluster import VALUE

from . import redis, subjects
from .footprint import SETTLE_SECONDS
from .load import chunks, write_batches
from .plan import Plan
from .processes import free_addresses, resident_bytes
from .results import CACHED_PAGE, SESSION, Run, Section, record

PAGES, PAGE = 20_000, "x" * 10_000
TOUCHED, MEMBER = "a touched session", "a member of a set"
SESSIONS, TTL_SECONDS = 500_000, 3_600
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


def causet_growth(plan: Plan, batches: Sequence[Sequence[str]], nodes: int = 1) -> int:
    """Sends the batches to each of the nodes, and returns the growth of the first."""
    with subjects.causet(plan.causet, nodes).start() as servers:
        pid = servers.pids[0]
        empty = resident_bytes(pid)
        for address in servers.addresses:
            write_batches(address, batches)
        time.sleep(SETTLE_SECONDS * plan.scale)
        return resident_bytes(pid) - empty


def redis_growth(plan: Plan, commands: Sequence[str]) -> int:
    [address] = free_addresses(1)
    with tempfile.TemporaryDirectory(prefix="redis-") as directory, redis.server(address, directory, redis.IN_MEMORY) as pid:
        empty = resident_bytes(pid)
        redis.pipe(address, commands)
        # Redis also finishes its hash tables and returns free pages in the background.
        time.sleep(SETTLE_SECONDS * plan.scale)
        return resident_bytes(pid) - empty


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
    pages = keys[: int(PAGES * plan.scale)]
    counts[CACHED_PAGE] = len(pages)
    batches[CACHED_PAGE] = list(chunks([json.dumps({"key": key, "value": PAGE, "ttl": TTL_SECONDS}) for key in pages], 20))
    commands[CACHED_PAGE] = [f"SET {key} {PAGE} EX {TTL_SECONDS}" for key in pages]
    has_redis = plan.has_redis()

    def measure_pass() -> Run:
        run: Run = {}
        for column, count in counts.items():
            record(run, "causet", column, causet_growth(plan, batches[column]) / count)
            if has_redis:
                record(run, "Redis", column, redis_growth(plan, commands[column]) / count)
        return run

    return plan.until_agreed(dict.fromkeys(counts, "bytes"), measure_pass)
