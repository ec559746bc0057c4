"""The same session at real nodes, whose three addresses are in NODES, separated by commas.

    NODES=127.0.0.1:8090,127.0.0.1:8091,127.0.0.1:8092 python3 -m unittest tests.real_nodes
"""

from __future__ import annotations

import contextlib
import io
import os
import pathlib
import re
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import causet

causet.cluster.SILENCE = 60.0  # A busy machine must not cause a failover.

NODES = os.environ.get("NODES", "").split(",")


class Keys(unittest.TestCase):
    def test_any_text_is_a_key_and_any_json_a_value(self) -> None:
        session = causet.Session(NODES, 60)
        values = {"due?1": None, "a/b": 2**70, "ä": [1.5, "ä"], "100%": {"": True}, "a b#c": "\n", "..": -0.0, "\0": ""}
        for key, value in values.items():
            session.put(key, value)
        elsewhere = causet.Session(NODES[::-1], 60)
        elsewhere.restore(session.save())
        for key, value in values.items():
            entry = elsewhere.get(key)
            assert entry is not None, key
            self.assertEqual(entry.value, value)
            self.assertTrue(elsewhere.delete(key))
            self.assertIsNone(elsewhere.get(key))
            self.assertFalse(elsewhere.delete(key))

    def test_many_threads_may_use_one_session(self) -> None:
        session = causet.Session(NODES, 60)
        with ThreadPoolExecutor(100) as threads:
            list(threads.map(lambda number: session.put(f"many-{number}", number), range(300)))
            entries = threads.map(session.get, [f"many-{number}" for number in range(300)])
            self.assertEqual([entry and entry.value for entry in entries], list(range(300)))

    def test_a_list_starts_after_a_key_and_ends_at_its_limit(self) -> None:
        session = causet.Session(NODES, 60)
        for number in range(5):
            session.put(f"page/{number}", number)
        self.assertEqual(list(session.list("page/", after="page/1", limit=2)), ["page/2", "page/3"])
        self.assertEqual(list(session.list("page/", values=True, after="page/3")), [("page/4", 4)])

    def test_what_is_wrong_is_said_in_the_words_of_the_node(self) -> None:
        with self.assertRaisesRegex(causet.Refused, "400 Key is too long"):
            causet.Session(NODES, 60).put("k" * 51, 1)
        with self.assertRaisesRegex(causet.Refused, "413 Value is too large .limit-bytes: 8388608"):
            causet.Session(NODES, 60).put("large", "v" * 50_000_000)


class Expiry(unittest.TestCase):
    def test_a_key_is_gone_after_its_time(self) -> None:
        session = causet.Session(NODES, 60)
        session.put("short", 1, ttl=0.2)
        session.put("long", 1, ttl=1000)
        entry = session.get("long")
        assert entry is not None and entry.ttl is not None
        self.assertTrue(0 < entry.ttl <= 1000, entry)
        while session.get("short"):
            time.sleep(0.01)
        session.put("long", 1)
        entry = session.get("long")
        assert entry is not None
        self.assertIsNone(entry.ttl)


class Comparing(unittest.TestCase):
    def test_only_what_is_unchanged_is_written(self) -> None:
        session = causet.Session(NODES, 60)
        version = session.put("compared", 1)
        session.put("compared", 2, if_unchanged=version)
        for known in (version, None):
            with self.assertRaises(causet.KeyChanged) as changed:
                session.put("compared", 3, if_unchanged=known)
            entry = changed.exception.entry
            assert entry is not None
            self.assertEqual(entry.value, 2)
        session.delete("compared", if_unchanged=entry)
        with self.assertRaises(causet.KeyChanged) as gone:
            session.put("compared", 3, if_unchanged=entry)
        session.put("compared", 4, if_unchanged=gone.exception.entry)

    def test_clients_of_one_node_count_without_a_gap(self) -> None:
        def count(_: int) -> None:
            session = causet.Session(NODES[0], 60)
            entry = session.get("count")
            while True:
                try:
                    session.put("count", entry.value + 1 if entry else 1, if_unchanged=entry)
                    return
                except causet.KeyChanged as changed:
                    entry = changed.entry

        causet.Session(NODES[0], 60).delete("count")
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(count, range(100)))
        entry = causet.Session(NODES[0], 60).get("count")
        assert entry is not None
        self.assertEqual(entry.value, 100)


class Lists(unittest.TestCase):
    def test_all_pages_come_in_order_with_what_was_just_written(self) -> None:
        session = causet.Session(NODES, 60)
        keys = [f"list/ä{number:04}" for number in range(1100)]
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(lambda key: session.put(key, key[-4:]), keys))
        elsewhere = causet.Session(NODES[::-1], 60)
        elsewhere.restore(session.save())
        self.assertEqual(list(elsewhere.list("list/ä")), keys)
        self.assertEqual(list(elsewhere.list("list/ä", values=True)), [(key, key[-4:]) for key in keys])
        self.assertEqual(list(elsewhere.list("list/none")), [])


class Page(unittest.TestCase):
    def test_what_the_documentation_shows_can_be_run(self) -> None:
        page = (pathlib.Path(__file__).parents[1] / "README.md").read_text("utf-8")
        blocking, _ = page.split("\n## asyncio\n")  # aio_session.py runs the rest, which needs h11.
        code = "\n".join(re.findall(r"```python\n(.*?)```", blocking, re.S))
        self.assertIn("if_unchanged=entry", code)
        code = re.sub(r"http://127.0.0.1:809(\d)", lambda node: NODES[int(node[1])], code)
        with contextlib.redirect_stdout(io.StringIO()) as said:
            exec(code, {})
        self.assertEqual(said.getvalue(), "soup\n")


if __name__ == "__main__":
    unittest.main()
