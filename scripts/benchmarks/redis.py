"""Runs Redis or Valkey, alone or with replicas, and sends commands to them."""

# mypy: allow-untyped-calls

import contextlib
import shlex
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence

from local_cluster import Violation, wait_until

from .processes import CLIENT_SECONDS_MAX, Servers, free_addresses, running
from .sockets import connect

# The backlog has Redis' default size. Valkey's 10 MB would count as memory of the keys.
COMMON = "--save '' --loglevel warning --repl-diskless-sync-delay 0 --repl-backlog-size 1mb"
IN_MEMORY = f"{COMMON} --appendonly no"
ON_DISK = f"{COMMON} --appendonly yes --appendfsync everysec"
REDIS_SERVER, VALKEY_SERVER = "redis-server", "valkey-server"


def describe(flags: str) -> str:
    return f"A primary and two replicas (`--replicaof`), each `redis-server {flags}`"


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
    command = [program, "-h", host, "-p", port, *arguments.split()]
    done = subprocess.run(command, input=stdin, capture_output=True, check=False, timeout=CLIENT_SECONDS_MAX)
    if done.returncode:
        raise Violation(f"{program} has failed: {(done.stderr or done.stdout)[:500].decode(errors='replace').strip()}")


def is_at_rest(address: str) -> bool:
    """True if the server does not rewrite its append-only file, and has no reason to."""
    state = info(address, "persistence")
    is_due = int(state["aof_current_size"]) > max(64 << 20, 2 * int(state["aof_base_size"]))
    return state["aof_rewrite_in_progress"] == "0" and not is_due


@contextlib.contextmanager
def server(address: str, directory: str, flags: str, wrapper: Sequence[str] = (), program: str = REDIS_SERVER) -> Iterator[int]:
    """Yields the process id of one server once it responds. It may still be loading its files."""
    host, port = address.split(":")
    with running(*wrapper, program, "--bind", host, "--port", port, "--dir", directory, *shlex.split(flags)) as pid:
        wait_until(60 if wrapper else 10, f"{program} responds", lambda: ask(address, "PING"))
        yield pid


@contextlib.contextmanager
def redis_cluster(flags: str, wrapper: Sequence[str] = (), size: int = 3, program: str = REDIS_SERVER) -> Iterator[Servers]:
    """Yields the primary and its replicas, once these receive its writes. `wrapper` precedes each command line."""
    with contextlib.ExitStack() as stack:
        primary, *replicas = addresses = free_addresses(size)

        def start(address: str, role: str = "") -> int:
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="redis-"))
            return stack.enter_context(server(address, directory, f"{flags} {role}", wrapper, program))

        pids = [start(primary), *(start(replica, f"--replicaof {primary.replace(':', ' ')}") for replica in replicas)]
        # After the first copy, the primary holds back writes until the replica's next acknowledgement.
        ask(primary, "SET started yes")
        wait_until(10, "the replicas have copied", lambda: all(b"yes" in ask(it, "GET started") for it in replicas))
        ask(primary, "DEL started")
        wait_until(10, "the replicas follow", lambda: all(ask(it, "DBSIZE") == b":0\r\n" for it in replicas))
        yield Servers(addresses, pids)


def is_listening(address: str) -> bool:
    with contextlib.suppress(OSError), connect(address):
        return True
    return False
