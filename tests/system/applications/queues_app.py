"""Celery, RQ, arq, Dramatiq or BullMQ, as the first argument says. queues.py has the interface."""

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
from redis.backoff import ConstantBackoff

import redis

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}/{os.environ['REDIS_DATABASE']}"
BACKOFF = ConstantBackoff(1)
RETRIES = 60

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
    from redis.retry import Retry
    from rq import Queue, SimpleWorker

    # Without retries, the worker exits if its connection closes during a job, at Redis too.
    queue = Queue(connection=redis.from_url(URL, retry=Retry(BACKOFF, RETRIES)))

    def push(name: str, seconds: int) -> object:
        if seconds:
            return queue.enqueue_in(timedelta(seconds=seconds), "queues_app.record", name)
        return queue.enqueue("queues_app.record", name)

    def work() -> object:
        return SimpleWorker([queue], connection=queue.connection).work(with_scheduler=True, logging_level="WARNING")

    return push, work


def with_arq() -> Framework:
    from arq import Worker, create_pool, func
    from arq.connections import RedisSettings
    from redis.asyncio.retry import Retry

    settings = RedisSettings.from_dsn(URL)

    class ReconnectingWorker(Worker):  # type: ignore[misc]
        """arq's own exits if its connection closes between WATCH and MULTI, at Redis too."""

        async def start_jobs(self, job_ids: list[bytes]) -> None:
            try:
                await super().start_jobs(job_ids)
            except redis.WatchError:
                self._release_sem_dec_counter_on_complete()

    async def push(name: str, seconds: int) -> None:
        pool = await create_pool(settings)
        job = await pool.enqueue_job("record", name, _defer_by=seconds or None)
        await pool.aclose()
        assert job, "the transaction has failed, or its connection has closed"

    async def process(_context: object, name: str) -> None:
        record(name)

    def work() -> None:
        # Without retries, the worker exits if its connection closes during a command, at Redis too.
        settings.retry = Retry(BACKOFF, RETRIES)
        settings.retry_on_error = [redis.ConnectionError]
        ReconnectingWorker([func(process, name="record")], redis_settings=settings).run()

    return lambda name, seconds: asyncio.run(push(name, seconds)), work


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
    frameworks = {"celery": with_celery, "rq": with_rq, "arq": with_arq, "dramatiq": with_dramatiq, "bullmq": with_bullmq}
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
