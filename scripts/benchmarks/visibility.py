"""Measures the time from a write's request until its acknowledgement, and until a peer returns it."""

import base64
import contextlib
import socket
import statistics
import time

from local_cluster import Violation

from . import subjects
from .plan import Plan, turns
from .results import Run, Section, record
from .sockets import connect, exchange, receive, request

ACKNOWLEDGED, VISIBLE = "until the acknowledgement", "until a peer returns the value"
ROUNDS, WRITES = 4, 100
PAUSE_SECONDS = 0.005
PATIENCE_NS = 10 * 10**9
KEY = "timed"
ETCD_KEY = base64.b64encode(KEY.encode()).decode()


def write_request(api: str, address: str, value: str) -> bytes:
    if api == "etcd":
        return request(address, "POST", "/v3/kv/put", {"key": ETCD_KEY, "value": value})
    if api == "redis":
        return f"SET {KEY} {value}\r\n".encode()
    return request(address, "PUT", f"/kvs/{KEY}", {"value": value})


def read_request(api: str, address: str) -> bytes:
    if api == "etcd":
        return request(address, "POST", "/v3/kv/range", {"key": ETCD_KEY, "serializable": True})
    return f"GET {KEY}\r\n".encode() if api == "redis" else request(address, "GET", f"/kvs/{KEY}")


def ask(api: str, connection: socket.socket, message: bytes) -> tuple[bytes, int]:
    """Returns the response and the time of its arrival."""
    if api != "redis":
        return exchange(connection, message)
    connection.sendall(message)
    # A reply this short arrives in one piece.
    return receive(connection)


def time_writes(api: str, addresses: list[str], count: int) -> dict[str, list[float]]:
    """Writes at the first address and polls the second. Returns microseconds for each column."""
    delays: dict[str, list[float]] = {ACKNOWLEDGED: [], VISIBLE: []}
    poll = read_request(api, addresses[1])
    with connect(addresses[0]) as writer, connect(addresses[1]) as reader:
        # The writes with negative numbers warm up the servers.
        for number in range(-count // 10, count):
            # All stores return this text unchanged, because it is also valid base64.
            value = f"{time.time_ns():0100d}"
            write, expected = write_request(api, addresses[0], value), value.encode()
            time.sleep(PAUSE_SECONDS)
            sent = time.time_ns()
            response, acknowledged = ask(api, writer, write)
            if not response.startswith((b"+OK", b"HTTP/1.1 20")):
                raise Violation(f"a write to {api} has failed: {response!r}")
            response, seen = b"", acknowledged
            while expected not in response:
                if seen - acknowledged > PATIENCE_NS:
                    raise Violation(f"a write to {api} has not reached the peer: {response!r}")
                response, seen = ask(api, reader, poll)
            if number >= 0:
                delays[ACKNOWLEDGED].append((acknowledged - sent) / 1e3)
                delays[VISIBLE].append((seen - sent) / 1e3)
    return delays


def measure(plan: Plan) -> Section:
    present = plan.available(subjects.causet(plan.causet), subjects.plain_redis(), subjects.etcd_gateway())

    def measure_pass() -> Run:
        run: Run = {}
        with contextlib.ExitStack() as stack:
            started = [(it, stack.enter_context(it.start())) for it in present]
            for subject, servers in turns(started, ROUNDS):
                for column, delays in time_writes(subject.api, servers.addresses, int(WRITES * plan.scale)).items():
                    record(run, subject.name, column, statistics.median(delays))
        return run

    return plan.until_agreed(dict.fromkeys([ACKNOWLEDGED, VISIBLE], "µs"), measure_pass)
