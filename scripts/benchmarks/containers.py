"""Runs the nodes of a cluster in containers, each limited to a share of one core."""

# mypy: allow-untyped-calls

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

from local_cluster import Cluster

from .processes import Servers

IMAGE = "debian:bookworm-slim"
# The shortest quota that Linux allows, so that a node that has used up its share soon runs again.
QUOTA_US, PERIOD_US = 1_000, 10_000


@contextlib.contextmanager
def limited_cluster(program: Path, nodes: int, shards: int | None) -> Iterator[Servers]:
    cluster = Cluster(program, nodes, shards)
    names = [f"causet-benchmark-{os.getpid()}-{address.rpartition(':')[2]}" for address in cluster.addresses]
    for name, replica in zip(names, cluster.replicas):
        place = [f"--name={name}", "--network=host", f"--volume={program}:/causet:ro"]
        limit = [f"--cpu-quota={QUOTA_US}", f"--cpu-period={PERIOD_US}"]
        variables = [f"--env={it}" for it in ("SOCKET_ADDRESS", "VIEW", "SHARD_COUNT", "CAUSET_LISTEN")]
        replica.environment["CAUSET_LISTEN"] = "127.0.0.1"
        replica.command = ["docker", "run", "--rm", *place, *limit, *variables, IMAGE, "/causet", "replica"]
    cluster.start_seconds = 120
    try:
        with cluster:
            yield Servers(cluster.addresses, [])
    finally:
        subprocess.run(["docker", "rm", "--force", *names], capture_output=True, check=False)
