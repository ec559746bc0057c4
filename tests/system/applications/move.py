"""Moves Laravel and Django from redis-server to two sites and back, as the guide does:

    move.py DIRECTORY EAST_REDIS_PORT WEST_REDIS_PORT CAUSET_PROGRAM EAST_HTTP_URL

mod.rs runs it as it runs scenario.py.
"""

import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from application import EAST, PORTS, SITES, TIMEOUT, Application, Browser, until
from behaviours import expect
from scenario import perform, start

import redis


@dataclass
class Visitor:
    name: str
    # After the login, only copies make requests, so that the cookie outlasts a logout.
    browser: Browser
    is_logged_in: bool = True


class Visitors:
    """Everyone who has logged in to one application."""

    app: Application

    def __init__(self, framework: str) -> None:
        self.framework = framework
        self.all: list[Visitor] = []

    def come_and_go(self) -> None:
        """At each site, three users log in, and the oldest and the newest login end."""
        for site in SITES:
            for _ in range(3):
                visitor = Visitor(f"{self.framework}-{len(self.all)}", Browser())
                self.app.login(site, visitor.browser, visitor.name)
                self.all.append(visitor)
            present = [it for it in self.all if it.is_logged_in]
            for visitor in present[0], present[-1]:
                self.app.logout(site, visitor.browser.copy())
                visitor.is_logged_in = False

    def check(self) -> None:
        for site in SITES:
            found = {it.name: self.app.user(site, it.browser.copy()) for it in self.all}
            expect(found, {it.name: it.name if it.is_logged_in else "" for it in self.all})


def run(*command: str, code: int = 0, stdin: bytes = b"") -> bytes:
    finished = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT, check=False)
    assert finished.returncode == code, finished
    return finished.stdout


def contents(port: int) -> dict[object, object]:
    """Returns the value and the deadline of each session."""
    with redis.Redis("127.0.0.1", port) as client:
        return {key: (client.get(key), client.pexpiretime(key)) for key in client.scan_iter()}


class Move:
    def __init__(self, directory: Path, sites: Sequence[int], program: str, node: str) -> None:
        self.directory = directory
        self.sites = sites
        self.program = program
        self.node = node
        self.groups = [Visitors("laravel"), Visitors("django")]

    def start_redis(self) -> int:
        port = next(PORTS)
        log = self.directory / f"redis-{port}.log"
        command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
        with log.open("w") as output:
            subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=output)
        until("Redis listens", lambda: "Ready to accept connections" in log.read_text())
        return port

    def causet(self, *arguments: str, code: int = 0) -> bytes:
        output = run(self.program, *arguments, "--node", self.node, code=code)
        perform("converge")
        return output

    def switch(self, redis_ports: Sequence[int]) -> None:
        """Starts the applications again. The earlier processes get no more requests."""
        directory = self.directory / str(redis_ports[EAST])
        directory.mkdir()
        for group in self.groups:
            group.app = start(directory / group.framework, redis_ports)[0].app

    def come_and_go(self) -> None:
        for group in self.groups:
            group.come_and_go()

    def check(self) -> None:
        for group in self.groups:
            group.check()
        perform("converge")

    def run(self) -> None:
        old = self.start_redis()
        source = f"redis://127.0.0.1:{old}"
        self.switch([old, old])
        for _ in range(5):
            self.come_and_go()
        self.causet("import", source, "--dry-run")
        expect(contents(self.sites[EAST]), {})

        with ThreadPoolExecutor() as pool:
            first_pass = pool.submit(run, self.program, "import", source, "--node", self.node)
            for _ in range(3):
                self.come_and_go()
            first_pass.result()
        self.come_and_go()

        last_pass = ("import", source, "--delete", "--yes")
        self.causet(*last_pass)
        for port in self.sites:
            expect(contents(port).keys(), contents(old).keys())
        self.switch(self.sites)
        self.check()
        self.come_and_go()
        perform("converge")

        # The old Redis lacks the latest logins, and still has the sessions that have just ended.
        before = [contents(port) for port in self.sites]
        self.causet(*last_pass, code=1)
        expect([contents(port) for port in self.sites], before)
        self.check()
        self.come_and_go()
        perform("converge")

        new = self.start_redis()
        run("redis-cli", "-p", str(new), "--pipe", stdin=self.causet("export", "--format", "redis"))
        expect(contents(new).keys(), contents(self.sites[EAST]).keys())
        self.switch([new, new])
        self.check()


if __name__ == "__main__":
    folder, east, west, causet, url = sys.argv[1:]
    Move(Path(folder), [int(east), int(west)], causet, url).run()
