"""Runs a blocking call on another thread, so that its caller can go on or stop waiting."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")


def in_background(name: str, call: Callable[[], T]) -> Future[T]:
    """Starts `call` on a daemon thread. The thread of an executor would delay the program's exit."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()  # From now on, `cancel` has no effect.

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001 - `future.result` raises it.
            future.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future
