"""Sends load with `causet bench`, or with `redis-benchmark` for Redis' own protocol.

`write_batches` sends the writes that `causet bench` lacks: given keys and members, TTLs, and deletes.
"""

# mypy: allow-untyped-calls

import csv
import json
import os
import re
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TypeVar

from local_cluster import VALUE, Violation, wait_until

from .processes import CLIENT_SECONDS_MAX, Servers
from .sockets import connect, exchange, request

KEYS = 10_000
BATCH_WRITES = 1_000

T = TypeVar("T")


@dataclass(frozen=True)
class Load:
    """Only reads or only writes, in a closed loop."""

    seconds: float
    is_read: bool = False
    connections: int = 64
    keys: int = KEYS
    batch: int | None = None
    prefix: str = "key-"
    # The kind of patch, as `causet bench --writes` names it, and the size of a set.
    writes: str | None = None
    members: int | None = None

    def flags(self) -> list[str]:
        flags = [f"--duration={self.seconds}", f"--reads={100 * self.is_read}", f"--connections={self.connections}"]
        optional = {"batch": self.batch, "writes": self.writes, "members": self.members}
        flags += [f"--{name}={value}" for name, value in optional.items() if value]
        return [*flags, f"--prefix={self.prefix}", f"--keys={self.keys}", f"--value-bytes={len(VALUE)}"]


@dataclass(frozen=True)
class Outcome:
    requests: int
    rate: float


@dataclass(frozen=True)
class Generator:
    """Sends load to `url`. `api` is that of a subject, and `credentials` are those of a cluster."""

    program: Path
    url: str
    api: str = "causet"
    credentials: dict[str, str] | None = None

    @classmethod
    def filled(cls, program: Path, servers: Servers, api: str) -> "Generator":
        """A generator for the first of the servers, which has been given the usual keys."""
        scheme = "https" if "CAUSET_CA_FILE" in servers.credentials else "http"
        generator = cls(program, f"{scheme}://{servers.addresses[0]}", api, servers.credentials)
        generator.fill(Load(0))
        return generator

    @classmethod
    def spread(cls, program: Path, servers: Servers) -> "Generator":
        """A generator that spreads its connections evenly over the nodes of a cluster."""
        return cls(program, ",".join(f"http://{address}" for address in servers.addresses))

    def fill(self, load: Load) -> None:
        """Writes all keys of `load`, which also warms up the server."""
        if self.api == "redis":
            # The keys are random. After this many writes, one in 20,000 is still absent.
            self._redis_benchmark(replace(load, is_read=False), 10 * load.keys, "-P", "16")
        else:
            self._bench(*replace(load, seconds=0).flags())

    def run(self, load: Load) -> Outcome:
        """Sends a load, all of whose requests must succeed."""
        if self.api == "redis":
            # redis-benchmark takes a count in place of a duration.
            return self._redis_benchmark(load, int(load.seconds * (50_000 if load.connections > 1 else 10_000)))
        report = json.loads(self._bench("--no-fill", *load.flags()))
        if not report["requests"] or report["succeeded"] != report["requests"]:
            raise Violation(f"requests to {self.url} have failed: {report}")
        return Outcome(report["requests"], report["requests-per-second"])

    def _bench(self, *flags: str) -> str:
        command = [str(self.program), "bench", f"--node={self.url}", f"--api={self.api}", "--keep", "--warmup=0", "--json"]
        environment = os.environ | (self.credentials or {})
        done = subprocess.run([*command, *flags], env=environment, text=True, capture_output=True, check=False, timeout=CLIENT_SECONDS_MAX)
        if done.returncode:
            raise Violation(f"causet bench has failed: {done.stderr.strip() or done.stdout}")
        return done.stdout

    def _redis_benchmark(self, load: Load, requests: int, *flags: str) -> Outcome:
        host, port = self.url.rpartition("/")[2].split(":")
        # The placeholder becomes 12 digits, so the keys are those of `causet bench`.
        key = "key-0000__rand_int__"
        command = ["redis-benchmark", "-h", host, "-p", port, "--csv", *flags]
        command += ["-c", str(load.connections), "-n", str(requests), "-r", str(load.keys)]
        command += ["GET", key] if load.is_read else ["SET", key, VALUE]
        done = subprocess.run(command, text=True, capture_output=True, check=False, timeout=CLIENT_SECONDS_MAX)
        if done.returncode:
            raise Violation(f"redis-benchmark has failed: {done.stderr.strip()}")
        [row] = csv.DictReader(done.stdout.splitlines())
        return Outcome(requests, float(row["rps"]))


def chunks(items: Sequence[T], size: int = BATCH_WRITES) -> Iterator[Sequence[T]]:
    return (items[start : start + size] for start in range(0, len(items), size))


def write_batches(address: str, batches: Iterable[Sequence[str]]) -> None:
    """Sends unordered batches, one at a time. Repeats a batch that gets 503, so it must be idempotent.

    Each write is JSON text, because encoding and parsing would take Python as long as the server needs.
    """

    def is_applied(writes: Sequence[str]) -> bool:
        body = f'{{"ordered":false,"writes":[{",".join(writes)}]}}'.encode()
        response, _ = exchange(connection, request(address, "POST", "/batch/write", body))
        status = response.split(maxsplit=2)[1]
        statuses = set(re.findall(rb'"status":(\d+)', response)) if status == b"200" else {status}
        # A repeated delete gets 404.
        if not statuses or statuses - {b"200", b"201", b"404", b"503"}:
            raise Violation(f"a batch to {address} has failed with {sorted(map(int, statuses))}: {response[:500]!r}")
        return b"503" not in statuses

    with connect(address) as connection:
        for batch in batches:
            wait_until(60, f"{address} takes a batch", partial(is_applied, batch))
