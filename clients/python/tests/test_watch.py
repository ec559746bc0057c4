"""`Session.watch` at scripted nodes."""

from __future__ import annotations

import gc
import itertools
import json
import pathlib
import sys
import tempfile
import time
import unittest
import weakref
from typing import Any
from unittest import mock

import causet
from causet.background import in_background
from causet.watch_metadata import MERGE_AFTER_TOKENS
from paused_clock import paused_clock
from pretender import Asked, Nobody, reply
from streamer import (
    BUSY,
    END,
    TIMEOUT_S,
    UNSATISFIED,
    Streamer,
    StreamerTest,
    chunk,
    delete,
    event,
    oversized,
    put,
    reset,
    stream,
    synced,
    until,
)


def take(watch: causet.Watch, count: int) -> list[str]:
    """Returns the cursors of the next events."""
    return in_background("test", lambda: [it.cursor for it in itertools.islice(watch, count)]).result(TIMEOUT_S)


class WatchTest(StreamerTest):
    def beat(self, watch: causet.Watch, node: Streamer, unreachable: int = 0) -> causet.Event:
        node.send(synced(unreachable))
        return next(watch)

    def watch(self, *nodes: Streamer, **arguments: Any) -> causet.Watch:
        self.session = causet.Session([node.address for node in nodes], TIMEOUT_S)
        return self.stack.enter_context(self.session.watch(**arguments))


class Events(WatchTest):
    def test_each_kind_of_event_is_decoded_and_unknown_kinds_are_skipped(self) -> None:
        value = {"text": "a\n\ndata: b\u2028", "large": 2**70}
        skipped = event("new", "n", 1) + chunk(b":\n\n")
        node = self.node(stream(reset(), put("a", value), skipped, delete("b"), synced(2)))
        watch = self.watch(node, prefix="a b/&")
        self.assertEqual(
            list(itertools.islice(watch, 4)),
            [
                causet.Event("reset", cursor="r"),
                causet.Event("put", "a", value, cursor="a", version='{"put":"a"}'),
                causet.Event("delete", "b", cursor="b", version='{"delete":"b"}'),
                causet.Event("synced", unreachable=2, cursor="s"),
            ],
        )
        self.assertEqual(node.lines, ["GET /watch?prefix=a%20b%2F%26&values=true"])

    def test_the_cursor_and_the_session_advance_only_with_returned_events(self) -> None:
        watch = self.watch(self.node(stream(put("a", 1), put("b", 2))), cursor="old")
        self.assertEqual((watch.cursor, self.session.save()), ("old", "[]"))
        next(watch)
        self.assertEqual((watch.cursor, self.session.save()), ("a", '[{"put":"a"}]'))

    @unittest.skipUnless(hasattr(sys, "get_int_max_str_digits"), "this Python converts any integer")
    def test_the_iteration_goes_on_after_a_value_that_cannot_be_decoded(self) -> None:
        watch = self.watch(self.node(stream(oversized("a"), put("b", 2))))
        with self.assertRaises(causet.Undecodable) as raised:
            next(watch)
        self.assertEqual((raised.exception.key, raised.exception.version, watch.cursor), ("a", '{"put":"a"}', "a"))
        self.assertEqual(next(watch).value, 2)

    def test_states_that_later_ones_have_superseded_are_skipped(self) -> None:
        changes = (put("a", number) + synced(cursor="early") for number in range(2000))
        watch = self.watch(self.node(stream(reset(), put("b", 1), *changes, put("c", 1), synced())))
        values = [it.value for it in itertools.takewhile(lambda it: it.key != "c", watch) if it.key == "a"]
        self.assertEqual((values[-1], values), (1999, sorted(values)))
        self.assertLess(len(values), 200)

    def test_a_malformed_event_ends_the_watch(self) -> None:
        for malformed in (event("put", "a", {"key": 1}), event("synced", "s", {}), chunk(b"event: reset\ndata: {\n\n")):
            watch = self.watch(self.node(stream(malformed, synced())))
            with self.assertRaisesRegex(causet.Error, "malformed"):
                next(watch)
            self.assertEqual(list(watch), [])

    def test_arguments_of_the_wrong_type_are_refused(self) -> None:
        node = self.node(stream())
        self.assertRaisesRegex(TypeError, "prefix is a str", self.watch, node, prefix=None)
        self.assertRaisesRegex(TypeError, "cursor is a str", self.watch, node, cursor=b"a")
        self.assertEqual(node.asked, [])


