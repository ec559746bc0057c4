"""The program that `python_client` measures. It prints the CPU time of a read in each round, by client.

python -m benchmarks.python_reads READS REDIS NODE...
"""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable

import causet.aio
import redis.asyncio

from .plan import turns

ROUNDS = 8
KEYS = [f"key-{number:016d}" for number in range(100)]
VALUE = "v" * 100
BLOCKING, ASYNCIO = "a blocking read", "a read in asyncio"


def main() -> None:
    reads, (host, port), nodes = int(sys.argv[1]), sys.argv[2].split(":"), sys.argv[3:]
    peer, session, loop = redis.Redis(host, int(port)), causet.Session(nodes), asyncio.new_event_loop()
    for key in KEYS:
        peer.set(key, VALUE)
        session.put(key, VALUE)
    keys = [KEYS[number % len(KEYS)] for number in range(reads)]

    def blocking(get: Callable[[str], object]) -> Callable[[], list[object]]:
        return lambda: [get(key) for key in keys]

    def asynchronous(get: Callable[[str], Awaitable[object]]) -> Callable[[], list[object]]:
        async def read_all() -> list[object]:
            return [await get(key) for key in keys]

        return lambda: loop.run_until_complete(read_all())

    redis_py = f"redis-py {redis.__version__}"
    clients = {
        (redis_py, BLOCKING): blocking(peer.get),
        ("causet", BLOCKING): blocking(session.get),
        (redis_py, ASYNCIO): asynchronous(redis.asyncio.Redis(host=host, port=int(port)).get),
        ("causet", ASYNCIO): asynchronous(causet.aio.Session(nodes).get),
    }
    times: dict[str, dict[str, list[float]]] = {}
    for name, column in turns([*clients], ROUNDS):
        began = time.process_time()
        if not all(clients[name, column]()):
            sys.exit(f"{name} has missed a key")
        times.setdefault(name, {}).setdefault(column, []).append((time.process_time() - began) / reads * 1e6)
    print(json.dumps(times))


if __name__ == "__main__":
    main()
