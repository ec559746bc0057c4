"""Describes this machine and the versions of the measured programs."""

import os
import platform
import re
import subprocess
import tempfile
import time
from pathlib import Path

from local_cluster import REPOSITORY

from .results import Setup


def output(*command: object) -> str:
    """What a command prints. Empty if the command is missing or fails."""
    try:
        return subprocess.run(list(map(str, command)), text=True, capture_output=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def hardware() -> str:
    processors = Path("/proc/cpuinfo").read_text()
    model = re.search(r"model name\s*: (.+)", processors)
    kind = "virtual " if re.search(r"\bhypervisor\b", processors) else ""
    cores = len(os.sched_getaffinity(0))
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    file_system = output("df", "--output=fstype", tempfile.gettempdir()).rpartition("\n")[2] or "an unknown file system"
    return (
        f"{cores} {kind}core{'s' * (cores > 1)} ({model[1] if model else platform.machine()}), {memory:.0f} GiB of memory, "
        f"Linux {platform.release().partition('-')[0]}, data directories on {file_system}"
    )


def head_commit() -> str:
    return output("git", "-C", REPOSITORY, "rev-parse", "--short", "HEAD")


def versions(causet: Path, commit: str | None) -> list[str]:
    found = [output(causet, "--version").partition("\n")[0] + (f" at commit {commit}" if commit else "")]
    peers = {
        "Redis": output("redis-server", "--version"),
        "Valkey": output("valkey-server", "--version"),
        "etcd": output("etcd", "--version"),
    }
    return found + [f"{name} {match[0]}" for name, text in peers.items() if (match := re.search(r"\d+\.\d+\.\d+", text))]


def describe(causet: Path, commit: str | None) -> Setup:
    today = time.strftime("%Y-%m-%d", time.gmtime())
    return Setup(date=today, machine=hardware(), versions=versions(causet, commit), settings={}, missing={})
