"""What only the asyncio client does: cancellation, event loops, and many calls at once."""

import asyncio
import os
import pathlib
import re
import threading
import time
import unittest
import uuid
from unittest import mock

import causet
from causet.aio.turnstile import IN_FLIGHT_MAX
from pretender import Pretender, cut_off, reply
from streamer import END, TIMEOUT_S, StreamerTest, put, reset, stream

FOUND = reply(200, value="soup", v=1)


async def until(condition):
    ends = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < ends, "the condition has not come true"
        await asyncio.sleep(0.005)


class AioTest(StreamerTest, unittest.IsolatedAsyncioTestCase):
    def holding_node(self):
        """Returns a node that holds back its responses about the key `held`, until `self.release` is set."""
        self.release = threading.Event()
        node = self.stack.enter_context(
            Pretender(lambda asked: FOUND if "held" not in asked.line or self.release.wait() else None)
        )
        self.addCleanup(self.release.set)
        return node


class Cancellation(AioTest):
    async def test_a_cancelled_write_resets_its_connection_and_is_not_repeated(self):
        node, other = self.holding_node(), self.holding_node()
        session = causet.aio.Session([node.address, other.address], TIMEOUT_S)
        write = asyncio.create_task(session.put("held", 1))
        await until(lambda: node.asked)
        write.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await write
        self.assertTrue(cut_off(node.connections[0]))
        self.assertEqual((await session.get("a")).value, "soup")
        self.assertEqual((node.lines, other.lines), (["PUT /kvs/held", "GET /kvs/a"], []))

    async def test_calls_beyond_the_limit_wait_and_cancelled_ones_give_their_places_back(self):
        node = self.holding_node()
        session = causet.aio.Session(node.address, TIMEOUT_S)
        for round_number in (1, 2):
            calls = [asyncio.create_task(session.get("held")) for _ in range(3 * IN_FLIGHT_MAX)]
            await until(lambda: len(node.lines) >= round_number * (IN_FLIGHT_MAX + 1) - 1)  # noqa: B023
            await session.another().get("a")
            self.assertEqual(node.lines.count("GET /kvs/held"), round_number * IN_FLIGHT_MAX)
            for call in calls:
                call.cancel()
            await asyncio.wait(calls)

    async def test_a_timeout_while_waiting_for_an_event_loses_none_and_keeps_the_stream(self):
        node = self.node(stream(reset()))
        async with causet.aio.Session(node.address, TIMEOUT_S).watch() as watch:
            await watch.__anext__()
            for _ in range(3):
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(watch.__anext__(), 0.01)
            node.send(put("a", 1))
            await until(lambda: watch._has_event)
            self.assertEqual(watch.cursor, "r", "the program has not taken the event yet")
            self.assertEqual(((await watch.__anext__()).key, len(node.watches)), ("a", 1))
        await until(lambda: not node.has_client())

    async def test_closing_ends_the_iteration_of_another_task_and_leaves_no_task(self):
        # The second stream never opens.
        for node, requests in ((self.node(stream(reset())), 1), (self.node(stream(reset(), END), b""), 2)):
            before = asyncio.all_tasks()
            watch = await causet.aio.Session(node.address, TIMEOUT_S).watch()

            async def kinds(watch=watch):
                return [event.kind async for event in watch]

            reader = asyncio.create_task(kinds())
            await until(lambda: watch.cursor and len(node.watches) == requests)  # noqa: B023
            await watch.close()
            self.assertEqual(await reader, ["reset"])
            await until(lambda: asyncio.all_tasks() == before)  # noqa: B023


class Loops(AioTest):
    def test_a_session_and_its_connection_outlive_an_event_loop(self):
        node = self.holding_node()
        session = causet.aio.Session(node.address)
        for _ in range(3):
            self.assertEqual(asyncio.run(session.get("a")).value, "soup")
        self.assertEqual(len(node.connections), 1)

    async def test_a_blocked_event_loop_is_no_silence_of_the_node(self):
        node = self.stack.enter_context(Pretender(lambda _: b""))
        session = causet.aio.Session(node.address, 100 * TIMEOUT_S)
        write = asyncio.create_task(session.put("a", 1, if_unchanged=None))
        await until(lambda: node.asked)
        # When the loop runs again, it finds the response, and a clock that is far past the limit of silence.
        node.connections[0].sendall(FOUND)
        with mock.patch("time.monotonic", lambda real=time.monotonic: real() + 10 * TIMEOUT_S):
            asyncio.get_running_loop().set_debug(False)
            await write


class RealNodes(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.session = causet.aio.Session(os.environ["NODES"].split(","), TIMEOUT_S)
        self.addAsyncCleanup(self.session.close)
        self.prefix = f"{uuid.uuid4().hex[:8]}/"

    async def test_more_calls_at_once_than_a_process_has_descriptors(self):
        asyncio.get_running_loop().set_debug(False)
        await asyncio.gather(*(self.session.put(f"{self.prefix}{number}", number) for number in range(1500)))
        listed = [value async for _, value in self.session.list(self.prefix, values=True)]
        self.assertEqual(sorted(listed), [*range(1500)])

    async def test_a_mirror_follows_changes_until_it_is_closed(self):
        first, second = self.prefix + "a", self.prefix + "b"
        await self.session.put(first, 1)
        async with self.session.mirror(self.prefix) as mirror:
            self.assertEqual(dict(mirror), {first: 1})
            await self.session.write_many([causet.Put(second, 2), causet.Delete(first)])
            self.assertTrue(await mirror.wait_for(lambda it: dict(it) == {second: 2}, TIMEOUT_S))
            self.assertFalse(await mirror.wait_for(lambda it: first in it, 0.01))
        self.assertFalse(await mirror.wait_for(lambda it: first in it))
        self.assertEqual((mirror.is_current, dict(mirror)), (False, {second: 2}))

    async def test_the_blocking_client_continues_the_session(self):
        await self.session.put(self.prefix, "soup")
        blocking = causet.Session(os.environ["NODES"].split(",")[::-1], TIMEOUT_S)
        blocking.merge(self.session)
        self.assertEqual(blocking.get(self.prefix).value, "soup")

    def test_the_example_of_the_guide_runs(self):
        page = (pathlib.Path(__file__).parents[1] / "README.md").read_text("utf-8")
        _, section = page.split("\n## asyncio\n")
        (code,) = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
        nodes, printed = os.environ["NODES"].split(","), []
        code = re.sub(r"127.0.0.1:809(\d)", lambda node: nodes[int(node[1])], code)
        exec(code, {"print": lambda *it: printed.append(" ".join(map(str, it)))})  # noqa: S102
        self.assertEqual(printed, re.findall(r"print\(.*# (.*)", code))

    def test_every_public_member_of_the_blocking_client_exists(self):
        for name in ("Session", "Watch", "Mirror"):
            public = {it for it in dir(getattr(causet, name)) if not it.startswith("_")}
            self.assertEqual(public - {*dir(getattr(causet.aio, name))}, set())