class Metadata(WatchTest):
    def test_the_sessions_metadata_is_sent_instead_of_a_cursor_until_the_first_synced(self) -> None:
        node = self.node(stream(reset(), END), stream(reset(), synced(), END), stream(synced()))
        session = causet.Session(node.address)
        session.restore('[{"a":1},{"b":1}]')
        with session.watch(values=False) as watch:
            take(watch, 4)
        self.assertCountEqual(node.asked[0].metadata, [{"a": 1}, {"b": 1}])
        self.assertEqual([asked.metadata for asked in node.watches], [[{"merged": 1}], [{"merged": 1}], [None]])
        self.assertEqual(node.cursors, [None, None, "s"])
        self.assertEqual(node.lines[-1], "GET /watch?prefix=&values=false&cursor=s")

    def test_a_watch_does_not_start_behind_a_proxy_that_removes_its_metadata(self) -> None:
        node = self.node(stream())

        def without_header(asked: Asked) -> str | None:
            asked.headers.pop("causal-metadata", None)
            return "Request body is not a JSON object" if asked.body == 0 else None

        rejection = property(without_header)
        session = causet.Session(node.address)
        session.restore('{"a":1}')
        with mock.patch("pretender.Asked.rejection", rejection), self.assertRaises(causet.Unavailable) as raised:
            session.watch()
        self.assertIn("a proxy removes the Causal-Metadata header", str(raised.exception))
        self.assertEqual(node.watches, [])

    def test_the_metadata_of_many_events_is_merged_and_none_is_dropped(self) -> None:
        keys = [f"k{number}" for number in range(5 * MERGE_AFTER_TOKENS)]
        node = self.node(stream(*(put(key, 1) for key in keys)))
        watch = self.watch(node, prefix="k")
        self.session.restore('{"own":1}')
        take(watch, len(keys))
        until(lambda: self.beat(watch, node) and len(json.loads(self.session.save())) <= MERGE_AFTER_TOKENS + 1)
        kept = json.loads(self.session.save())
        merged = [token for asked in node.asked[1:] for token in asked.metadata]
        self.assertLessEqual(set(keys), {token.get("put") for token in kept + merged})
        self.assertNotIn({"own": 1}, merged)
        self.assertEqual(set(node.lines[1:]), {"GET /kvs?prefix=k&limit=1"})

    def test_a_failed_merge_keeps_the_metadata_and_the_watch(self) -> None:
        count = 3 * MERGE_AFTER_TOKENS
        node = self.node(stream(*(put(f"k{number}", 1) for number in range(count))))
        node.other = reply(403, error="Forbidden")
        take(self.watch(node), count)
        until(lambda: len(node.asked) > 1)
        self.assertEqual(len(json.loads(self.session.save())), count)


