"""Like driver.py, with the asyncio client."""

from unittest import mock

import bridge
import driver
from causet import aio


def start(script, start=driver.start):
    """Merges the script's tokens outside the event loop, because thousands of bridged calls take long."""
    return bridge.Bridge(start(script))


if __name__ == "__main__":
    with mock.patch("causet.Session", aio.Session), mock.patch("driver.start", start):
        driver.main()
