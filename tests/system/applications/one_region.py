"""Runs job queues in database 0 of a region without any setting for them:

    one_region.py DIRECTORY REDIS_PORT REDIS_PORT FRAMEWORK...

Each framework has a producer and a worker behind each of two balancers.
"""

import sys
from pathlib import Path

from application import SITES, until
from behaviours import expect
from queues import BATCH, UNSUPERVISED, Queue


def check(queue: Queue) -> None:
    jobs = [f"job{it}" for it in range(2 * BATCH)]
    for index, job in enumerate(jobs):
        queue.get(SITES[index % 2], f"push/{job}/{2 if index % 5 == 0 else 0}")
    until("all jobs have run", lambda: set(jobs) <= set(queue.runs()))
    expect(dict(queue.runs()), dict.fromkeys(jobs, 1))


def main() -> None:
    directory, first, second, *names = sys.argv[1:]
    for name in names:
        check(Queue(Path(directory, name), [int(first), int(second)], SITES, UNSUPERVISED, (0, 0)))


if __name__ == "__main__":
    main()
