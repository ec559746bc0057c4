"""What the scripts beside this file share: a cluster of real replica processes on 127.0.0.1.

Not a command of its own. Every process that is started here is ended here, by its own handle, when
the `with` block that owns the cluster is left, however it is left. Only Python's standard library.
"""

import http.client
import json
import os
import pathlib
import random
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time

REPOSITORY = pathlib.Path(__file__).resolve().parent.parent
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target"))
# Below the range from which kernels take the ports of outgoing connections, so that none takes ours.
PORTS = range(20_000, 30_000)
VALUE = "v0" * 50


class Violation(Exception):
    """What was promised did not hold; its text says what, where, and how far off."""


def binary(given=None):
    """Path of the `causet` binary: the one given, or this repository's, built from the tree as it is."""
    if given:
        path = pathlib.Path(given)
        if not os.access(path, os.X_OK):
            raise Violation(f"{path}: no such program; give --binary the path of a built causet")
        return path
    path = TARGET / "release" / "causet"
    if subprocess.run(["cargo", "build", "--release", "--locked", "--bin", "causet"], cwd=REPOSITORY).returncode != 0:
        raise Violation("`cargo build --release` failed")
    return path


def free_port(taken):
    """A port that nobody holds, neither by TCP nor by UDP, and that is not in `taken`."""
    for port in random.sample(PORTS, 200):
        if port in taken:
            continue
        try:
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(socket.AF_INET, kind) as probe:
                    probe.bind(("0.0.0.0", port))
            return port
        except OSError:
            continue
    raise Violation(f"no free port found between {PORTS.start} and {PORTS.stop}")


def cpu_seconds(pid: int) -> float:
    """The CPU time of all threads of a process, exact to the nanosecond. /proc counts ticks of 10 ms."""
    # This is the id that clock_getcpuclockid(3) returns on Linux. Python lacks that function.
    return time.clock_gettime(~pid << 3 | 2)


