"""Takes workers without a supervisor through crashes and freezes of east's home or master:

    crashes.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT FRAMEWORK...

crashes.rs performs the events, and judges the outcomes that this program prints. A job that has not
run 30 s after the last fault is *parked* if a key still has it, because its framework or a new
worker may run it later. Otherwise it is lost.
"""

import contextlib
import itertools
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from application import EAST, REQUEST_ERRORS, until
from queues import DATABASES, UNSUPERVISED, Queue
from scenario import perform

import redis

ROUNDS = 10
PUSH_INTERVAL_S = 0.2
DELAY_S = 2
# A worker has recovered once it has run so many further jobs.
RECOVERY_JOBS = 10
LATE_JOBS_S = 30


class Trial:
    """One framework's worker and producer."""

    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        self.name = directory.name
        self.queue = Queue(directory, redis_ports, [EAST], UNSUPERVISED)
        self.numbers = itertools.count()
        self.accepted: list[str] = []
        self.failure: str | None = None

    def push(self, seconds: int) -> str:
        job = f"job-{self.name}-{next(self.numbers)}"
        self.queue.get(EAST, f"push/{job}/{seconds}")
        self.accepted.append(job)
        return job

    def produce(self, stop: Event) -> None:
        delays = itertools.cycle([DELAY_S, 0, 0, 0, 0])
        while not stop.wait(PUSH_INTERVAL_S) and not self.failure:
            with contextlib.suppress(*REQUEST_ERRORS):
                self.push(next(delays))

    def await_progress(self, has_progressed: Callable[[], bool], event: str) -> None:
        """Waits for the condition, or records that the worker has failed."""
        worker = self.queue.workers[EAST]
        try:
            until("the worker runs jobs or exits", lambda: worker.poll() is not None or has_progressed())
        except AssertionError:
            self.fail(f"stalled after {event}")
        if worker.returncode is not None:
            self.fail(f"exited with code {worker.returncode} after {event}")

    def check_work(self, event: str) -> None:
        goal = len(self.queue.runs()) + RECOVERY_JOBS
        self.await_progress(lambda: len(self.queue.runs()) >= goal, event)

    def check_delayed_job(self, event: str) -> None:
        """Without a producer, this job is the last, so the worker is idle afterwards."""
        until("a job is accepted", lambda: self.push(DELAY_S))
        job = self.accepted[-1]
        self.await_progress(lambda: job in self.queue.runs(), f"{event}, at a delayed job")

    def fail(self, failure: str) -> None:
        self.failure = failure
        log = (self.queue.directory / "worker.log").read_text()
        print(f"--- {self.name} {failure}\n{log[-2500:]}", file=sys.stderr)

    def outcome(self, stored: set[str]) -> str:
        runs = self.queue.runs()
        missing = set(self.accepted) - set(runs)
        doubled = sum(it > 1 for it in runs.values())
        counts = f"{len(missing - stored)} lost, {len(missing & stored)} parked, {doubled} doubled"
        return f"{self.failure or 'survived'}; {len(self.accepted)} accepted, {counts}"


def check_survivors(trials: list[Trial], check: Callable[[Trial, str], None], event: str) -> None:
    with ThreadPoolExecutor(len(trials)) as pool:
        list(pool.map(lambda it: check(it, event), [it for it in trials if not it.failure]))


@contextlib.contextmanager
def producers(trials: list[Trial]) -> Iterator[None]:
    stop = Event()
    with ThreadPoolExecutor(len(trials)) as pool:
        results = pool.map(lambda it: it.produce(stop), trials)
        try:
            yield
        finally:
            stop.set()
        list(results)


def stored_jobs(port: int) -> set[str]:
    with redis.Redis("127.0.0.1", port, db=DATABASES[EAST]) as store:
        values = [
            *(store.get(it) for it in store.scan_iter("arq:job:*", count=1000)),
            *(store.hvals(it) for it in store.scan_iter(count=1000, _type="hash")),
            *(store.lrange(it, 0, -1) for it in store.scan_iter(count=1000, _type="list")),
            *(store.zrange(it, 0, -1) for it in store.scan_iter(count=1000, _type="zset")),
        ]
    return set(re.findall(r"job-[a-z-]+\d+", repr(values)))


def main() -> None:
    directory, east, west, *names = sys.argv[1:]
    trials = [Trial(Path(directory, it), [int(east), int(west)]) for it in names]
    check_survivors(trials, Trial.check_delayed_job, "its start")
    assert not any(it.failure for it in trials), "a worker fails without a fault"
    for number, fault in itertools.product(range(1, ROUNDS + 1), ["crash", "freeze"]):
        event = f"{fault} {number}"
        # The workers start at the right node.
        if event != "crash 1":
            perform("reconnection")
        with producers(trials):
            check_survivors(trials, Trial.check_work, f"the reconnection before {event}")
            perform(fault)
            check_survivors(trials, Trial.check_work, event)
        check_survivors(trials, Trial.check_delayed_job, event)
    time.sleep(LATE_JOBS_S)
    stored = stored_jobs(int(east))
    for trial in trials:
        perform(f"outcome {trial.outcome(stored)}")


if __name__ == "__main__":
    main()
