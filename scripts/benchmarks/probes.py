"""Measures pauses: the CPU time that a server's main thread uses while one GET waits.

Each server has a prober in a process of its own, so that the load in this one does not delay it. A
prober that wakes late would count work that the thread did after its response. It therefore runs
with real-time priority where that is allowed, and caps each pause by the time between the request
and the kernel's receipt of the response.
"""

import contextlib
import ctypes
import multiprocessing
import os
import platform
import socket
import struct
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection

from local_cluster import Violation

from .sockets import connect, exchange, receive, request

KEY = "probe"
# Without a gap, the probers would take the cores. A pause can be underestimated by this much.
GAP_SECONDS = 0.001
# The resolution of CLOCK_MONOTONIC_COARSE, for which Python has no name, is the scheduler's tick.
TICK_NS = round(1e9 * time.clock_getres(6))
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
# A `perf_event_attr` of 64 bytes for the software event `task-clock`. Its flags, exclude_kernel and
# exclude_hv, let any user open it. They affect only sampling, so system time still counts.
TASK_CLOCK = struct.pack("IIQ24xQ16x", 1, 64, 1, 0b110_0000)


def open_task_clock(thread: int) -> int | None:
    """A descriptor from which to read a thread's CPU time. None if the kernel refuses."""
    call = PERF_EVENT_OPEN.get(platform.machine())
    descriptor = ctypes.CDLL(None).syscall(call, TASK_CLOCK, thread, -1, -1, ctypes.c_ulong(0)) if call else -1
    return descriptor if descriptor >= 0 else None


def clock_description() -> str:
    descriptor = open_task_clock(os.getpid())
    if descriptor is None:
        return f"CPU time comes from `schedstat` alone, so a pause can be {2 * TICK_NS / 1e6:.0f} ms too long"
    os.close(descriptor)
    return "CPU time comes from perf's `task-clock`, capped by `schedstat` plus a tick"


def main_thread_clocks(pid: int) -> list[tuple[Callable[[], int], int]]:
    """Functions that read a CPU time in nanoseconds, each with the most by which it lags.

    `schedstat` advances only at ticks and context switches. Perf's clock is exact, but it keeps running
    while a hypervisor has taken the core away.
    """
    schedstat = os.open(f"/proc/{pid}/task/{pid}/schedstat", os.O_RDONLY)
    clocks = [(lambda: int(os.pread(schedstat, 100, 0).split()[0]), TICK_NS)]
    if (task_clock := open_task_clock(pid)) is not None:
        clocks.append((lambda: int(struct.unpack("Q", os.read(task_clock, 8))[0]), 0))
    return clocks


def get(api: str, address: str, connection: socket.socket) -> int:
    """Returns the time of the response's arrival. The refusal of a starting server is a response too."""
    if api == "redis":
        connection.sendall(f"GET {KEY}\r\n".encode())
        return receive(connection)[1]
    return exchange(connection, request(address, "GET", f"/kvs/{KEY}"))[1]


def probe(api: str, address: str, pid: int, parent: Connection) -> None:
    """Reports the longest pause in milliseconds after the first GET, and again when the parent asks it to stop."""
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    clocks = main_thread_clocks(pid)
    with connect(address) as connection:

        def pause_ns() -> int:
            starts = [read() for read, _ in clocks]
            sent = time.time_ns()
            arrived = get(api, address, connection)
            return min(arrived - sent, *(read() - start + lag for (read, lag), start in zip(clocks, starts)))

        longest = pause_ns()
        parent.send(longest / 1e6)
        while not parent.poll():
            time.sleep(GAP_SECONDS)
            longest = max(longest, pause_ns())
    parent.send(longest / 1e6)


@contextlib.contextmanager
def probing(api: str, address: str, pid: int, pauses_ms: list[float]) -> Iterator[None]:
    """Probes a listening server for the duration of the block, and appends its longest pause to `pauses_ms`."""
    ours, theirs = multiprocessing.Pipe()
    prober = multiprocessing.get_context("fork").Process(target=probe, args=(api, address, pid, theirs))
    prober.start()
    theirs.close()

    def report() -> float:
        try:
            return float(ours.recv())
        except (EOFError, OSError) as error:
            raise Violation(f"the prober of {address} has failed") from error

    try:
        report()
        yield
        with contextlib.suppress(BrokenPipeError):
            ours.send(None)
        pauses_ms.append(report())
    finally:
        prober.kill()
        prober.join()
        ours.close()
