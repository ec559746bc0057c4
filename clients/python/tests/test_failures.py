"""Nodes that are away, hang, refuse or break off: who is asked instead, and what a write has come to."""

from __future__ import annotations

import unittest
from concurrent.futures import Future
from typing import Any, Dict, Union
from unittest import mock

import causet
from causet import Happened
from causet.node import Node
from causet.readiness import is_ready
from paused_clock import paused_clock
from pretender import Asked, Nobody, Pretender, Reply, cut_off, reply

BUSY = reply(503, "Retry-After: 1", error="Overloaded; try again later")
IN_DOUBT = reply(503, error="Cannot forward request", detail="the write may have been done")


def works(_: Asked) -> bytes:
    return reply(200, value="soup", v=1)


class TheNextNode(unittest.TestCase):
    def test_it_is_asked_when_one_cannot_answer_and_goes_on_being_asked(self) -> None:
        nodes: Dict[str, Union[Nobody, Pretender]] = {
            "refuses connections": Nobody(),
            "is busy": Pretender(lambda _: BUSY),
            "is in doubt": Pretender(lambda _: IN_DOUBT),
            "hangs up": Pretender(lambda _: None),
            "speaks another language": Pretender(lambda _: b"220 mail.example ESMTP\r\n\r\n"),
        }
        for name, first in nodes.items():
            with self.subTest(name), first, Pretender(works) as second:
                session = causet.Session([first.address, second.address])
                session.put("a", 1)
                session.get("a")
                self.assertEqual(second.lines, ["PUT /kvs/a", "GET /kvs/a"])
                if isinstance(first, Pretender):
                    self.assertEqual(first.lines, ["PUT /kvs/a"])

    def test_the_first_one_is_preferred_again_after_a_rest(self) -> None:
        answers = iter([BUSY, reply(200, v=1), reply(200, v=1)])
        with Pretender(lambda _: next(answers)) as first, Pretender(works) as second:
            session = causet.Session([first.address, second.address])
            with mock.patch("causet.cluster.REST", 0):
                session.get("a")
            session.get("b")
            session.get("c")
        self.assertEqual(first.lines, ["GET /kvs/a", "GET /kvs/b", "GET /kvs/c"])
        self.assertEqual(second.lines, ["GET /kvs/a"])

    def test_one_that_is_silent_is_cut_off(self) -> None:
        was_reset: Future[bool] = Future()

        def say_nothing(_: Asked) -> None:
            # One step more after the end is too short to count as a silence of the second node.
            while not is_ready(silent.connections[0], 0.01):
                clock.sleep(0.02)
            was_reset.set_result(cut_off(silent.connections[0]))

        with paused_clock() as clock, Pretender(say_nothing) as silent, Pretender(works) as second:
            with mock.patch("causet.cluster.SILENCE", 0.1):
                causet.Session([silent.address, second.address], 600).put("a", 1)
            self.assertTrue(was_reset.result(60))
        self.assertEqual(second.lines, ["PUT /kvs/a"])


class Connections(unittest.TestCase):
    def test_one_is_kept_for_the_next_request(self) -> None:
        with Pretender(works) as node:
            session = causet.Session(node.address)
            session.get("a")
            session.another().get("b")
            self.assertEqual(len(node.connections), 1)

    def test_one_that_was_closed_meanwhile_is_no_failure_even_for_a_write_that_is_done_once(self) -> None:
        with Pretender(works) as first, Pretender(works) as second:
            session = causet.Session([first.address, second.address])
            session.get("a")
            first.hang_up()
            session.put("a", 1, if_unchanged=None)
            self.assertEqual(first.lines, ["GET /kvs/a", "PUT /kvs/a"])
            self.assertEqual(second.lines, [])

    def test_a_forked_process_leaves_its_parent_alone(self) -> None:
        with Pretender(works) as node:
            session = causet.Session(node.address)
            session.get("a")
            with mock.patch("os.getpid", return_value=0):
                session.get("b")
                self.assertEqual(len(node.connections), 2)


