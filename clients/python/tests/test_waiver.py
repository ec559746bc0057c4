"""When a request's session skips a missing write."""

import contextlib
import unittest

import causet
from causet.cookie_sessions import CookieSessions, Options
from paused_clock import paused_clock
from pretender import Pretender, reply


def seen(stamp):
    return {"stamp": stamp, "clocks": {"0/1": {"far": stamp}}}


class Waiting(unittest.TestCase):
    def setUp(self):
        self.stamp = 7  # That of the write which the node lacks.
        self.downtime = {}
        self.node = Pretender(self.answer)
        self.addCleanup(self.node.__exit__)
        self.cookie = ""
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.clock = stack.enter_context(paused_clock())

    def answer(self, asked):
        missing = seen(self.stamp)["clocks"]
        if "available" in asked.headers.get("prefer", ""):
            return reply(200, value=1, missing=missing, v=seen(self.stamp))
        error = "Causal dependencies not satisfied; try again later"
        return reply(503, "Retry-After: 1", error=error, missing=missing, **self.downtime)

    def visit(self, deadline=60, **options):
        """Makes a read in a new request, and returns the preferences that it sent."""
        shared = causet.Session(self.node.address, deadline)
        sessions = CookieSessions(getattr(shared, "inner", shared), "secret", Options(**options))
        visit = sessions.open(self.cookie)
        visit.session.restore(f'{{"stamp":{self.stamp},"clocks":{{"0/1":{{"far":{self.stamp}}}}}}}')
        self.node.asked.clear()
        self.assertFalse(visit.session.may_be_stale)
        began = self.clock.monotonic()
        (type(shared)(visit.session) if hasattr(shared, "inner") else visit.session).get("a")
        self.waited = round(self.clock.monotonic() - began, 3)
        self.assertTrue(visit.session.may_be_stale)
        cookies = sessions.close(visit, lambda: False, lambda _: "").cookies
        self.cookie = "; ".join(f"{it.name}={it.value}" for it in cookies[:1]) or self.cookie
        return [asked.headers.get("prefer", "") for asked in self.node.asked]

    def test_only_the_first_request_waits_for_a_write(self):
        first = self.visit(wait=2)
        self.assertEqual((first[0], first[-1]), ("", "wait=1, available"))
        self.assertEqual(self.waited, 2)
        self.assertEqual(self.visit(wait=20), ["", "wait=1, available"])
        self.assertEqual(self.waited, 0)

    def test_no_request_waits_for_a_writer_that_has_been_down_for_longer_than_the_wait(self):
        self.downtime = {"down-ms": 15_000}
        self.assertEqual((self.visit(wait=5), self.waited), (["", "wait=1, available"], 0))

    def test_a_lost_write_makes_a_session_stale(self):
        self.node.answer = lambda _: reply(200, value=1, lost=seen(7)["clocks"], v={"stamp": 7, "clocks": {}})
        self.assertEqual(self.visit(), [""])

    def test_a_later_write_gets_a_wait_of_its_own(self):
        self.visit(wait=0)
        self.stamp += 1
        self.visit(wait=2)
        self.assertEqual(self.waited, 2)

    def test_a_wait_beyond_the_deadline_leaves_time_for_the_call(self):
        self.assertIn("available", self.visit(deadline=3, wait=60)[-1])
        self.assertEqual(self.waited, 1.5)

    def test_a_strict_session_fails_also_for_a_write_that_it_once_did_without(self):
        self.visit(wait=0)
        with self.assertRaises(causet.Unsatisfied):
            self.visit(deadline=1, wait=0, strict=True)
        self.assertFalse(any("available" in asked.headers.get("prefer", "") for asked in self.node.asked))
