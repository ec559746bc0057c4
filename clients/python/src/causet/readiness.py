"""Waits for a non-blocking socket, with fewer system calls than a socket's own timeout needs."""

from __future__ import annotations

import select
import socket

WAIT_MAX_S = 86_400.0  # `poll` takes no more than 2^31 milliseconds.


def is_ready(sock: socket.socket, timeout: float, for_writing: bool = False) -> bool:
    """Returns true once the socket can be read or written, or has failed. Returns false after `timeout` seconds."""
    timeout = min(timeout, WAIT_MAX_S)
    # `select` cannot take a large descriptor, but Windows has nothing else.
    if not hasattr(select, "poll"):
        return any(select.select([] if for_writing else [sock], [sock] if for_writing else [], [sock], timeout))
    poller = select.poll()
    poller.register(sock, select.POLLOUT if for_writing else select.POLLIN)
    return bool(poller.poll(timeout * 1000))
