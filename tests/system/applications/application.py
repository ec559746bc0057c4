"""An application that runs at both sites, and the requests that its users make.

The methods of `Application` are the routes of the small applications in this folder. Each of those
gets PORT and REDIS_PORT, and keeps its records in its working directory, which both sites share.
"""

import itertools
import os
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from typing import TypeVar
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

EAST, WEST = SITES = (0, 1)
FOLDER = Path(__file__).parent
# scripts/redis-libraries installs them.
PROGRAMS = FOLDER.parents[2] / "target/redis-applications/bin"
PYTHON_PACKAGES = FOLDER.parents[2] / "target/redis-python"
TIMEOUT = 120
USERS = ("ada", "bob", "eve")
PASSWORD = "only-for-this-test"
REQUEST_ERRORS = (OSError, HTTPException)
# The scenario has its own network namespace, and the nodes take higher ports.
PORTS = itertools.count(2000)

T = TypeVar("T")


def until(what: str, condition: Callable[[], object]) -> None:
    """Waits for a condition. A failed request counts as false."""
    deadline = time.monotonic() + TIMEOUT
    failure = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except REQUEST_ERRORS as error:
            failure = error
        time.sleep(0.1)
    raise AssertionError(f"not in time: {what}") from failure


def at_once(count: int, request: Callable[[], T]) -> list[T]:
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(lambda _: request(), range(count)))


class Browser:
    """Keeps cookies. Both sites have the same host, so they get the same cookies."""

    def __init__(self, headers: Mapping[str, str] = {}) -> None:
        cookies = HTTPCookieProcessor()
        self.cookies = cookies.cookiejar
        self.headers = dict(headers)
        self.opener = build_opener(ProxyHandler({}), cookies)

    def copy(self) -> "Browser":
        other = Browser(self.headers)
        for cookie in self.cookies:
            other.cookies.set_cookie(cookie)
        return other

    def get(self, url: str) -> str:
        return self.send("GET", url, None)

    def post(self, url: str, **form: str) -> str:
        return self.send("POST", url, urlencode(form).encode())

    def send(self, method: str, url: str, body: bytes | None) -> str:
        with self.opener.open(Request(url, body, self.headers, method=method), timeout=TIMEOUT) as response:
            return str(response.read().decode())


class Application:
    def __init__(self, directory: Path, redis_ports: Sequence[int]) -> None:
        directory.mkdir()
        self.directory = directory
        self.log = directory / "log"
        self.redis_ports = redis_ports
        self.ports = [next(PORTS) for _ in SITES]
        # The control has one Redis for both sites.
        self.is_control = redis_ports[EAST] == redis_ports[WEST]

    def spawn(self, site: int, *command: str | Path, **variables: str) -> subprocess.Popen[bytes]:
        variables.update(PORT=str(self.ports[site]), REDIS_PORT=str(self.redis_ports[site]))
        variables.update(PATH=os.environ["PATH"], HOME=str(self.directory))
        with self.log.open("a") as log:
            return subprocess.Popen(
                command, cwd=self.directory, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def run(self, *command: str | Path, **variables: str) -> None:
        assert self.spawn(EAST, *command, **variables).wait(TIMEOUT) == 0, command

    def serve_at(self, site: int, *command: str | Path, **variables: str) -> None:
        server = self.spawn(site, *command, **variables)

        def listens() -> bool:
            assert server.poll() is None, "the server has exited"
            with socket.create_connection(("127.0.0.1", self.ports[site])):
                return True

        until("the server listens", listens)

    def serve(self, *command: str | Path, **variables: str) -> None:
        for site in SITES:
            self.serve_at(site, *command, **variables)

    def serve_php(self, *arguments: str | Path, **variables: str) -> None:
        for site in SITES:
            address = f"127.0.0.1:{self.ports[site]}"
            php = ["php", "-q", "-d", "error_log=/dev/stderr", "-S", address]
            self.serve_at(site, *php, *arguments, PHP_CLI_SERVER_WORKERS="3", **variables)

    def url(self, site: int, path: str) -> str:
        return f"http://127.0.0.1:{self.ports[site]}/{path}"

    def get(self, site: int, path: str) -> str:
        return Browser().get(self.url(site, path))

    def login(self, site: int, browser: Browser, name: str) -> None:
        browser.get(self.url(site, f"login/{name}"))

    def user(self, site: int, browser: Browser) -> str:
        """Views a page, which saves the session. Returns the user's name, or an empty string."""
        return browser.get(self.url(site, "user"))

    def logout(self, site: int, browser: Browser) -> None:
        browser.get(self.url(site, "logout"))

    def admits(self, site: int, limiter: str, client: int) -> bool:
        try:
            self.get(site, f"limit/{limiter}/{client}")
        except HTTPError as error:
            if error.code != 429:
                raise
            return False
        return True

    def lock(self, site: int, name: str) -> str:
        """Returns the holder's token, or an empty string if the lock is taken."""
        return self.get(site, f"lock/{name}")

    def unlock(self, site: int, name: str, token: str) -> None:
        self.get(site, f"unlock/{name}/{token}")

    def read(self, site: int, cache: str, record: str) -> str:
        """Reads a record through the cache."""
        return self.get(site, f"read/{cache}/{record}")

    def write(self, site: int, cache: str, record: str, value: str) -> None:
        """Changes a record, and invalidates its entries."""
        self.get(site, f"write/{cache}/{record}/{value}")

    def publish(self, site: int, message: str) -> None:
        self.get(site, f"publish/{message}")

    def received(self, site: int) -> list[str]:
        return self.get(site, "received").split()
