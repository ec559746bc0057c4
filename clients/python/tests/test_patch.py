"""Patches against scripted nodes. The shared cases cover their retries."""

from __future__ import annotations

import unittest
from typing import Any

import causet
from paused_clock import paused_clock
from pretender import Pretender, Reply, reply

OLD_RELEASE = reply(405, error="Method not allowed")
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

    def test_an_increment_passes_over_a_node_of_an_older_release(self) -> None:
        with scripted(OLD_RELEASE) as old, scripted(BLOCKED, reply(201, value=1, v={})) as new:
            self.assertEqual(causet.Session([old.address, new.address]).increment("a", 1).value, 1)
        self.assertEqual((len(old.asked), len(new.asked)), (1, 2))

    def test_the_nodes_to_upgrade_are_named(self) -> None:
        with scripted(OLD_RELEASE) as old, scripted(BLOCKED) as new:
            for nodes, named in [([old], f"http://{old.address}"), ([old, new], "10.0.0.7:8090")]:
                with paused_clock(), self.assertRaises(causet.NeedsUpgrade) as raised:
                    causet.Session([node.address for node in nodes], deadline=3).add("a", ["x"])
                self.assertEqual((raised.exception.nodes, raised.exception.happened), ([named], causet.Happened.NO))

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
