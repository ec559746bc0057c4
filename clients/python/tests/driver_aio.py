"""Like driver.py, with the asyncio client."""

import asyncio
import contextlib
import selectors
from unittest import mock

import bridge
import driver
from causet import aio
from causet.aio.runtime import AsyncioChannel


class VirtualSelector(selectors.DefaultSelector):
    """Makes an event loop wait in the virtual time of a scripted network."""

    def __init__(self, network):
        super().__init__()
        self._network = network

    def select(self, timeout=None):
        assert timeout is not None, "the client waits without a time limit"
        poll = super().select
        self._network.wait(timeout, lambda: poll(0))
        return poll(0)


@contextlib.contextmanager
def virtual_loop(network):
    """Makes the bridge run each call on this thread, in an event loop that waits in virtual time."""

    async def connect(_runtime, address, port, timeout):
        connected = network.connect((address, port), timeout)
        connected.setblocking(False)
        return AsyncioChannel(connected)

    with (
        contextlib.closing(asyncio.SelectorEventLoop(VirtualSelector(network))) as loop,
        mock.patch("time.sleep", lambda seconds: loop.run_until_complete(asyncio.sleep(seconds))),
        mock.patch("bridge.run", loop.run_until_complete),
        mock.patch("causet.aio.runtime.AsyncioRuntime.connect", connect),
    ):
        yield


def run_scripted(script, network, run_scripted=driver.run_scripted):
    with virtual_loop(network):
        return run_scripted(script, network)


def start(script, start=driver.start):
    """Merges the script's tokens outside the event loop, because thousands of bridged calls take long."""
    return bridge.Bridge(start(script))


if __name__ == "__main__":
    with mock.patch("causet.Session", aio.Session), mock.patch.multiple(driver, start=start, run_scripted=run_scripted):
        driver.main()
