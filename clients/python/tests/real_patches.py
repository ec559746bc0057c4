"""Patches at real nodes, whose three addresses are in NODES, separated by commas."""

from __future__ import annotations

import contextlib
import io
import os
import pathlib
import re
import unittest
from concurrent.futures import ThreadPoolExecutor

import causet

causet.cluster.SILENCE = 60.0  # A busy machine must not cause a failover.

NODES = os.environ.get("NODES", "").split(",")


class Patches(unittest.TestCase):
    def test_patches_at_all_nodes_at_once_are_all_kept(self) -> None:
        def patch(name: str) -> causet.Session:
            session = causet.Session(NODES[int(name) % len(NODES)], deadline=60)
            session.increment("merged/count", 2)
            session.increment("merged/count", 1, id="shared")
            session.update_fields("merged/fields", {name: 2**70})
            session.add("merged/set", {name, f"gone {name}"})
            session.remove("merged/set", [f"gone {name}"])
            return session

        names, reader = [str(number) for number in range(9)], causet.Session(NODES, deadline=60)
        with ThreadPoolExecutor(len(names)) as threads:
            for session in threads.map(patch, names):
                reader.merge(session)
        values = [value for _, value in reader.list("merged/", values=True)]
        self.assertEqual(values, [19, dict.fromkeys(names, 2**70), names])

    def test_a_patch_takes_the_options_of_a_put(self) -> None:
        session = causet.Session(NODES[0], deadline=60)
        first = session.increment("options", 1, ttl=600, if_unchanged=None)
        self.assertTrue(first.ttl and first.ttl <= 600, first)
        self.assertEqual(session.increment("options", 1, if_unchanged=first.version).value, 2)
        with self.assertRaises(causet.KeyChanged):
            session.increment("options", 1, if_unchanged=first.version)
        self.assertTrue(any(session.add("options/set", ["x"], ttl=600, replicas=2).replicas > 1 for _ in range(60)))
        entry = session.get("options/set")
        self.assertTrue(entry and entry.ttl, entry)

    def test_the_examples_of_the_modelling_guide_print_what_their_comments_say(self) -> None:
        page = (pathlib.Path(__file__).parents[3] / "docs" / "guides" / "modelling.md").read_text("utf-8")
        code = "\n".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL))
        code = re.sub(r"127.0.0.1:809(\d)", lambda node: NODES[int(node[1])], code)
        with contextlib.redirect_stdout(io.StringIO()) as said:
            exec(code, {})  # noqa: S102
        expected = re.findall(r"print\(.*# (.*)", code)
        self.assertTrue(expected)
        self.assertEqual(said.getvalue().splitlines(), expected)
