"""The program that `python_client` measures. It prints the CPU time of a read in each round, by client.

python -m benchmarks.python_reads READS REDIS NODE...
"""

import asyncio
import json
import sys
import time
from collections.abc import Callable

import causet.aio
import redis

from .plan import turns

ROUNDS = 8
KEYS = [f"key-{number:016d}" for number in range(100)]
VALUE = "v" * 100


def main() -> None:
    reads, (host, port), nodes = int(sys.argv[1]), sys.argv[2].split(":"), sys.argv[3:]
    peer, blocking, asynchronous = redis.Redis(host, int(port)), causet.Session(nodes), causet.aio.Session(nodes)
    for key in KEYS:
        peer.set(key, VALUE)
        blocking.put(key, VALUE)
    keys = [KEYS[number % len(KEYS)] for number in range(reads)]

    async def read_all() -> list[object]:
        return [await asynchronous.get(key) for key in keys]

    clients: dict[str, Callable[[], list[object]]] = {
        f"redis-py {redis.__version__}": lambda: [peer.get(key) for key in keys],
        "causet.Session": lambda: [blocking.get(key) for key in keys],
        "causet.aio.Session": lambda: asyncio.run(read_all()),
    }
    times: dict[str, list[float]] = {name: [] for name in clients}
    for name in turns([*clients], ROUNDS):
        began = time.process_time()
        if not all(clients[name]()):
            sys.exit(f"{name} has missed a key")
        times[name].append((time.process_time() - began) / reads * 1e6)
    print(json.dumps(times))


if __name__ == "__main__":
    main()
