"""Like driver.py, with the asyncio client."""

from unittest import mock

import bridge
import driver

if __name__ == "__main__":
    with mock.patch("causet.Session", bridge.session):
        driver.main()
