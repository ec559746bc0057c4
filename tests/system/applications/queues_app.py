"""Celery, RQ, Dramatiq or BullMQ, as the first argument says. queues.py describes the interface."""

# mypy: disable-error-code="import-not-found, import-untyped"

import asyncio
import logging
import os
import signal
import sys
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from flask import Flask

import redis

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}/{os.environ['REDIS_DATABASE']}"

# A function that pushes a job with a delay in seconds, and one that runs a worker.
Framework = tuple[Callable[[str, int], object], Callable[[], object]]


def record(name: str) -> None:
    with open("done", "a") as done:
        done.write(f"{name}\n")


def with_celery() -> Framework:
    from celery import Celery

    app = Celery(broker=URL, backend=URL)
    task = app.task(name="record")(record)
    return (
        lambda name, seconds: task.apply_async([name], countdown=seconds or None),
        lambda: app.worker_main(["worker", "--pool=threads", "--concurrency=2", "--loglevel=warning"]),
    )


def with_rq() -> Framework:
    from rq import Queue, SimpleWorker

    queue = Queue(connection=redis.from_url(URL))

    def push(name: str, seconds: int) -> object:
        if seconds:
            return queue.enqueue_in(timedelta(seconds=seconds), "queues_app.record", name)
        return queue.enqueue("queues_app.record", name)

    def work() -> object:
        return SimpleWorker([queue], connection=queue.connection).work(with_scheduler=True, logging_level="WARNING")

    return push, work


def with_dramatiq() -> Framework:
    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=URL)
    task = actor(record, broker=broker)

    def work() -> None:
        Worker(broker, worker_threads=2).start()
        signal.pause()

    return lambda name, seconds: task.send_with_options(args=(name,), delay=1000 * seconds or None), work


def with_bullmq() -> Framework:
    from bullmq import Queue, Worker

    async def push(name: str, seconds: int) -> None:
        queue = Queue("jobs", {"connection": URL})
        await queue.add(name, {}, {"delay": 1000 * seconds})
        await queue.close()

    async def process(job: Any, _token: str) -> None:
        record(job.name)

    async def work() -> None:
        await Worker("jobs", process, {"connection": URL, "autorun": False}).run()

    return lambda name, seconds: asyncio.run(push(name, seconds)), lambda: asyncio.run(work())


def main() -> None:
    frameworks = {"celery": with_celery, "rq": with_rq, "dramatiq": with_dramatiq, "bullmq": with_bullmq}
    push, work = frameworks[sys.argv[1]]()
    if sys.argv[2:] == ["work"]:
        work()
        return
    app = Flask(__name__)

    @app.get("/push/<name>/<int:seconds>")
    def accept(name: str, seconds: int) -> str:
        push(name, seconds)
        return ""

    logging.getLogger("werkzeug").setLevel(logging.WARNING)
    app.run("127.0.0.1", int(os.environ["PORT"]), threaded=False)


if __name__ == "__main__":
    main()
