"""Serves a WSGI application with two workers. Each response tells how long it took, and whether it waited."""

import os
import threading
import time
from unittest import mock

from causet.node import Failure, Node
from gunicorn.app.base import BaseApplication

waits = []


def counting_waits(ask):
    """Counts the attempts that time out, and those that a node holds for a missing write."""

    async def counted(node, request, limits):
        try:
            return await ask(node, request, limits)
        except Failure as failure:
            has_waited = failure.is_timeout or limits.missing.name != "REFUSE"
            if has_waited and threading.current_thread() is threading.main_thread():
                waits.append(failure)
            raise

    return counted


def measured(application):
    def serve(environ, start_response):
        def start(status, headers):
            costs = {"X-Waits": len(waits), "X-Ms": round(1000 * (time.monotonic() - began))}
            return start_response(status, [*headers, *((name, str(it)) for name, it in costs.items())])

        waits.clear()
        began = time.monotonic()
        return application(environ, start)

    return serve


def end_with_master(_master, worker):
    """A test kills only the master."""

    def watch():
        while os.getppid() == worker.ppid:
            time.sleep(0.1)
        os._exit(0)

    threading.Thread(target=watch, daemon=True).start()


def serve(application, port):
    settings = {"bind": f"127.0.0.1:{port}", "workers": 2, "post_fork": end_with_master, "control_socket_disable": True}

    class Server(BaseApplication):
        def load_config(self):
            for name, value in settings.items():
                self.cfg.set(name, value)

        def load(self):
            return measured(application)

    with mock.patch.object(Node, "ask", counting_waits(Node.ask)):
        Server().run()