class Failover(WatchTest):
    def test_a_stream_that_ends_is_resumed_at_another_node(self) -> None:
        first, second = self.node(stream(synced(), put("a", 1), END)), self.node(stream(put("b", 2)))
        with mock.patch("causet.watch.STEADY_AFTER_S", 0):
            self.assertEqual(take(self.watch(first, second), 3), ["s", "a", "b"])
        self.assertEqual((first.cursors, second.cursors), ([None], ["a"]))
        self.session.get("a")
        self.assertEqual(first.lines[-1], "GET /kvs/a", "a clean end is no failure of the node")

    def test_an_event_that_is_cut_off_is_dropped(self) -> None:
        unfinished = b'event: put\nid: cut\ndata: {"key":"cut","value":1,"causal-metadata":{}}\n'
        for tail in (chunk(unfinished) + END, chunk(unfinished), chunk(unfinished + b"\n")[:-10]):
            first, second = self.node(stream(put("a", 1), tail)), self.node(stream(chunk(b"\n"), put("b", 2)))
            watch = self.watch(first, second, cursor="old")
            take(watch, 1)
            first.cut_off()
            self.assertEqual((take(watch, 1), second.cursors), (["b"], ["a"]))

    def test_a_silent_node_is_left_and_the_sessions_calls_avoid_it(self) -> None:
        silent, second = self.node(stream(reset())), self.node(stream(synced()))
        with mock.patch("causet.event_stream.SILENCE_S", 0.1):
            self.assertEqual(take(self.watch(silent, second), 2), ["r", "s"])
        self.session.get("a")
        self.assertEqual(len(silent.asked), 1)

    def test_the_time_between_two_calls_of_next_is_not_silence(self) -> None:
        node = self.node(stream(reset()))
        now = [0.0]
        with mock.patch("causet.event_stream.time") as clock, mock.patch("causet.blocking.time", clock):
            clock.monotonic = lambda: now[0]
            watch = self.watch(node)
            take(watch, 1)
            now[0] += 1000
            node.send(synced())
            self.assertEqual((take(watch, 1), node.cursors), (["s"], [None]))

    def test_a_watch_retries_beyond_the_deadline_of_a_call(self) -> None:
        limited = reply(429, error="Too many requests")
        node = self.node(stream(reset(), END), BUSY, None, limited, limited, limited, stream(synced()))
        with causet.Session(node.address, TIMEOUT_S).watch() as watch:
            with mock.patch.object(watch._source, "_deadline", 0.05), mock.patch("causet.watch.PAUSE_MAX", 0.01):
                cursors = take(watch, 2)
            self.assertEqual(cursors, ["r", "s"])

    def test_streams_that_end_at_once_are_retried_at_all_nodes_with_growing_pauses(self) -> None:
        nodes = [self.node(stream(END)), self.node(stream(END)), self.node(stream(END), stream(synced()))]
        began = time.monotonic()
        with mock.patch("causet.watch.PAUSE", 0.01), mock.patch("causet.watch.STEADY_AFTER_S", TIMEOUT_S):
            take(self.watch(*nodes), 1)
        self.assertEqual([len(node.watches) for node in nodes], [2, 2, 2])
        self.assertGreaterEqual(time.monotonic() - began, 0.3)


class Unreachable(WatchTest):
    def assert_stays(self, watch: causet.Watch, node: Streamer) -> None:
        """Asserts that the watch is still at `node` after its survey."""

        self.beat(watch, node, 1)
        self.beat(watch, node, 1)
        until(lambda: watch._survey is not None and watch._survey.done())
        node.send(synced(1) * 10, put("stayed", 1))
        self.assertEqual((take(watch, 11)[-1], node.cursors), ("stayed", [None]))

    def test_an_isolated_node_is_left_for_the_node_with_the_lowest_count(self) -> None:
        isolated, worse, best = self.node(stream()), self.node(stream(synced(2))), self.node(stream(synced(1)))
        watch = self.watch(isolated, worse, best)
        until(lambda: self.beat(watch, isolated, 3).unreachable == 1)
        self.assertEqual((worse.cursors, best.cursors), (["s"], ["s", "s"]))
        until(lambda: not isolated.has_client())

    def test_the_survey_ends_at_a_node_that_reaches_every_owner(self) -> None:
        isolated, healthy, spare = self.node(stream()), self.node(stream(synced())), self.node(stream(synced()))
        watch = self.watch(isolated, healthy, spare)
        until(lambda: self.beat(watch, isolated, 2).unreachable == 0)
        self.assertEqual(spare.asked, [])

    def test_equal_counts_cause_one_survey_whose_events_are_discarded(self) -> None:
        node, other = self.node(stream()), self.node(stream(put("only-there", 1), synced(1)))
        self.assert_stays(self.watch(node, other), node)
        self.assertEqual(other.cursors, ["s"])
        self.assertNotIn("only-there", self.session.save())

    def test_a_working_stream_is_kept_if_the_other_nodes_refuse(self) -> None:
        node = self.node(stream())
        others = [self.node(it) for it in (BUSY, None, reply(404, error="Not found"), stream(END))]
        refuses_the_move = self.node(stream(synced()), BUSY)
        self.assert_stays(self.watch(node, *others, refuses_the_move), node)
        self.assertEqual([len(other.watches) for other in [*others, refuses_the_move]], [1, 1, 1, 1, 2])


