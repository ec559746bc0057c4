"""Measures the CPU time that a Python program spends on one read, with redis-py and with causet's clients."""

import json
import os
import subprocess

from local_cluster import REPOSITORY

from . import subjects
from .plan import Plan
from .results import Run, Section

COLUMN = "a read"
PYTHON = REPOSITORY / "target/web-tools/bin/python"
READS = 2_000


def measure(plan: Plan) -> Section:
    def measure_pass() -> Run:
        if not redis:
            return {}
        with subjects.causet(plan.causet).start() as nodes, redis[0].start() as servers:
            arguments = str(round(READS * plan.scale)), servers.addresses[0], *nodes.addresses
            environment = {**os.environ, "PYTHONPATH": f"{REPOSITORY}/clients/python/src:{REPOSITORY}/scripts"}
            command = [str(PYTHON), "-B", "-m", "benchmarks.python_reads", *arguments]
            times = json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)
        return {client: {COLUMN: rounds} for client, rounds in times.items()}

    redis = plan.available(subjects.plain_redis())
    subprocess.run([REPOSITORY / "scripts/web-tools"], check=True)
    return plan.until_agreed({COLUMN: "µs"}, measure_pass)
