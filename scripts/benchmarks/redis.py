"""Runs Redis with two replicas, alone, behind webdis, or in shards behind nutcracker."""

# mypy: allow-untyped-calls

import contextlib
import json
import os
import shlex
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from local_cluster import Client, Violation, wait_until

from .processes import Servers, free_addresses, running
from .sockets import connect

COMMON = "--save '' --loglevel warning --repl-diskless-sync-delay 0"
IN_MEMORY = f"{COMMON} --appendonly no"
ON_DISK = f"{COMMON} --appendonly yes --appendfsync everysec"
# Few threads with one connection each let webdis send the most commands to Redis in one write. On two
# cores, a second thread only adds CPU time.
THREADS = max(1, len(os.sched_getaffinity(0)) // 2)
WEBDIS_SETTINGS = {"threads": THREADS, "pool_size": 1, "verbosity": 0, "daemonize": False}


def describe(flags: str) -> str:
    return f"A primary and two replicas (`--replicaof`), each `redis-server {flags}`"


def describe_with_webdis(flags: str) -> str:
    return f"{describe(flags)}. One webdis before the primary, with `{json.dumps(WEBDIS_SETTINGS)}`"


def ask(address: str, command: str) -> bytes:
    """The start of the response to an inline command. Empty if the server does not respond."""
    with contextlib.suppress(OSError), connect(address) as connection:
        connection.sendall(f"{command}\r\n".encode())
        return connection.recv(1 << 16)
    return b""


def info(address: str, section: str) -> dict[str, str]:
    lines = ask(address, f"INFO {section}").decode().splitlines()
    if not lines:
        raise Violation(f"Redis at {address} does not respond")
    return dict(line.split(":", 1) for line in lines if ":" in line)


def pipe(address: str, commands: Iterable[str]) -> None:
    """Sends inline commands without waiting for each response. All must succeed."""
    pipe_encoded(address, "".join(f"{command}\r\n" for command in commands).encode())


def encode(arguments: Sequence[bytes]) -> bytes:
    return b"*%d\r\n" % len(arguments) + b"".join(b"$%d\r\n%s\r\n" % (len(it), it) for it in arguments)


def pipe_encoded(address: str, commands: bytes) -> None:
    run_client("redis-cli", address, "--pipe", commands)


def benchmark(address: str, arguments: str, value: bytes | None = None) -> None:
    """`value` becomes the command's last argument. `redis-benchmark` fails at the first error reply."""
    run_client("redis-benchmark", address, f"-q {'-x' if value else ''} {arguments}", value)


def run_client(program: str, address: str, arguments: str, stdin: bytes | None) -> None:
    host, port = address.split(":")
    done = subprocess.run([program, "-h", host, "-p", port, *arguments.split()], input=stdin, capture_output=True, check=False)
    if done.returncode:
        raise Violation(f"{program} has failed: {(done.stderr or done.stdout)[:500].decode(errors='replace').strip()}")


def is_at_rest(address: str) -> bool:
    """True if the server does not rewrite its append-only file, and has no reason to."""
    state = info(address, "persistence")
    is_due = int(state["aof_current_size"]) > max(64 << 20, 2 * int(state["aof_base_size"]))
    return state["aof_rewrite_in_progress"] == "0" and not is_due


@contextlib.contextmanager
def server(address: str, directory: str, flags: str, wrapper: Sequence[str] = ()) -> Iterator[int]:
    """Yields the process id of one server once it responds. It may still be loading its files."""
    host, port = address.split(":")
    with running(*wrapper, "redis-server", "--bind", host, "--port", port, "--dir", directory, *shlex.split(flags)) as pid:
        wait_until(60 if wrapper else 10, "Redis responds", lambda: ask(address, "PING"))
        yield pid


@contextlib.contextmanager
def redis_cluster(flags: str, wrapper: Sequence[str] = (), size: int = 3) -> Iterator[Servers]:
    """Yields the primary and its replicas, once these receive its writes. `wrapper` precedes each command line."""
    with contextlib.ExitStack() as stack:
        primary, *replicas = addresses = free_addresses(size)

        def start(address: str, role: str = "") -> int:
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="redis-"))
            return stack.enter_context(server(address, directory, f"{flags} {role}", wrapper))

        pids = [start(primary), *(start(replica, f"--replicaof {primary.replace(':', ' ')}") for replica in replicas)]
        # After the first copy, the primary holds back writes until the replica's next acknowledgement.
        ask(primary, "SET started yes")
        wait_until(10, "the replicas have copied", lambda: all(b"yes" in ask(it, "GET started") for it in replicas))
        ask(primary, "DEL started")
        wait_until(10, "the replicas follow", lambda: all(ask(it, "DBSIZE") == b":0\r\n" for it in replicas))
        yield Servers(addresses, pids)


@contextlib.contextmanager
def webdis(redis: str) -> Iterator[Servers]:
    [address] = free_addresses(1)
    settings: dict[str, object] = {**WEBDIS_SETTINGS, "logfile": os.devnull}
    for side, (host, port) in {"redis": redis.split(":"), "http": address.split(":")}.items():
        settings |= {f"{side}_host": host, f"{side}_port": int(port)}

    def responds() -> bool:
        with contextlib.suppress(OSError), contextlib.closing(Client(address)) as client:
            return "PONG" in client.text("GET", "/PING")[1]
        return False

    with tempfile.TemporaryDirectory(prefix="webdis-") as directory:
        file = Path(directory, "webdis.json")
        file.write_text(json.dumps(settings))
        with running("webdis", file) as pid:
            wait_until(10, "webdis responds", responds)
            yield Servers([address], [pid])


@contextlib.contextmanager
def redis_behind_webdis(flags: str, gateways: int = 1) -> Iterator[Servers]:
    """Yields the addresses of the gateways: the first serves the primary, and the others a replica each."""
    with redis_cluster(flags) as redis, contextlib.ExitStack() as stack:
        fronts = [stack.enter_context(webdis(address)) for address in redis.addresses[:gateways]]
        yield Servers([it.addresses[0] for it in fronts], redis.pids + [it.pids[0] for it in fronts])


@contextlib.contextmanager
def redis_behind_nutcracker(shards: int) -> Iterator[Servers]:
    """Yields the address of one proxy before several primaries, each with two replicas."""
    with tempfile.TemporaryDirectory(prefix="nutcracker-") as directory, contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(redis_cluster(IN_MEMORY)) for _ in range(shards)]
        address, statistics = free_addresses(2)
        servers = "".join(f"    - {it.addresses[0]}:1\n" for it in clusters)
        file = Path(directory, "nutcracker.yml")
        file.write_text(f"pool:\n  listen: {address}\n  redis: true\n  distribution: modula\n  servers:\n{servers}")
        host, port = statistics.split(":")
        pid = stack.enter_context(running("nutcracker", "--conf-file", file, "--stats-addr", host, "--stats-port", port))
        wait_until(10, "nutcracker listens", lambda: is_listening(address))
        yield Servers([address], [pid, *(it for cluster in clusters for it in cluster.pids)])


def is_listening(address: str) -> bool:
    with contextlib.suppress(OSError), connect(address):
        return True
    return False
