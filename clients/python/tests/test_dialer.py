"""How the addresses of a name share the time of a call, in virtual time."""

import unittest
from unittest import mock

from causet.blocking import BlockingRuntime
from causet.dialer import Dialer
from causet.runtime import complete
from paused_clock import paused_clock


class Addresses(unittest.TestCase):
    def test_silent_addresses_leave_time_for_the_later_ones(self):
        timeouts = []

        async def connect(address, _port, timeout):
            timeouts.append((address, timeout))
            clock.sleep(timeout)
            raise TimeoutError

        dialer = Dialer("node.test", 1, mock.Mock(connect=connect, wait=self.wait))
        with paused_clock() as clock, mock.patch("causet.dialer.look_up", return_value=["a", "b", "c", "d"]):
            self.assertRaises(TimeoutError, complete, dialer.connect(2, clock.monotonic() + 4))
        self.assertEqual(timeouts, [("a", 1), ("b", 1), ("c", 1), ("d", 1)])

    async def wait(self, tasks, _timeout):
        await BlockingRuntime().wait(tasks)
