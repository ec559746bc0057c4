"""Measures a limiter's script and a published message at a site's home, beside Redis and Valkey."""

# mypy: allow-untyped-calls

import contextlib
import socket
from collections.abc import Callable
from functools import partial

from local_cluster import Cluster, Violation

from . import redis, sites, subjects
from .plan import Plan, turns
from .processes import Servers
from .results import Section
from .rows import ROUNDS, Figures, has_programs, section_of
from .sockets import connect
from .string_load import RANDOM, scaled

LIMITER = "local n = redis.call('INCRBY', KEYS[1], 1) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n"
SUBSCRIBERS = 100
PAYLOAD = b"x" * 100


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


ROWS: dict[str, Callable[[Servers, float], float]] = {
    "CPU of a limiter's script": partial(script_us, requests=30_000, connections=64),
    "CPU of a limiter's script, 1 connection": partial(script_us, requests=5_000, connections=1),
    "CPU of a message to 100 subscribers": partial(message_us, pipelines=500, depth=1),
    "CPU of a message to 100 subscribers, pipelines of 16": partial(message_us, pipelines=150, depth=16),
}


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
    return section_of(plan, dict.fromkeys(titles, "µs"), figures(plan, titles) if titles else iter(()))
