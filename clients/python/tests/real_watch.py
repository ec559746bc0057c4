"""Watches at real nodes, whose addresses are in NODES, separated by commas.

    NODES=127.0.0.1:8090,127.0.0.1:8091 python3 -m unittest tests.real_watch
"""

from __future__ import annotations

import json
import os
import unittest
from concurrent.futures import ThreadPoolExecutor

import causet
from causet.watch_metadata import MERGE_AFTER_TOKENS

causet.cluster.SILENCE = 60.0  # A busy machine must not cause a failover.

NODES = os.environ.get("NODES", "").split(",")
TIMEOUT_S = 60.0


def until_synced(watch: causet.Watch) -> list[causet.Event]:
    events = []
    while (event := next(watch)).kind != "synced":
        events.append(event)
    return events


class Watches(unittest.TestCase):
    def test_keys_and_values_that_look_like_event_syntax_stay_data(self) -> None:
        texts = ["a\nb", "\r\n\r", "data: a", "\n\nevent: reset\nid: a\ndata: {}\n\n", "\u2028\u2029\x85", ": ä\0"]
        prefix = "syntax\n&\u2028/"
        expected = {prefix + text: {text: [text, 2**70, None]} for text in texts}
        session = causet.Session(NODES, TIMEOUT_S)
        with causet.Session(NODES[::-1], TIMEOUT_S).mirror(prefix) as live:
            for key, value in expected.items():
                session.put(key, value)
            self.assertTrue(live.wait_for(lambda it: it == expected, TIMEOUT_S), live.items())
            with session.mirror(prefix) as listed:
                self.assertEqual(listed, expected)
            for key in expected:
                session.delete(key)
            self.assertTrue(live.wait_for(lambda it: not it, TIMEOUT_S), live.items())

    def test_a_stored_cursor_resumes_at_another_node(self) -> None:
        session = causet.Session(NODES, TIMEOUT_S)
        session.put("resume/old", 1)
        with session.watch("resume/", values=False) as watch:
            events = [(event.kind, event.key, event.value) for event in until_synced(watch)]
        self.assertEqual(events, [("reset", None, None), ("put", "resume/old", None)])
        session.delete("resume/old")
        with causet.Session(NODES[::-1], TIMEOUT_S).watch("resume/", values=False, cursor=watch.cursor) as resumed:
            while (event := next(resumed)).kind != "delete":
                self.assertNotEqual(event.kind, "reset")
        self.assertEqual(event.key, "resume/old")

    def test_a_watch_that_is_read_late_skips_the_superseded_states(self) -> None:
        session = causet.Session(NODES, TIMEOUT_S)
        with session.watch("busy") as watch:
            until_synced(watch)
            for value in range(1, 301):
                session.put("busy", value)
            self.assertLess(next(at for at, event in enumerate(watch) if event.value == 300), 30)

    def test_a_malformed_cursor_is_refused(self) -> None:
        with self.assertRaisesRegex(causet.Refused, "400 Cursor is malformed"):
            causet.Session(NODES, TIMEOUT_S).watch(cursor="no cursor\n")

    def test_the_version_of_an_event_serves_a_conditional_write(self) -> None:
        session = causet.Session(NODES[0], TIMEOUT_S)
        session.put("version", 1)
        with session.watch("version") as watch:
            version = until_synced(watch)[-1].version
        session.put("version", 2, if_unchanged=version)
        self.assertRaises(causet.KeyChanged, session.put, "version", 3, if_unchanged=version)

    def test_a_long_listing_with_a_large_value_leaves_the_session_small(self) -> None:
        writer = causet.Session(NODES, TIMEOUT_S)
        expected = {f"many/{number}": "v" for number in range(3 * MERGE_AFTER_TOKENS)} | {"many/large": "ä" * 500_000}
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(writer.put, expected, expected.values()))
        with writer.mirror("many/") as mirror:
            self.assertTrue(mirror == expected)
            limit = MERGE_AFTER_TOKENS + 8  # Each of the writer's threads may have left a token.
            self.assertTrue(mirror.wait_for(lambda _: len(json.loads(writer.save())) <= limit, TIMEOUT_S))
