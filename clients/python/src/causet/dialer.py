"""Opens TCP connections within a time limit that includes the name lookup."""

from __future__ import annotations

import ipaddress
import os
import socket
import threading
import time
from typing import Any


class Lookup:
    """One call of `getaddrinfo`, which cannot be cancelled.

    It runs on a daemon thread, so that it holds up neither the caller nor the exit of the program.
    """

    def __init__(self, host: str, port: int) -> None:
        self.process = os.getpid()
        self.done = threading.Event()
        self.addresses: list[str] = []
        self.error: Exception = OSError("the name has no address")
        threading.Thread(target=self._run, args=(host, port), name="causet-lookup", daemon=True).start()

    def _run(self, host: str, port: int) -> None:
        try:
            found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
            self.addresses = [ip_text(entry[4]) for entry in found]
        except (OSError, UnicodeError) as error:
            self.error = error
        finally:
            self.done.set()


class Dialer:
    """Opens connections to one host and port.

    Attempts share the pending lookup. A silent name server therefore does not make threads pile up, and a lookup that
    outlasts one attempt serves the next.
    """

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._pending: Lookup | None = None

    def connect(self, timeout: float, deadline: float) -> socket.socket:
        """Returns a connection to the first address that accepts one, or raises the last error.

        The lookup and each address get at most `timeout` seconds. The addresses share the time until `deadline`, which
        is a value of `time.monotonic`.
        """
        addresses = self._resolve(min(timeout, deadline - time.monotonic()))
        for tried, address in enumerate(addresses):
            share = (deadline - time.monotonic()) / (len(addresses) - tried)
            if share <= 0:
                break
            try:
                return socket.create_connection((address, self._port), min(timeout, share))
            except OSError:
                # An error in a variable would form a cycle with this frame, and keep the callers'
                # sockets open until the next garbage collection.
                if tried + 1 == len(addresses) or time.monotonic() >= deadline:
                    raise
        raise TimeoutError("timed out")

    def _resolve(self, timeout: float) -> list[str]:
        if is_ip_address(self._host):
            return [self._host]
        lookup = self._pending
        # A forked child does not inherit the thread of its parent's lookup.
        if lookup is None or lookup.process != os.getpid():
            lookup = self._pending = Lookup(self._host, self._port)
        if not lookup.done.wait(timeout):
            raise TimeoutError("the name lookup timed out")
        self._pending = None
        if not lookup.addresses:
            raise lookup.error
        return lookup.addresses


def ip_text(address: tuple[Any, ...]) -> str:
    """Returns the IP address of a socket address, with the scope that a link-local IPv6 address needs."""
    scope = address[3] if len(address) == 4 else 0
    return f"{address[0]}%{scope}" if scope else str(address[0])


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
