"""Counts the user-space instructions for a request under callgrind, for two builds of causet.

The counts show differences of a few percent, which the noise of CPU time hides.
"""

# mypy: allow-untyped-calls

import json
import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from local_cluster import VALUE, Cluster, Violation

from .footprint import SETTLE_SECONDS
from .load import Generator, Load, chunks, write_batches
from .plan import Plan
from .processes import CLIENT_SECONDS_MAX
from .results import GET_64, PUT_64, Run, Section, record
from .subjects import BUILDS

KEYS, SECONDS = 1_000, 10
MANY_KEYS = 100_000


def callgrind(dumps: Path) -> list[str]:
    """The start of a command line that writes its counts into the directory `dumps`."""
    # Callgrind would count each byte that `rep stosb` clears as an instruction.
    environment = ["env", f"GLIBC_TUNABLES=glibc.cpu.x86_rep_stosb_threshold={1 << 30}"]
    return [*environment, "valgrind", "--tool=callgrind", "--fair-sched=yes", "--instr-atstart=no", f"--callgrind-out-file={dumps}/%p.calls"]


def under_callgrind(program: Path) -> Cluster:
    """Three replicas, not yet started, with timeouts that suit their slow pace."""
    cluster = Cluster(program)
    for replica in cluster.replicas:
        replica.command[:0] = callgrind(replica.log.parent)
        for setting in ("LINK_BREAK", "OUTAGE_LONG", "CALL_TIMEOUT", "SUSPICION"):
            replica.environment[f"CAUSET_{setting}_MS"] = "20000"
    cluster.start_seconds = 120
    return cluster


def fill(cluster: Cluster, load: Load) -> None:
    """Brings the keys into the state in which the load keeps them. Batches are far quicker than its requests."""
    put = {"value": VALUE}
    steps: dict[str | None, list[object]] = {None: [put], "increment": [{"increment": 1}], "touch": [put, {"expire": 3_600}]}
    for step in steps[load.writes]:
        writes = [f'{{"key":"{load.prefix}{number:016}",{json.dumps(step)[1:]}' for number in range(load.keys)]
        write_batches(cluster.addresses[0], chunks(writes))
    if load.keys == MANY_KEYS:
        time.sleep(SETTLE_SECONDS)


def control(pids: list[int], flag: str) -> None:
    """Asks all processes at once, because an idle one takes a while to respond."""

    def ask(pid: int) -> None:
        subprocess.run(["callgrind_control", flag, str(pid)], capture_output=True, check=True, timeout=CLIENT_SECONDS_MAX)

    with ThreadPoolExecutor() as pool:
        list(pool.map(ask, pids))


def count_during(pids: list[int], dumps: Path, send: Callable[[], int]) -> float:
    """The instructions of instrumented processes for one request. `send` returns the number of its requests."""
    control(pids, "--zero")
    requests = send()
    control(pids, "--dump")
    totals: list[str] = []
    for dump in dumps.glob("*.calls.*"):
        totals += re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)
        dump.unlink()
    if len(totals) != len(pids):
        raise Violation(f"callgrind has written {len(totals)} counts for {len(pids)} processes")
    return sum(map(int, totals)) / requests


def count(cluster: Cluster, generator: Generator, load: Load) -> float:
    pids = [it.process.pid for it in cluster.replicas if it.process]
    control(pids, "--instr=on")
    instructions = count_during(pids, Path(cluster.directory.name), lambda: generator.run(load).requests)
    control(pids, "--instr=off")
    return instructions


def against(plan: Plan, other: Path) -> Section:
    loads = {name: Load(SECONDS * plan.scale, is_read=name == GET_64, keys=KEYS) for name in (GET_64, PUT_64)}
    for kind in ("increment", "touch"):
        loads[f"{kind} of one key"] = Load(SECONDS * plan.scale, keys=1, prefix=f"{kind[:3]}-", writes=kind)
    for kind in ("increment", "touch"):
        loads[f"{kind} among {MANY_KEYS:,}"] = replace(loads[f"{kind} of one key"], keys=MANY_KEYS)

    def measure_pass() -> Run:
        run: Run = {}
        for name, program in zip(BUILDS, (other, plan.causet)):
            with under_callgrind(program) as cluster:
                generator = Generator(plan.causet, cluster.url())
                for column, load in loads.items():
                    fill(cluster, load)
                    record(run, name, column, count(cluster, generator, load))
        return run

    return plan.until_agreed(dict.fromkeys(loads, "instructions"), measure_pass)
