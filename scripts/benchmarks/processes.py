"""Starts, observes and ends server processes."""

# mypy: allow-untyped-calls

import contextlib
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from local_cluster import cpu_seconds, free_port

# A client program that takes longer is ended, so that a stuck server cannot stall the whole run.
CLIENT_SECONDS_MAX = 120


@dataclass(frozen=True)
class Servers:
    """A running subject. The first of `addresses` takes the load."""

    addresses: list[str]
    pids: list[int]
    credentials: dict[str, str] = field(default_factory=dict)

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))


@contextlib.contextmanager
def running(*command: object) -> Iterator[int]:
    """Runs a command for the duration of the block, and yields its process id."""
    quiet = subprocess.DEVNULL
    process = subprocess.Popen(list(map(str, command)), stdin=quiet, stdout=quiet, stderr=quiet)
    try:
        yield process.pid
    finally:
        process.kill()
        process.wait()


def free_addresses(count: int) -> list[str]:
    ports: list[int] = []
    for _ in range(count):
        ports.append(free_port(ports))
    return [f"127.0.0.1:{port}" for port in ports]


def resident_bytes(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    return 1024 * int(status.partition("VmRSS:")[2].split()[0])
