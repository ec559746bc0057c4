"""Counts the jobs that are lost or run twice when east's home or master crashes:

    crashes.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT FRAMEWORK...

It fails only if a worker does not recover. A job that has not run 30 s after the last crash is
*parked* if a key still has it, because its framework may bring it back later, and otherwise lost.
"""

import contextlib
import itertools
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from application import EAST, REQUEST_ERRORS, until
from queues import DATABASES, Queue
from scenario import perform

import redis

CRASHES = 5
PUSH_INTERVAL_S = 0.05
LATE_JOBS_S = 30


def produce(queue: Queue, stop: Event) -> set[str]:
    """Returns the jobs that were accepted. Every fifth has a delay."""
    accepted = set()
    numbers = itertools.count()
    while not stop.wait(PUSH_INTERVAL_S):
        number = next(numbers)
        name = f"job-{queue.directory.name}-{number}"
        with contextlib.suppress(*REQUEST_ERRORS):
            queue.get(EAST, f"push/{name}/{0 if number % 5 else 2}")
            accepted.add(name)
    return accepted


def await_work(queues: list[Queue]) -> None:
    goals = {it: len(it.runs()) + 20 for it in queues}
    until("each worker runs further jobs", lambda: all(len(it.runs()) >= goal for it, goal in goals.items()))


def stored_jobs(port: int) -> set[str]:
    with redis.Redis("127.0.0.1", port, db=DATABASES[EAST]) as store:
        values = [
            *(store.hvals(it) for it in store.scan_iter(count=1000, _type="hash")),
            *(store.lrange(it, 0, -1) for it in store.scan_iter(count=1000, _type="list")),
            *(store.zrange(it, 0, -1) for it in store.scan_iter(count=1000, _type="zset")),
        ]
    return set(re.findall(r"job-[a-z-]+\d+", repr(values)))


def main() -> None:
    directory, east, west, *names = sys.argv[1:]
    # After a broken BLPOP, phpredis 5 reconnects to database 0, at Redis too.
    queues = [Queue(Path(directory, it), [int(east), int(west)], [EAST], CLIENT="predis") for it in names]
    stop = Event()
    with ThreadPoolExecutor(len(queues)) as pool:
        producers = [pool.submit(produce, it, stop) for it in queues]
        try:
            await_work(queues)
            for _ in range(CRASHES):
                perform("crash-east")
                await_work(queues)
        finally:
            stop.set()
    time.sleep(LATE_JOBS_S)
    stored = stored_jobs(int(east))
    for name, queue, producer in zip(names, queues, producers):
        accepted = producer.result()
        runs = queue.runs()
        repeated = sum(it > 1 for it in runs.values())
        missing = accepted - set(runs)
        counts = f"{len(missing - stored)} lost, {len(missing & stored)} parked, {repeated} run twice"
        print(f"{name}: {len(accepted)} accepted, {counts}", file=sys.stderr)


if __name__ == "__main__":
    main()
