"""The calls of a web request while no node responds."""

import contextlib
import time
import unittest

import causet
from causet.cookie_sessions import Options
from paused_clock import paused_clock
from pretender import Pretender, reply


class Outage(unittest.TestCase):
    def setUp(self):
        self.response = None
        self.node = Pretender(lambda _: self.response)
        self.addCleanup(self.node.__exit__)
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.clock = stack.enter_context(paused_clock())
        self.shared = causet.Session(self.node.address, deadline=10)

    def seconds_until_failure(self, session):
        began = self.clock.monotonic()
        with self.assertRaises(causet.Unavailable):
            session.get("a")
        return round(self.clock.monotonic() - began)

    def test_after_one_call_has_found_no_node_others_fail_at_once_until_one_responds(self):
        waits = [self.seconds_until_failure(Options().new_session(self.shared)) for _ in range(3)]
        self.assertEqual(waits, [10, 0, 0])
        self.response = reply(200, value=1, v={})
        entry, gives_up_at = None, time.monotonic() + 60
        while entry is None and time.monotonic() < gives_up_at:  # The probe runs on a thread of its own.
            with contextlib.suppress(causet.Unavailable):
                entry = Options().new_session(self.shared).get("a")
        self.assertEqual(entry.value, 1)

    def test_a_plain_session_keeps_its_whole_deadline(self):
        self.assertEqual([self.seconds_until_failure(self.shared) for _ in range(2)], [10, 10])

    def test_a_node_that_responds_with_an_error_is_no_outage(self):
        self.response = reply(503, "Retry-After: 1", error="Replica is catching up; try again later")
        waits = [self.seconds_until_failure(Options().new_session(self.shared)) for _ in range(2)]
        self.assertGreater(min(waits), 5)
