"""Measures a limiter's script, long scripts and a published message at a site's home, beside Redis and Valkey."""

# mypy: allow-untyped-calls

import contextlib
import select
import socket
import time
from collections.abc import Callable
from functools import partial

from local_cluster import Cluster, Violation

from . import redis, sites, subjects
from .plan import Plan, turns
from .processes import Servers
from .results import Section
from .rows import ROUNDS, Figures, has_programs, section_of
from .sockets import connect
from .string_load import RANDOM, await_replicas, scaled

LIMITER = "local n = redis.call('INCRBY', KEYS[1], 1) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n"
SUBSCRIBERS = 100
PAYLOAD = b"x" * 100

LONG_SCRIPT_CALLS = 20_000
# The arguments of each call. ARGV[2] is new in each run, because a SET of the same bytes costs less.
GETS, SETS, RPUSHES = "'GET', KEYS[1]", "'SET', KEYS[1] .. i, ARGV[2]", "'RPUSH', KEYS[1], ARGV[2]"


def script_us(servers: Servers, scale: float, requests: int, connections: int) -> float:
    digest = redis.ask(servers.addresses[0], f'SCRIPT LOAD "{LIMITER}"').split()[-1].decode()
    load = sites.Load(f"EVALSHA {digest} 1 limit:{RANDOM} 3600", requests, connections=connections)
    before = servers.cpu_seconds()
    count = load.run(servers, scale)
    return 1e6 * (servers.cpu_seconds() - before) / count


def expect(connection: socket.socket, expected: bytes) -> None:
    while expected:
        received = connection.recv(len(expected))
        if not received or not expected.startswith(received):
            raise Violation(f"expected {expected[:80]!r}, but got {received[:80]!r}")
        expected = expected[len(received) :]


def message_us(servers: Servers, scale: float, pipelines: int, depth: int) -> float:
    """All subscribers read each pipeline's messages before the next, so that a slower server gets no larger batches."""
    pipelines = scaled(pipelines, scale)
    commands = redis.encode([b"PUBLISH", b"news", PAYLOAD]) * depth
    messages = redis.encode([b"message", b"news", PAYLOAD]) * depth
    with contextlib.ExitStack() as stack:
        publisher, *subscribers = (stack.enter_context(connect(servers.addresses[0])) for _ in range(1 + SUBSCRIBERS))
        for subscriber in subscribers:
            subscriber.sendall(b"SUBSCRIBE news\r\n")
            expect(subscriber, b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n")
        before = servers.cpu_seconds()
        for _ in range(pipelines):
            publisher.sendall(commands)
            expect(publisher, b":%d\r\n" % SUBSCRIBERS * depth)
            for subscriber in subscribers:
                expect(subscriber, messages)
        seconds = servers.cpu_seconds() - before
        for subscriber in subscribers:
            subscriber.sendall(b"RESET\r\n")
            expect(subscriber, b"+RESET\r\n")
    return 1e6 * seconds / (pipelines * depth)


def prepare_long_script(connection: socket.socket, call: str, calls: int) -> bytes:
    """Resets the script's key, and returns the request that runs the script."""
    reset = b"SET long value\r\n" + (b"DEL long\r\n" if call == RPUSHES else b"")
    connection.sendall(reset)
    expect(connection, b"+OK\r\n" + (b":1\r\n" if call == RPUSHES else b""))
    source = f"for i = 1, tonumber(ARGV[1]) do redis.call({call}) end return 1"
    return redis.encode([b"EVAL", source.encode(), b"1", b"long", b"%d" % calls, b"%d-value" % time.time_ns()])


def call_us(servers: Servers, scale: float, call: str) -> float:
    """The CPU time of all servers for one call in a long script, until the replicas have its writes."""
    calls = scaled(LONG_SCRIPT_CALLS, scale)
    with connect(servers.addresses[0]) as connection:
        request = prepare_long_script(connection, call, calls)
        await_replicas(servers)
        before = servers.cpu_seconds()
        connection.sendall(request)
        expect(connection, b":1\r\n")
        await_replicas(servers)
        return 1e6 * (servers.cpu_seconds() - before) / calls


def longest_wait_ms(servers: Servers, scale: float, command: bytes, reply: bytes) -> float:
    """Another client repeats `command` until a script of SETs has replied. `#` stands for a new number."""
    longest = 0.0
    with connect(servers.addresses[0]) as connection, connect(servers.addresses[0]) as other:
        connection.sendall(prepare_long_script(connection, SETS, scaled(LONG_SCRIPT_CALLS, scale)))
        has_replied = False
        while not has_replied:
            began = time.monotonic()
            other.sendall(command.replace(b"#", b"%d" % time.time_ns()))
            expect(other, reply)
            longest = max(longest, time.monotonic() - began)
            # The pause leaves the processor to the servers.
            has_replied = bool(select.select([connection], [], [], 0.001)[0])
        expect(connection, b":1\r\n")
    await_replicas(servers)
    return 1e3 * longest


Row = Callable[[Servers, float], float]

CALL_ROWS: dict[str, Row] = {
    "CPU of a call in a script of 20,000 GETs": partial(call_us, call=GETS),
    "CPU of a call in a script of 20,000 SETs": partial(call_us, call=SETS),
    "CPU of a call in a script of 20,000 RPUSHes": partial(call_us, call=RPUSHES),
}
WAIT_ROWS: dict[str, Row] = {
    "Longest wait of another GET during 20,000 SETs": partial(longest_wait_ms, command=b"GET absent\r\n", reply=b"$-1\r\n"),
    "Longest wait of another SET during 20,000 SETs": partial(longest_wait_ms, command=b"SET other #\r\n", reply=b"+OK\r\n"),
}
ROWS: dict[str, Row] = {
    "CPU of a limiter's script": partial(script_us, requests=30_000, connections=64),
    "CPU of a limiter's script, 1 connection": partial(script_us, requests=5_000, connections=1),
    **CALL_ROWS,
    **WAIT_ROWS,
    "CPU of a message to 100 subscribers": partial(message_us, pipelines=500, depth=1),
    "CPU of a message to 100 subscribers, pipelines of 16": partial(message_us, pipelines=150, depth=16),
}


def units(titles: list[str]) -> dict[str, str]:
    return {it: "ms" if it in WAIT_ROWS else "µs" for it in titles}


def figures(plan: Plan, titles: list[str]) -> Figures:
    with contextlib.ExitStack() as stack:
        peers = {it.name: stack.enter_context(it.start()) for it in plan.available(subjects.plain_redis(), subjects.valkey())}
        site = stack.enter_context(sites.running(sites.HOME, Cluster(plan.causet)))
        names = [*peers, "causet"]

        def one_round(name: str, title: str, scale: float) -> float:
            row = ROWS[title]
            return row(peers[name], scale) if name in peers else site.undisturbed(lambda servers: row(servers, scale))

        for title in titles:
            for name in names:
                one_round(name, title, plan.scale / 5)
            for name in turns(names, ROUNDS):
                yield name, title, one_round(name, title, plan.scale)


def measure(plan: Plan) -> Section:
    titles = [it for it in ROWS if has_programs(plan, it)]
    return section_of(plan, units(titles), figures(plan, titles) if titles else iter(()))
