"""Measures the CPU time for a PUT of 100 KB, and the bytes that a page sends to each far replica."""

# mypy: allow-untyped-calls

import contextlib
import json
import random
import re
import subprocess
import time

from local_cluster import REPOSITORY, Cluster, Violation

from . import subjects
from .plan import Plan, turns
from .processes import Servers
from .results import PAGE_TRAFFIC, Run, Section, record
from .sockets import connect, exchange, request

CPU = "CPU for a PUT of JSON records"
BYTES, ROUNDS, WRITES = 100_000, 2, 1_000
SETTLE_SECONDS = 0.3


def products(count: int) -> list[dict[str, object]]:
    """Records whose words come from the tutorial."""
    generator, words = random.Random(0), re.findall(r"[a-z]+", (REPOSITORY / "docs/tutorial.md").read_text())
    return [
        {
            "id": generator.randrange(10**6),
            "name": " ".join(generator.choices(words, k=3)),
            "text": " ".join(generator.choices(words, k=12)),
            "price": generator.randrange(10_000) / 100,
            "tags": generator.choices(words, k=2),
        }
        for _ in range(count)
    ]


def records() -> bytes:
    return json.dumps(products(BYTES * 100 // len(json.dumps(products(100))))).encode()


def page() -> bytes:
    card = '<li class="product"><a href="/products/{id}/"><h3>{name}</h3></a>\n<p>{text}</p><span class="price">{price}</span></li>\n'
    return json.dumps("".join(card.format_map(it) for it in products(1_000))[:BYTES]).encode()


def write(api: str, address: str, value: bytes, count: int) -> None:
    """Writes 100 keys in turn, on one connection."""
    with connect(address) as connection:
        for number in range(count):
            key = f"key-{number % 100:02}"
            if api == "redis":
                connection.sendall(b"*3\r\n$3\r\nSET\r\n$6\r\n%s\r\n$%d\r\n%s\r\n" % (key.encode(), len(value), value))
                response = connection.recv(100)
            else:
                response, _ = exchange(connection, request(address, "PUT", f"/kvs/{key}", b'{"value":%s}' % value))
            if not response.startswith((b"+OK", b"HTTP/1.1 20")):
                raise Violation(f"a write to {address} has failed: {response[:200]!r}")
    time.sleep(SETTLE_SECONDS)


def received_bytes(pids: list[int]) -> int:
    """The bytes that the open connections of these processes have received."""
    sockets = subprocess.run(["ss", "-HOtinp"], text=True, capture_output=True, check=True).stdout
    return sum(int(count) for pid, count in re.findall(r"pid=(\d+),.*bytes_received:(\d+)", sockets) if int(pid) in pids)


def traffic_bytes(api: str, servers: Servers, value: bytes, count: int) -> float:
    replicas = servers.pids[1:]
    before = received_bytes(replicas)
    write(api, servers.addresses[0], value, count)
    return (received_bytes(replicas) - before) / len(replicas) / count


def measure(plan: Plan) -> Section:
    present, count = plan.available(subjects.plain_redis(), subjects.causet(plan.causet)), int(WRITES * plan.scale)

    def measure_pass() -> Run:
        run: Run = {}
        zoned = Cluster(plan.causet, 4)
        for index, replica in enumerate(zoned.replicas):
            replica.environment["CAUSET_ZONE"] = "far" if index else "near"
        with contextlib.ExitStack() as stack:
            started = [(it, stack.enter_context(it.start())) for it in present]
            zones = stack.enter_context(subjects.running_cluster(zoned))
            for it, servers in turns(started, ROUNDS):
                before = servers.cpu_seconds()
                write(it.api, servers.addresses[0], records(), count)
                record(run, it.name, CPU, 1e6 * (servers.cpu_seconds() - before) / count)
                far = zones if it.api == "causet" else servers
                record(run, it.name, PAGE_TRAFFIC, 100 * traffic_bytes(it.api, far, page(), WRITES // 10) / BYTES)
        return run

    return plan.until_agreed({CPU: "µs", PAGE_TRAFFIC: "% of its size"}, measure_pass)