class Client:
    """One kept-alive connection to one replica. Not for use by two threads at once."""

    def __init__(self, address, timeout=5.0, credentials=None):
        """`credentials` is a cluster's dictionary of that name."""
        host, port = address.rsplit(":", 1)
        credentials = credentials or {}
        self.token = credentials.get("CAUSET_TOKEN")
        if "CAUSET_CA_FILE" in credentials:
            context = ssl.create_default_context(cafile=credentials["CAUSET_CA_FILE"])
            self.connection = http.client.HTTPSConnection(host, int(port), timeout=timeout, context=context)
        else:
            self.connection = http.client.HTTPConnection(host, int(port), timeout=timeout)

    def text(self, method, path, body=None):
        """(status, text). Raises OSError or http.client.HTTPException where no answer came."""
        encoded = None if body is None else json.dumps(body).encode()
        headers = {} if body is None else {"Content-Type": "application/json"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        try:
            self.connection.request(method, path, encoded, headers)
            answer = self.connection.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise

    def ask(self, method, path, body=None):
        """(status, the answer's JSON object). Raises as `text` does, and ValueError for no JSON."""
        status, text = self.text(method, path, body)
        return status, json.loads(text)

    def put(self, key, value, metadata):
        return self.ask("PUT", f"/kvs/{key}", {"value": value, "causal-metadata": metadata})

    def get(self, key, metadata):
        return self.ask("GET", f"/kvs/{key}", {"causal-metadata": metadata})

    def view(self):
        """The replica's view, or None where it does not answer."""
        try:
            status, answer = self.ask("GET", "/view")
        except (OSError, http.client.HTTPException, ValueError):
            return None
        return answer.get("view") if status == 200 else None

    def ready(self):
        try:
            return self.text("GET", "/ready")[0] == 200
        except (OSError, http.client.HTTPException):
            return False

    def digest(self):
        """The order-free hash over all that the replica stores."""
        status, answer = self.ask("GET", "/internal/v1/digest")
        if status != 200:
            raise Violation(f"/internal/v1/digest answers {status}: {answer}")
        return answer["hash"]

    def gauges(self, prefixes):
        """The metrics whose name starts with one of `prefixes`: {series with labels: value}."""
        found = {}
        for line in self.text("GET", "/metrics")[1].splitlines():
            if line.startswith(tuple(prefixes)):
                series, value = line.rsplit(" ", 1)
                found[series] = float(value)
        return found

    def close(self):
        self.connection.close()


def takes_no_directory(program):
    """Releases before 0.8.0, which benchmarks compare with, take `none` for the name of a directory."""
    return b"`none` keeps" in b" ".join(subprocess.check_output([str(program), "replica", "--help"]).split())


class Replica:
    """One replica process and how to start it again."""

    def __init__(self, program, address, view, directory, shards=None, sync=None):
        """With `sync` it keeps what it has in a directory of its own, which goes with the cluster."""
        self.address = address
        self.program = program
        self.command = [str(program), "replica"]
        self.environment = dict(os.environ, SOCKET_ADDRESS=address, VIEW=",".join(view))
        self.environment.pop("SHARD_COUNT", None)
        if shards is not None:
            self.environment["SHARD_COUNT"] = str(shards)
        if sync is not None:
            self.environment["CAUSET_DATA_DIR"] = str(pathlib.Path(directory) / f"data {address}")
            self.environment["CAUSET_SYNC"] = sync
        self.log = pathlib.Path(directory) / f"{address.replace(':', '_')}.log"
        self.process = None

    def start(self):
        if "CAUSET_REDIS_PORT" in self.environment and takes_no_directory(self.program):
            self.environment.setdefault("CAUSET_DATA_DIR", "none")
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                self.command,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def kill(self):
        """SIGKILL, and the process is gone when this returns."""
        self.process.kill()
        self.process.wait()

    def end(self):
        """SIGTERM, SIGKILL after 5 s; does nothing where the process has ended."""
        if self.process is None or self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(timeout=5)
        except subprocess.TimeoutExpired:
            self.kill()

    def cpu_seconds(self):
        """CPU time that the process has used so far, user and system."""
        return cpu_seconds(self.process.pid)

    def reset_peak_memory(self):
        pathlib.Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def peak_memory(self):
        """The peak of resident memory since the start or the last reset, in KiB."""
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0])

    def last_lines(self, count=15):
        try:
            return "\n".join(self.log.read_text(errors="replace").splitlines()[-count:])
        except OSError:
            return "(no log)"


class Cluster:
    """`size` replicas that all know each other; a context manager that ends them."""

    def __init__(self, program, size=3, shards=None, sync=None):
        self.directory = tempfile.TemporaryDirectory(prefix="causet-")
        self.sync = sync
        self.start_seconds = 10
        # CAUSET_TOKEN and CAUSET_CA_FILE, as far as clients need them.
        self.credentials = {}
        ports = []
        for _ in range(size):
            ports.append(free_port(ports))
        # Sorted as every /view is.
        self.addresses = [f"127.0.0.1:{port}" for port in sorted(ports)]
        self.replicas = [
            Replica(program, address, self.addresses, self.directory.name, shards, sync)
            for address in self.addresses
        ]

    def __enter__(self):
        # A script that is told to end ends its replicas, too.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
        try:
            for replica in self.replicas:
                replica.start()
            self.await_full_views(self.start_seconds)
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def __exit__(self, kind, error, trace):
        for replica in self.replicas:
            replica.end()
        if kind is not None and kind is not SystemExit and kind is not KeyboardInterrupt:
            for replica in self.replicas:
                print(f"--- log of {replica.address}\n{replica.last_lines()}", file=sys.stderr)
        self.directory.cleanup()

    def start_newcomer(self, program: pathlib.Path) -> str:
        """Starts one more replica, which the others learn of from itself, and returns its address at once."""
        address = f"127.0.0.1:{free_port([int(known.rsplit(':', 1)[1]) for known in self.addresses])}"
        view = [*self.addresses, address]
        self.replicas.append(Replica(program, address, view, self.directory.name, sync=self.sync))
        self.replicas[-1].start()
        self.addresses = sorted(view)
        return address

    def add(self, program):
        """Starts one more replica, and returns its address once it is ready and in all views."""
        address = self.start_newcomer(program)
        self.await_full_views(10)
        return address

    def url(self):
        """The URL of the first replica."""
        return f"{'https' if 'CAUSET_CA_FILE' in self.credentials else 'http'}://{self.addresses[0]}"

    def clients(self, timeout=5.0):
        return [Client(address, timeout, self.credentials) for address in self.addresses]

    def await_full_views(self, seconds):
        clients = self.clients(timeout=1.0)

        def full():
            for replica in self.replicas:
                if (code := replica.process.poll()) is not None:
                    raise Violation(f"replica {replica.address} has ended with exit code {code}")
            return all(client.view() == self.addresses and client.ready() for client in clients)

        wait_until(seconds, "all views full and all replicas ready", full)

    def await_equal_digests(self, seconds):
        """Seconds until the hashes of all replicas were the same."""
        clients = self.clients()
        seen = []

        def equal():
            seen[:] = [client.digest() for client in clients]
            return len(set(seen)) == 1

        return wait_until(seconds, "equal digests", equal, lambda: f"they are {seen}")


