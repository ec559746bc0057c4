"""Runs the tests of the blocking client against the asyncio client. NODES names a cluster."""

import unittest
from unittest import mock

import bridge

MODULES = [
    "test_blocking_http",
    "test_credentials",
    "test_failures",
    "test_patch",
    "test_session",
    "test_waiver",
    "test_watch",
    "real_nodes",
    "real_patches",
]


class WithAsyncio(unittest.TestSuite):
    def run(self, result, debug=False):
        with mock.patch("causet.Session", bridge.session):
            return super().run(result, debug)


def flattened(suite):
    return [test for it in suite for test in (flattened(it) if isinstance(it, unittest.TestSuite) else [it])]


def load_tests(loader, _tests, _pattern):
    # The guide is that of the blocking client, and the other test replaces that client's clock.
    others = ("test_what_the_documentation_shows_can_be_run", "test_the_time_between_two_calls_of_next_is_not_silence")
    return WithAsyncio(it for it in flattened(loader.loadTestsFromNames(MODULES)) if not it.id().endswith(others))