class Errors(unittest.TestCase):
    def fail_to_put(self, *nodes: Any, **options: Any) -> Any:
        """The error of a write."""
        with paused_clock(), self.assertRaises(causet.Error) as raised:
            causet.Session([node.address for node in nodes], 1).put("a", 1, **options)
        return raised.exception

    def test_a_refusal_is_final_and_has_the_words_of_the_node(self) -> None:
        refusal = reply(400, error="ttl is malformed", detail="it is negative")
        with Pretender(lambda _: refusal) as first, Pretender(works) as second:
            error = self.fail_to_put(first, second)
        self.assertIsInstance(error, causet.Refused)
        self.assertEqual(str(error), "PUT /kvs/a was refused: 400 ttl is malformed (it is negative)")
        self.assertEqual((error.happened, second.asked), (Happened.NO, []))

    def test_what_nobody_has_received_was_not_done(self) -> None:
        with Nobody() as first, Pretender(lambda _: BUSY) as second:
            error = self.fail_to_put(first, second)
            self.assertEqual(error.happened, Happened.NO)
            self.assertEqual(
                str(error),
                f"PUT /kvs/a was not done: http://{first.address}: Connection refused, "
                f"http://{second.address}: 503 Overloaded; try again later",
            )

    def test_what_one_may_have_done_is_in_doubt_whatever_the_others_say(self) -> None:
        with Pretender(lambda _: None) as first, Nobody() as second:
            self.assertEqual(self.fail_to_put(first, second).happened, Happened.MAYBE)
        with Pretender(lambda _: None) as first, Pretender(lambda _: reply(507, error="Store is full")) as second:
            self.assertEqual(self.fail_to_put(first, second).happened, Happened.MAYBE)

    def test_a_write_whose_answer_breaks_off_was_done(self) -> None:
        def break_off(asked: Asked) -> None:
            node.connections[-1].sendall(works(asked)[:-5])

        with Pretender(break_off) as node:
            self.assertEqual(self.fail_to_put(node).happened, Happened.YES)

    def test_a_comparing_write_is_repeated_only_if_nothing_was_done(self) -> None:
        with Nobody() as first, Pretender(lambda _: BUSY) as second, Pretender(works) as third:
            causet.Session([first.address, second.address, third.address]).put("a", 1, if_unchanged=None)
            self.assertEqual((len(second.asked), len(third.asked)), (1, 1))
        doubtful: Reply
        for doubtful in (None, IN_DOUBT):
            with Pretender(lambda _: doubtful) as first, Pretender(works) as second:
                error = self.fail_to_put(first, second, if_unchanged=None)
                self.assertEqual((error.happened, second.asked), (Happened.MAYBE, []))

    def test_a_read_never_writes(self) -> None:
        with paused_clock(), Pretender(lambda _: None) as node, self.assertRaises(causet.Unavailable) as raised:
            causet.Session(node.address, deadline=0.1).get("a")
        self.assertEqual(raised.exception.happened, Happened.NO)


class Addresses(unittest.TestCase):
    def test_scheme_and_slash_may_be_left_out(self) -> None:
        for address, name in {
            "http://127.0.0.1:8090": "http://127.0.0.1:8090",
            "alice:80": "http://alice:80",
            " HTTP://alice:80/ ": "http://alice:80",
            "[::1]:8090": "http://[::1]:8090",
            "HTTPS://[::1]:8090/": "https://[::1]:8090",
        }.items():
            self.assertEqual(Node(address).name, name)

    def test_what_is_no_address_is_named(self) -> None:
        for address in ["", "alice", "http://alice", "ftp://a:1", "a:1/kvs", "a:1?x", "a:99999", "::1:80"]:
            with self.subTest(address), self.assertRaisesRegex(ValueError, "^a node is written http://HOST:PORT"):
                Node(address)
        with self.assertRaisesRegex(ValueError, "at least one node"):
            causet.Session([])


if __name__ == "__main__":
    unittest.main()
