"""Counts the jobs that are lost or run twice when east's home or master crashes:

    crashes.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT FRAMEWORK...

It fails only if a worker does not recover. A job counts as lost if it has not run 30 s after the
last crash, although its framework may bring it back later.
"""

import contextlib
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from application import EAST, REQUEST_ERRORS, until
from queues import Queue
from scenario import perform

CRASHES = 5
PUSH_INTERVAL_S = 0.05
LATE_JOBS_S = 30


def produce(queue: Queue, stop: Event) -> set[str]:
    """Returns the jobs that were accepted. Every fifth has a delay."""
    accepted = set()
    numbers = itertools.count()
    while not stop.wait(PUSH_INTERVAL_S):
        number = next(numbers)
        with contextlib.suppress(*REQUEST_ERRORS):
            queue.get(EAST, f"push/job{number}/{0 if number % 5 else 2}")
            accepted.add(f"job{number}")
    return accepted


def await_work(queues: list[Queue]) -> None:
    goals = {it: len(it.runs()) + 20 for it in queues}
    until("each worker runs further jobs", lambda: all(len(it.runs()) >= goal for it, goal in goals.items()))


def main() -> None:
    directory, east, west, *names = sys.argv[1:]
    queues = [Queue(Path(directory, it), [int(east), int(west)], [EAST]) for it in names]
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
    for name, queue, producer in zip(names, queues, producers):
        accepted = producer.result()
        runs = queue.runs()
        repeated = sum(it > 1 for it in runs.values())
        print(f"{name}: {len(accepted)} accepted, {len(accepted - set(runs))} lost, {repeated} run twice", file=sys.stderr)


if __name__ == "__main__":
    main()
