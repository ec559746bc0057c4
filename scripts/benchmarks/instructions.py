"""Counts the user-space instructions for a request under callgrind, for two builds of causet.

The counts show differences of a few percent, which the noise of CPU time hides.
"""

# mypy: allow-untyped-calls

import re
import subprocess
from pathlib import Path

from local_cluster import Cluster

from .load import Generator, Load
from .plan import Plan
from .results import GET_64, PUT_64, Run, Section, record
from .subjects import BUILDS

KEYS, SECONDS = 1_000, 10
INCREMENT_64 = "increment, 64 connections"


def under_callgrind(program: Path) -> Cluster:
    """Three replicas, not yet started, with timeouts that suit their slow pace."""
    cluster = Cluster(program)
    for replica in cluster.replicas:
        replica.command[:0] = ["valgrind", "--tool=callgrind", "--fair-sched=yes", f"--callgrind-out-file={replica.log}.calls"]
        for setting in ("LINK_BREAK", "OUTAGE_LONG", "CALL_TIMEOUT", "SUSPICION"):
            replica.environment[f"CAUSET_{setting}_MS"] = "20000"
        # Callgrind would count each byte that `rep stosb` clears as an instruction.
        replica.environment["GLIBC_TUNABLES"] = f"glibc.cpu.x86_rep_stosb_threshold={1 << 30}"
    cluster.start_seconds = 120
    return cluster


def count(cluster: Cluster, generator: Generator, load: Load) -> float:
    def control(flag: str) -> None:
        for replica in cluster.replicas:
            assert replica.process is not None
            subprocess.run(["callgrind_control", flag, str(replica.process.pid)], capture_output=True, check=True)

    control("--zero")
    requests = generator.run(load).requests
    control("--dump")
    total = 0
    for dump in Path(cluster.directory.name).glob("*.calls.*"):
        total += sum(map(int, re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)))
        dump.unlink()
    return total / requests


def against(plan: Plan, other: Path) -> Section:
    loads = {name: Load(SECONDS * plan.scale, is_read=name == GET_64, keys=KEYS) for name in (GET_64, PUT_64)}
    loads[INCREMENT_64] = Load(SECONDS * plan.scale, keys=KEYS, prefix="sum-", writes="increment")

    def measure_pass() -> Run:
        run: Run = {}
        for name, program in zip(BUILDS, (other, plan.causet)):
            with under_callgrind(program) as cluster:
                generator = Generator(plan.causet, cluster.url())
                generator.fill(loads[PUT_64])
                generator.fill(loads[INCREMENT_64])
                for column, load in loads.items():
                    record(run, name, column, count(cluster, generator, load))
        return run

    return plan.until_agreed(dict.fromkeys(loads, "instructions"), measure_pass)
