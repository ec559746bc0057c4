"""Runs three members of etcd."""

# mypy: allow-untyped-calls

import contextlib
import tempfile
from collections.abc import Iterator

from local_cluster import Client, wait_until

from .processes import Servers, free_addresses, running

SETTINGS = (
    "Three members with default settings apart from names, addresses and directories, so each write is "
    "synced on a majority. Requests go to the leader's JSON gateway, which is slower than its gRPC API. "
    "Reads are serializable, so they need no quorum"
)


def is_leader(address: str) -> bool:
    with contextlib.suppress(OSError, KeyError), contextlib.closing(Client(address)) as client:
        status = client.ask("POST", "/v3/maintenance/status", {})[1]
        return bool(status["leader"] == status["header"]["member_id"])
    return False


@contextlib.contextmanager
def etcd_cluster() -> Iterator[Servers]:
    """Yields the members with the leader first."""
    with tempfile.TemporaryDirectory(prefix="etcd-") as directory, contextlib.ExitStack() as stack:
        addresses = free_addresses(6)
        clients, peers = addresses[:3], addresses[3:]
        members = ",".join(f"m{number}=http://{peer}" for number, peer in enumerate(peers))
        pids = {}
        for number, (client, peer) in enumerate(zip(clients, peers)):
            flags = [f"--name=m{number}", f"--data-dir={directory}/m{number}", f"--initial-cluster={members}"]
            flags += [f"--{how}-client-urls=http://{client}" for how in ("listen", "advertise")]
            flags += [f"--{how}-peer-urls=http://{peer}" for how in ("listen", "initial-advertise")]
            pids[client] = stack.enter_context(running("etcd", *flags))
        wait_until(30, "etcd has a leader", lambda: any(map(is_leader, clients)))
        clients.sort(key=is_leader, reverse=True)
        yield Servers(clients, [pids[client] for client in clients])
