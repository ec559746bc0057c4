"""Runs the nodes of a cluster in containers, which limit their CPU time or memory."""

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


def limited_cluster(program: Path, nodes: int, shards: int | None) -> contextlib.AbstractContextManager[Servers]:
    return contained(program, [f"--cpu-quota={QUOTA_US}", f"--cpu-period={PERIOD_US}"], Cluster(program, nodes, shards))


@contextlib.contextmanager
def contained(program: Path, limit: list[str], cluster: Cluster) -> Iterator[Servers]:
    """Starts a cluster. `limit` has flags of `docker run`."""
    names = [f"causet-benchmark-{os.getpid()}-{address.rpartition(':')[2]}" for address in cluster.addresses]
    for name, replica in zip(names, cluster.replicas):
        place = [f"--name={name}", "--network=host", f"--volume={program}:/causet:ro"]
        variables = [f"--env={it}" for it in ("SOCKET_ADDRESS", "VIEW", "SHARD_COUNT", "CAUSET_LISTEN", "CAUSET_REDIS_PORT", "CAUSET_DATA_DIR", "CAUSET_EVICT")]
        replica.environment["CAUSET_LISTEN"] = "127.0.0.1"
        replica.command = ["docker", "run", "--rm", *place, *limit, *variables, IMAGE, "/causet", "replica"]
    cluster.start_seconds = 120
    try:
        with cluster:
            yield Servers(cluster.addresses, [])
    finally:
        subprocess.run(["docker", "rm", "--force", *names], capture_output=True, check=False)
