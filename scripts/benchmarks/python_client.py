"""Measures Python programs on Redis and on causet: a read by the clients, and a request to Django."""

import json
import os
import subprocess
from typing import cast

from local_cluster import REPOSITORY

from . import subjects
from .plan import Plan
from .processes import CLIENT_SECONDS_MAX
from .results import Run, Section

PYTHON = REPOSITORY / "target/web-tools/bin/python"


def measure_program(plan: Plan, module: str, calls: int, columns: list[str]) -> Section:
    """The program gets the calls in a round, and the addresses. It prints a `Run` in microseconds."""

    def measure_pass() -> Run:
        if not redis:
            return {}
        with subjects.causet(plan.causet).start() as nodes, redis[0].start() as servers:
            arguments = str(round(calls * plan.scale)), servers.addresses[0], *nodes.addresses
            environment = {**os.environ, "PYTHONPATH": f"{REPOSITORY}/clients/python/src:{REPOSITORY}/scripts"}
            command = [str(PYTHON), "-B", "-m", f"benchmarks.{module}", *arguments]
            done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True, timeout=CLIENT_SECONDS_MAX)
            return cast(Run, json.loads(done.stdout))

    redis = plan.available(subjects.plain_redis())
    subprocess.run([REPOSITORY / "scripts/web-tools"], check=True)
    return plan.until_agreed(dict.fromkeys(columns, "µs"), measure_pass)


def measure_reads(plan: Plan) -> Section:
    return measure_program(plan, "python_reads", 500, ["a blocking read", "a read in asyncio"])


def measure_django(plan: Plan) -> Section:
    return measure_program(plan, "django_requests", 150, ["reading the session", "writing it"])
