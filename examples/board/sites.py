"""Starts the board at two sites on this machine, 80 ms apart, until Ctrl-C.

Each site has a causet node, a web server, and an address that falls back to the other site, as a
load balancer would. The bar at the top of the page cuts the link and kills a site.
"""

import argparse
import asyncio
import contextlib
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, Any

import causet.aio
import uvicorn
from fastapi import Body, FastAPI, HTTPException
from fastapi.staticfiles import StaticFiles
from relay import Link

HERE = Path(__file__).resolve().parent
NAMES = ["Oslo", "Lisbon"]
ONE_WAY_S = 0.04
START_S = 60
# Each is added to `--port`. The second site has the next port.
ENTRANCE, WEB, NODE, CONTROLS = 0, 2, 4, 6


def can_bind(host: str, port: int) -> bool:
    try:
        socket.create_server((host, port)).close()
    except OSError:
        return False
    return True


class Site:
    """A node and a web server. The other node reaches this one through the link, on 127.0.0.1."""

    def __init__(self, index: int, options: argparse.Namespace, directory: str, secret: str) -> None:
        port = options.port + index
        self.name, self.port = NAMES[index], port + ENTRANCE
        self.web = ("127.0.0.1", port + WEB)
        self.node = ("127.0.0.2" if can_bind("127.0.0.2", 0) else "::1", port + NODE)  # macOS lacks the first.
        self.node_url = "{}:{}".format(*self.node).replace("::1", "[::1]")
        view = [f"127.0.0.1:{options.port + NODE + it}" for it in range(len(NAMES))]
        node = {
            "socket-address": view[index],
            "view": ",".join(view),
            "listen": self.node[0],
            "zone": self.name.lower(),
        }
        node |= {"data-dir": f"{directory}/{index}", "log": "error"}
        web = ["-m", "uvicorn", "app:app", f"--app-dir={HERE}", f"--port={self.web[1]}", "--log-level=warning"]
        self._commands = [
            [options.causet, "replica", *(f"--{name}={it}" for name, it in node.items())],
            [sys.executable, *web],
        ]
        self._settings = {"BOARD_SITE": self.name, "BOARD_NODES": self.node_url, "BOARD_SECRET": secret}
        self._settings["BOARD_CONTROLS_PORT"] = str(options.port + CONTROLS)
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        if not self.processes:
            # In their own sessions, the processes do not get the terminal's Ctrl-C.
            environment = {**os.environ, **self._settings}
            self.processes = [subprocess.Popen(it, env=environment, start_new_session=True) for it in self._commands]

    def kill(self) -> None:
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    async def await_ready(self) -> None:
        # The first patch needs both sites. Later ones need only their own.
        await causet.aio.Session(self.node_url, START_S).increment("starts", 1, id=self.name)
        while all(process.poll() is None for process in self.processes):
            with contextlib.suppress(OSError):
                (await asyncio.open_connection(*self.web))[1].close()
                return
            await asyncio.sleep(0.05)
        raise RuntimeError(f"{self.name} has failed to start")


def controls(sites: list[Site]) -> FastAPI:
    link = Link(ONE_WAY_S)

    @contextlib.asynccontextmanager
    async def run_sites(_: FastAPI) -> AsyncIterator[None]:
        with contextlib.ExitStack() as running:
            for site, other in zip(sites, reversed(sites)):
                running.callback((await link.listen(site.node[1], [site.node])).close)
                running.callback((await Link(0).listen(site.port, [site.web, other.web])).close)
                running.callback(site.kill)
                site.start()
            for site in sites:
                await site.await_ready()
                print(f"{site.name:8}http://127.0.0.1:{site.port}/")
            print("Ctrl-C ends both sites.", flush=True)
            yield

    app = FastAPI(lifespan=run_sites)

    @app.get("/state")
    async def state() -> dict[str, Any]:
        listed = [{"name": it.name, "port": it.port, "up": bool(it.processes)} for it in sites]
        return {"link": link.is_up.is_set(), "sites": listed}

    @app.put("/link")
    async def set_link(up: Annotated[bool, Body()]) -> None:
        (link.is_up.set if up else link.is_up.clear)()

    @app.put("/sites/{name}")
    async def set_site(name: str, up: Annotated[bool, Body()]) -> None:
        if name not in NAMES:
            raise HTTPException(404)
        site = sites[NAMES.index(name)]
        (site.start if up else site.kill)()

    app.mount("/", StaticFiles(directory=HERE / "static"))
    return app


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--causet", default="causet", help="the causet program (default: from PATH)")
    parser.add_argument("--port", type=int, default=8000, help=f"the first of {CONTROLS + 1} ports (default: 8000)")
    options = parser.parse_args()
    if not shutil.which(options.causet):
        parser.error(f"there is no program {options.causet}; give its path as --causet")
    if not 0 < options.port < 65536 - CONTROLS:
        parser.error(f"--port is a number from 1 to {65535 - CONTROLS}")
    if taken := [port for port in range(options.port, options.port + CONTROLS + 1) if not can_bind("127.0.0.1", port)]:
        parser.error(f"port {taken[0]} is not free; choose others with --port")
    with tempfile.TemporaryDirectory(prefix="board-") as directory:
        secret = secrets.token_hex()
        app = controls([Site(index, options, directory, secret) for index in range(len(NAMES))])
        # After its shutdown, uvicorn raises the signal again. The directory must still be removed.
        for number in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, lambda *_: sys.exit())
        uvicorn.run(app, port=options.port + CONTROLS, log_level="warning")


if __name__ == "__main__":
    main()
