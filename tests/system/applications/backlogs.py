"""Has a job queue take a large backlog of due jobs at east, and fails if one is lost:

    backlogs.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT CASE

Laravel and huey each move all due jobs by one script, which thus grows with the backlog.
"""

import sys
from collections.abc import Sequence
from pathlib import Path

from application import EAST, FOLDER, TIMEOUT, Application, until
from queues import DATABASES, PACKAGES, Queue
from scenario import perform

LARAVEL_JOB_BYTES = 700
# A program makes one request for each job of its backlog.
PROGRAM_TIMEOUT = 5 * TIMEOUT


def run(directory: Path, ports: Sequence[int], *command: str | Path, **variables: str) -> None:
    program = Application(directory / "program", ports)
    variables.update(REDIS_DATABASE=str(DATABASES[EAST]), PYTHONPATH=str(PACKAGES))
    process = program.spawn(EAST, *command, **variables)
    assert process.wait(PROGRAM_TIMEOUT) == 0, program.log.read_text()[-2500:]


def start_laravel(directory: Path, ports: Sequence[int], count: int) -> Queue:
    """Starts a worker once all nodes have the backlog. Its first pop migrates all jobs."""
    arguments = ["backlog", str(count), str(LARAVEL_JOB_BYTES)]
    run(directory, ports, "php", FOLDER / "laravel_queue.php", *arguments, CLIENT="predis")
    perform("converge")
    # After a broken BLPOP, phpredis 5 reconnects to database 0, at Redis too.
    return Queue(directory / "laravel-predis", ports, [EAST])


def await_jobs(queue: Queue, count: int) -> None:
    """Waits as long as the worker runs further jobs. After a crash, a job may run twice."""
    missing = {f"job{it}" for it in range(count)}

    def await_further_jobs() -> None:
        size = queue.done.stat().st_size
        missing.difference_update(queue.runs())
        until(f"{len(missing)} of {count} jobs run", lambda: not missing or queue.done.stat().st_size > size)

    try:
        while missing:
            await_further_jobs()
    except AssertionError:
        print(queue.log.read_text()[-2500:], file=sys.stderr)
        raise


def main() -> None:
    name, east, west, case = sys.argv[1:]
    directory, ports = Path(name), [int(east), int(west)]
    match case:
        case "laravel-crash":
            queue = start_laravel(directory, ports, 10_000)
            perform("crash-east-while-it-writes")
            await_jobs(queue, 10_000)
        case "laravel-large":
            await_jobs(start_laravel(directory, ports, 60_000), 60_000)
        case "huey":
            run(directory, ports, sys.executable, "-B", FOLDER / "huey_backlog.py", "6000", "2048")
        case _:
            raise AssertionError(f"unknown case: {case}")


if __name__ == "__main__":
    main()