class Errors(WatchTest):
    def test_the_first_connection_fails_like_any_call(self) -> None:
        with Nobody() as nobody, self.assertRaises(causet.Unavailable) as raised:
            causet.Session(nobody.address, 0.2).watch()
        self.assertEqual(raised.exception.happened, causet.Happened.NO)

    def test_a_refusal_ends_the_watch_at_first_and_at_a_resume(self) -> None:
        for status, kind in ((400, causet.Refused), (401, causet.Denied), (403, causet.Denied), (404, causet.Refused)):
            refusal = reply(status, error="No such route")
            self.assertRaisesRegex(kind, f"GET /watch.* {status} No", self.watch, self.node(refusal))
            watch = self.watch(self.node(stream(reset(), END), refusal))
            with mock.patch("causet.watch_source.REFUSAL_S", 0.05):
                self.assertRaisesRegex(kind, f"{status} No", take, watch, 2)
            self.assertEqual((list(watch), watch.cursor), ([], "r"))

    def test_a_success_that_is_no_stream_is_refused(self) -> None:
        session = causet.Session(self.node(reply(200)).address, 2)
        with paused_clock():
            self.assertRaisesRegex(causet.Refused, "not that of a causet node", session.watch)

    def test_a_watch_outlasts_the_refusals_of_a_proxy_and_a_short_denial(self) -> None:
        for refusal in (reply(404, error="Not Found"), reply(403), reply(401, error="Token is missing or unknown")):
            watch = self.watch(self.node(stream(reset(), END), refusal, refusal, refusal, stream(synced())))
            self.assertEqual(take(watch, 2), ["r", "s"])

    def test_a_watch_whose_nodes_keep_lacking_a_write_says_so(self) -> None:
        watch = self.watch(self.node(stream(reset(), synced(), END), UNSATISFIED))
        with mock.patch("causet.watch_source.REFUSAL_S", 0.05):
            self.assertRaises(causet.Unsatisfied, take, watch, 3)

    def test_a_resume_rereads_the_token_file_after_a_401(self) -> None:
        file = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory()), "token")
        file.write_text("old")
        self.stack.enter_context(mock.patch("causet.access_token.REREAD_AFTER_S", TIMEOUT_S))
        node = self.node(stream(END), reply(401, error="Token is missing or unknown"), stream(synced()))
        with causet.Session(node.address, token_file=file).watch() as watch:
            file.write_text("new")
            take(watch, 1)
        tokens = [asked.headers["authorization"] for asked in node.watches]
        self.assertEqual(tokens, ["Bearer old", "Bearer old", "Bearer new"])


class Closing(WatchTest):
    def test_close_wakes_a_thread_that_waits_for_an_event(self) -> None:
        node = self.node(stream())
        watch = self.watch(node)
        events = in_background("test", lambda: list(watch))
        until(lambda: watch._connection and watch._connection.stream._reading.locked())
        watch.close()
        self.assertEqual((events.result(TIMEOUT_S), node.cursors), ([], [None]))
        until(lambda: not node.has_client())

    def test_close_wakes_a_thread_that_reconnects_and_discards_the_late_stream(self) -> None:
        node = self.node(stream(END), b"")
        watch = self.watch(node)
        events = in_background("test", lambda: list(watch))
        until(lambda: len(node.watches) == 2)
        watch.close()
        self.assertEqual(events.result(TIMEOUT_S / 2), [])
        node.send(stream(reset()))
        until(lambda: not node.has_client())

    def test_a_closed_watch_returns_no_buffered_event(self) -> None:
        watch = self.watch(self.node(stream(reset(), synced())))
        next(watch)
        watch.close()
        self.assertEqual((list(watch), watch.cursor), ([], "r"))

    def test_a_dropped_watch_closes_its_connection_without_the_cycle_collector(self) -> None:
        gc.disable()
        self.addCleanup(gc.enable)
        node = self.node(stream(reset()))
        with Nobody() as nobody:
            watch = causet.Session([nobody.address, node.address]).watch()
        dropped = weakref.ref(watch)
        del watch
        self.assertIsNone(dropped())
        until(lambda: not node.has_client())
