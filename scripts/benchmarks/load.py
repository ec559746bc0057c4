"""Sends load with `causet bench`, or with `redis-benchmark` for Redis' own protocol."""

import csv
import json
import os
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from local_cluster import VALUE, Violation

KEYS = 10_000
# The JSON that `causet bench --json` prints.
Report = dict[str, Any]


@dataclass(frozen=True)
class Load:
    """Only reads or only writes, in a closed loop unless there is a `rate`."""

    seconds: float
    is_read: bool = False
    connections: int = 64
    keys: int = KEYS
    value_bytes: int = len(VALUE)
    rate: int | None = None

    def flags(self) -> list[str]:
        flags = [f"--duration={self.seconds}", f"--reads={100 * self.is_read}", f"--connections={self.connections}"]
        flags += [f"--keys={self.keys}", f"--value-bytes={self.value_bytes}"]
        return flags + ([f"--rate={self.rate}"] if self.rate else [])


@dataclass(frozen=True)
class Outcome:
    requests: int
    rate: float
    p50_us: float
    p99_us: float


@dataclass(frozen=True)
class Generator:
    """Sends load to one server. `api` is that of a subject, and `credentials` are those of a cluster."""

    program: Path
    url: str
    api: str = "causet"
    credentials: dict[str, str] | None = None

    def fill(self, load: Load) -> None:
        """Writes all keys of `load`, which also warms up the server."""
        if self.api == "bare":
            self.run(replace(load, is_read=False, seconds=0.2))
        elif self.api == "redis":
            # The keys are random. After this many writes, one in 20,000 is still absent.
            self._redis_benchmark(replace(load, is_read=False), 10 * load.keys, "-P", "16")
        else:
            self._bench(*replace(load, seconds=0).flags())

    def run(self, load: Load) -> Outcome:
        """Sends a load, all of whose requests must succeed."""
        if self.api == "redis":
            # redis-benchmark takes a count in place of a duration.
            return self._redis_benchmark(load, int(load.seconds * (80_000 if load.connections > 1 else 15_000)))
        report = self.offer(load)
        if not report["requests"] or report["succeeded"] != report["requests"]:
            raise Violation(f"requests to {self.url} have failed: {report}")
        latency = report["reads" if load.is_read else "writes"]["latency-us"]
        return Outcome(report["requests"], report["requests-per-second"], latency["p50"], latency["p99"])

    def offer(self, load: Load) -> Report:
        """Sends a load whose requests may be refused or fail."""
        report: Report = json.loads(self._bench("--no-fill", *load.flags(), may_fail=True))
        return report

    def _bench(self, *flags: str, may_fail: bool = False) -> str:
        api = "causet" if self.api == "bare" else self.api
        command = [str(self.program), "bench", f"--node={self.url}", f"--api={api}", "--prefix=key-", "--keep", "--warmup=0", "--json"]
        environment = os.environ | (self.credentials or {})
        done = subprocess.run([*command, *flags], env=environment, text=True, capture_output=True, check=False)
        if done.returncode and not (may_fail and done.stdout):
            raise Violation(f"causet bench has failed: {done.stderr.strip()}")
        return done.stdout

    def _redis_benchmark(self, load: Load, requests: int, *flags: str) -> Outcome:
        host, port = self.url.rpartition("/")[2].split(":")
        # The placeholder becomes 12 digits, so the keys are those of `causet bench`.
        key = "key-0000__rand_int__"
        command = ["redis-benchmark", "-h", host, "-p", port, "--csv", *flags]
        command += ["-c", str(load.connections), "-n", str(requests), "-r", str(load.keys)]
        command += ["GET", key] if load.is_read else ["SET", key, "v" * load.value_bytes]
        done = subprocess.run(command, text=True, capture_output=True, check=False)
        if done.returncode:
            raise Violation(f"redis-benchmark has failed: {done.stderr.strip()}")
        [row] = csv.DictReader(done.stdout.splitlines())
        return Outcome(requests, float(row["rps"]), 1e3 * float(row["p50_latency_ms"]), 1e3 * float(row["p99_latency_ms"]))