def secured(program: pathlib.Path, cluster: Cluster, tls: bool) -> Cluster:
    """Gives a cluster that has not started a secret and tokens. With `tls`, it also gets a certificate from openssl."""

    def output(*command: object) -> str:
        done = subprocess.run([str(part) for part in command], cwd=directory, text=True, capture_output=True)
        if done.returncode:
            raise Violation(f"{command[0]} {command[1]} has failed: {done.stderr}")
        return done.stdout.strip()

    directory, program = pathlib.Path(cluster.directory.name), program.resolve()
    (directory / "secret").write_text(output(program, "secret"))
    cluster.credentials["CAUSET_TOKEN"] = output(program, *"token add all --tokens-file tokens --read-all --write-all --admin".split())
    files = {"CAUSET_CLUSTER_SECRET_FILE": "secret", "CAUSET_TOKENS_FILE": "tokens"}
    if tls:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc".split()
        output(*request, *"-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign".split())
        extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1".split()
        output(*request, *"-subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key".split(), *extensions)
        cluster.credentials["CAUSET_CA_FILE"] = str(directory / "ca.pem")
        files |= {"CAUSET_TLS_CERT_FILE": "node.pem", "CAUSET_TLS_KEY_FILE": "node.key"}
    for replica in cluster.replicas:
        replica.environment |= {variable: str(directory / name) for variable, name in files.items()}
    return cluster


def key(number):
    return f"key-{number:016d}"


def fill(program, cluster, keys):
    lines = "".join(f'{{"key":"{key(number)}","value":"{VALUE}"}}\n' for number in range(keys))
    command = [program, "import", "--node", cluster.url()]
    done = subprocess.run(command, input=lines, env=os.environ | cluster.credentials, text=True, capture_output=True)
    if done.returncode:
        raise Violation(f"the import has failed: {done.stderr}")


def wait_until(seconds, what, holds, detail=lambda: "", since=None):
    """Polls every 5 ms; the seconds since `since` (now) at which it held. Violation after `seconds`."""
    start = time.monotonic() if since is None else since
    while True:
        held = holds()
        elapsed = time.monotonic() - start
        if held and elapsed <= seconds:
            return elapsed
        if elapsed > seconds:
            raise Violation(f"not within {seconds} s: {what} {detail()}".rstrip())
        time.sleep(0.005)


def run(main):
    """Runs a script's `main`; a violation or a missing tool ends it with one line and exit code 1."""
    try:
        main()
    except (Violation, OSError, ValueError, http.client.HTTPException) as error:
        print(f"FAILED: {error}", file=sys.stderr)
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)
