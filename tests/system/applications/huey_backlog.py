"""Schedules tasks that are all due, and checks that huey's scheduler enqueues each once:

    huey_backlog.py COUNT BYTES
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import os
import sys
from datetime import datetime

from application import TIMEOUT
from huey import RedisHuey


def ignore(number: int, padding: str) -> None:
    """The task, which no worker runs."""


def main() -> None:
    count, size = map(int, sys.argv[1:])
    port, database = int(os.environ["REDIS_PORT"]), int(os.environ["REDIS_DATABASE"])
    huey = RedisHuey(host="127.0.0.1", port=port, db=database, socket_timeout=TIMEOUT)
    task = huey.task()(ignore)
    for number in range(count):
        huey.add_schedule(task.s(number, "x" * size, eta=datetime.fromisoformat("2020-01-01")))
    assert huey.scheduled_count() == count

    huey.enqueue_scheduled()
    assert sorted(it.args[0] for it in huey.pending()) == list(range(count))
    assert huey.scheduled_count() == 0


if __name__ == "__main__":
    main()
