"""Patches, touches and forced deletes against scripted nodes. The shared cases cover retries."""

from __future__ import annotations

import unittest
from typing import Any

import causet
from paused_clock import paused_clock
from pretender import Pretender, Reply, reply

BLOCKED = reply(503, error="Nodes must be up and upgraded to raise the level", nodes=["10.0.0.7:8090"])


def scripted(*replies: Reply) -> Pretender:
    """Returns a node that gives the replies in turn, and repeats the last one."""
    left = list(replies)
    return Pretender(lambda _: left.pop(0) if len(left) > 1 else left[0])


class Patches(unittest.TestCase):
    def test_a_counter_beyond_64_bits_is_exact(self) -> None:
        with scripted(reply(200, value=-(2**64) - 1, ttl=1.5, v={})) as node:
            counter = causet.Session(node.address).increment("a", 1)
        self.assertEqual((counter.value, counter.ttl), (-(2**64) - 1, 1.5))

    def test_a_rejection_ends_the_call_reports_an_earlier_attempt_and_adds_its_metadata(self) -> None:
        for kind, status, error in [
            (causet.WrongType, 409, "Key has another type"),
            (causet.KeyFull, 507, "Key is full"),
        ]:
            with scripted(None, reply(status, error=error, detail="why", v={"a": 9}), reply(200, v={})) as node:
                session = causet.Session(node.address)
                with self.assertRaises(kind) as raised:
                    session.add("a", ["x"])
            self.assertEqual((raised.exception.detail, raised.exception.happened), ("why", causet.Happened.MAYBE))
            self.assertEqual(session.save(), '[{"a":9}]')

    def test_a_result_in_a_batch_names_its_rejection(self) -> None:
        result = {"key": "a", "status": 409, "error": "Counter would overflow", "detail": "why"}
        node = scripted(reply(200, complete=False, results=[result], v={}))
        with node, self.assertRaises(causet.Incomplete) as raised:
            causet.Session(node.address).write_many([causet.Increment("a", 1)])
        self.assertIs(raised.exception.results[0].rejection, causet.Overflow)

    def test_an_increment_is_repeated_after_a_request_to_upgrade(self) -> None:
        with scripted(BLOCKED, reply(201, value=1, v={})) as node:
            self.assertEqual(causet.Session(node.address).increment("a", 1).value, 1)
        self.assertEqual(len(node.asked), 2)

    def test_the_nodes_to_upgrade_are_named(self) -> None:
        with scripted(BLOCKED) as node, paused_clock(), self.assertRaises(causet.NeedsUpgrade) as raised:
            causet.Session(node.address, deadline=3).add("a", ["x"])
        self.assertEqual((raised.exception.nodes, raised.exception.happened), (["10.0.0.7:8090"], causet.Happened.NO))

    def test_a_patch_that_would_be_misread_is_not_sent(self) -> None:
        mistakes: list[tuple[str, Any]] = [
            *(("increment", amount) for amount in (True, 1.0, "1", 2**63)),
            *(("update_fields", fields) for fields in (["a"], {1: 2}, None)),
            *(("add", members) for members in ("abc", [1])),
        ]
        with scripted(reply(200, v={})) as node:
            for call, argument in mistakes:
                with self.subTest(call=call, argument=argument), self.assertRaises((TypeError, ValueError)):
                    getattr(causet.Session(node.address), call)("a", argument)
        self.assertEqual(node.asked, [])


def sent(node: Pretender) -> list[dict[str, Any]]:
    """Returns the body of each request, without its metadata."""
    return [{name: it for name, it in asked.body.items() if name != "causal-metadata"} for asked in node.asked]


class Deadlines(unittest.TestCase):
    def test_a_patch_has_only_the_options_that_were_given(self) -> None:
        with scripted(reply(200, v={})) as node:
            session = causet.Session(node.address)
            session.add("a", [], expire=causet.KEEP, if_exists=False)
            session.add("a", [], expire=None)
            session.increment("a", 1, expire=1.5, if_exists=True)
        expected = [{"add": []}, {"add": [], "expire": None}, {"increment": 1, "expire": 1.5, "if-exists": True}]
        self.assertEqual(sent(node), expected)

    def test_results_have_the_remaining_time(self) -> None:
        batch = reply(200, complete=True, results=[{"key": "a", "status": 200, "ttl": 2.5}], v={})
        with scripted(reply(200, ttl=1.5, v={}), batch) as node:
            session = causet.Session(node.address)
            self.assertEqual(session.update_fields("a", {}).ttl, 1.5)
            self.assertEqual(session.write_many([causet.Touch("a", 2.5)])[0].ttl, 2.5)

    def test_the_session_depends_on_the_absence_that_a_patch_has_found(self) -> None:
        with scripted(reply(404, error="Key does not exist", v={"a": 9})) as node:
            session = causet.Session(node.address)
            with self.assertRaises(causet.KeyAbsent):
                session.increment("a", 1, if_exists=True)
        self.assertEqual(session.save(), '[{"a":9}]')


class ForcedDeletes(unittest.TestCase):
    def test_an_absent_key_has_the_result_of_a_plain_delete(self) -> None:
        results = [{"key": "a", "status": 200, "result": "absent"}, {"key": "a", "status": 404}]
        with scripted(reply(200, complete=True, results=results, v={})) as node:
            writes = [causet.Delete("a", force=True), causet.Delete("a")]
            forced, plain = causet.Session(node.address).write_many(writes)
        self.assertEqual(forced, plain)

    def test_a_refused_batch_loses_only_the_force_that_the_session_has_added(self) -> None:
        refusal = reply(507, error="Store is full")
        writes: list[Any] = [
            causet.Delete("a"),
            causet.Delete("b", force=True),
            causet.Delete("c", force=False),
            causet.Delete("d", None),
            causet.Add("e", iter(["x"])),
        ]
        with scripted(refusal) as node, self.assertRaisesRegex(causet.Refused, "Store is full"):
            causet.Session(node.address, prefer_available=True).write_many(iter(writes))
        first, second = (body["writes"] for body in sent(node))
        self.assertEqual([write["key"] for write in first if "force" in write], ["a", "b"])
        self.assertEqual(second, [{"key": "a", "delete": True}, *first[1:]])

    def test_the_deletes_of_a_prefix_are_forced_like_others(self) -> None:
        page = reply(200, keys=["a"], after=None, v={})
        done = reply(200, complete=True, results=[{"key": "a", "status": 200}], v={})
        cases = [(False, None, None), (False, True, True), (True, None, True), (True, False, None)]
        for prefers, force, expected in cases:
            with self.subTest(prefers=prefers, force=force), scripted(page, done) as node:
                causet.Session(node.address, prefer_available=prefers).delete_prefix("a", force=force)
                self.assertEqual(sent(node)[1]["writes"][0].get("force"), expected)
