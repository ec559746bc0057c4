"""`Session.mirror` at scripted nodes."""

from __future__ import annotations

import sys
import threading
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

import causet
from causet.background import in_background
from pretender import reply
from streamer import (
    END,
    TIMEOUT_S,
    Streamer,
    StreamerTest,
    delete,
    oversized,
    put,
    reset,
    stream,
    synced,
    until,
)

LOADED = stream(reset(), put("a", 1), put("b", 2), synced())


class Mirrors(StreamerTest):
    def setUp(self) -> None:
        super().setUp()
        self.stack.enter_context(mock.patch("causet.watch_source.REFUSAL_S", 0.05))

    def mirror(self, node: Streamer) -> causet.Mirror:
        self.session = causet.Session(node.address)
        return self.stack.enter_context(self.session.mirror())

    def assert_becomes(self, mirror: causet.Mirror, predicate: Callable[[causet.Mirror], object]) -> None:
        self.assertTrue(mirror.wait_for(predicate, TIMEOUT_S))

    def test_a_mirror_is_complete_at_first_and_follows_changes(self) -> None:
        node = self.node(LOADED)
        mirror = self.mirror(node)
        self.assertEqual((dict(mirror), len(mirror), mirror.is_current), ({"a": 1, "b": 2}, 2, True))
        node.send(delete("a"), delete("never"), put("b", 3), put("c", None))
        self.assert_becomes(mirror, lambda it: "c" in it)
        self.assertEqual(mirror, {"b": 3, "c": None})
        self.assertRaises(KeyError, lambda: mirror["a"])

    def test_the_session_depends_on_a_write_before_the_mirror_shows_it(self) -> None:
        node = self.node(LOADED)
        mirror = self.mirror(node)
        node.send(put("c", 3))
        self.assert_becomes(mirror, lambda it: "c" in it)
        self.session.put("d", 4)
        self.assertIn({"put": "c"}, node.asked[-1].metadata)

    def test_the_old_contents_remain_from_a_reset_until_its_synced(self) -> None:
        node = self.node(LOADED, stream(put("d", 4), synced()))
        mirror = self.mirror(node)
        node.send(reset(), put("dropped", 0), reset(), put("c", 3))
        until(lambda: '"c"' in self.session.save())
        self.assertEqual((dict(mirror), mirror.is_current), ({"a": 1, "b": 2}, False))
        node.send(END)
        self.assert_becomes(mirror, lambda it: it.is_current)
        self.assertEqual(mirror, {"c": 3, "d": 4})

    def test_iteration_is_not_disturbed_by_changes(self) -> None:
        node = self.node(LOADED)
        mirror = self.mirror(node)
        keys, items, values = iter(mirror), iter(mirror.items()), iter(mirror.values())
        node.send(delete("a"), delete("b"))
        self.assert_becomes(mirror, lambda it: not it)
        self.assertEqual((list(keys), list(items), list(values)), (["a", "b"], [("a", 1), ("b", 2)], [1, 2]))

    def test_a_mirror_is_not_current_with_unreachable_owners_or_without_a_recent_synced(self) -> None:
        node = self.node(stream(reset(), synced(1)))
        mirror = self.mirror(node)
        self.assertFalse(mirror.is_current)
        node.send(synced())
        self.assert_becomes(mirror, lambda it: it.is_current)
        with mock.patch("causet.mirror.CURRENT_FOR_S", 0.05):
            node.send(synced())
            self.assert_becomes(mirror, lambda it: not it.is_current)

    def test_wait_for_returns_false_at_its_timeout(self) -> None:
        mirror = self.mirror(self.node(LOADED))
        self.assertFalse(mirror.wait_for(lambda it: "c" in it, 0.01))
        self.assertTrue(mirror.wait_for(lambda it: "a" in it, 0))

    @unittest.skipUnless(hasattr(sys, "get_int_max_str_digits"), "this Python converts any integer")
    def test_a_value_that_cannot_be_decoded_fails_only_its_own_reads(self) -> None:
        node = self.node(stream(reset(), oversized("a"), put("b", 2), synced()))
        mirror = self.mirror(node)
        self.assertEqual((list(mirror), "a" in mirror, mirror["b"]), (["a", "b"], True, 2))
        self.assertRaisesRegex(causet.Undecodable, "'a'", mirror.get, "a")
        self.assertRaises(causet.Undecodable, mirror.items)
        node.send(put("a", 1), put("c", 3))
        self.assert_becomes(mirror, lambda it: "c" in it)
        self.assertEqual(mirror["a"], 1)

    def test_an_error_before_the_first_synced_fails_the_call(self) -> None:
        self.assertRaises(causet.Denied, self.mirror, self.node(stream(reset(), END), reply(403, error="No")))

    def test_a_later_error_is_raised_by_every_read(self) -> None:
        mirror = self.mirror(self.node(LOADED + END, reply(401, error="No")))
        reads: list[Callable[[], Any]] = [
            lambda: mirror.wait_for(lambda _: False, TIMEOUT_S),
            lambda: mirror.get("a"),
            lambda: "a" in mirror,
            lambda: len(mirror),
            lambda: iter(mirror),
            mirror.items,
        ]
        for read in reads:
            self.assertRaises(causet.Denied, read)
        self.assertFalse(mirror.is_current)

    def test_a_mirror_recovers_when_access_returns(self) -> None:
        node = self.node(LOADED + END, reply(401, error="No"))
        mirror = self.mirror(node)
        self.assertRaises(causet.Denied, mirror.wait_for, lambda _: False, TIMEOUT_S)
        node.reply_from_now_on(stream(put("c", 3), synced()))
        until(lambda: mirror.is_current)
        self.assertEqual(mirror, {"a": 1, "b": 2, "c": 3})

    def test_a_forked_child_gets_an_error_instead_of_stale_contents(self) -> None:
        mirror = self.mirror(self.node(LOADED))
        with mock.patch("os.getpid", return_value=0):
            self.assertRaisesRegex(causet.Error, "fork", mirror.get, "a")
            self.assertFalse(mirror.is_current)

    def test_close_ends_a_wait_and_keeps_the_contents(self) -> None:
        node = self.node(LOADED)
        mirror = self.mirror(node)
        waiting = in_background("test", lambda: mirror.wait_for(lambda _: False))
        mirror.close()
        self.assertEqual((mirror.is_current, waiting.result(TIMEOUT_S), mirror["a"]), (False, False, 1))
        until(lambda: not node.has_client())

    def test_a_dropped_mirror_closes_its_connection_and_ends_its_thread(self) -> None:
        node = self.node(LOADED)
        causet.Session(node.address).mirror()
        until(lambda: not node.has_client())
        until(lambda: all(thread.name != "causet-mirror" for thread in threading.enumerate()))
