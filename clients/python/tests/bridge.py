"""Gives the asyncio client the interface of the blocking one, so that both pass the same tests.

All calls run in one event loop, on a thread of its own.
"""

import asyncio
import inspect
import threading
from collections.abc import AsyncIterator

from causet import aio

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def run(call):
    return asyncio.run_coroutine_threadsafe(call, loop).result()


def in_loop(function, *arguments, **options):
    async def call():
        result = function(*(it.inner if isinstance(it, Bridge) else it for it in arguments), **options)
        return await result if inspect.isawaitable(result) else result

    result = run(call())
    return Bridge(result) if isinstance(result, (aio.Session, aio.Mirror, AsyncIterator)) else result


class Bridge:
    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        member = getattr(self.inner, name)
        return (lambda *arguments, **options: in_loop(member, *arguments, **options)) if callable(member) else member

    def __iter__(self):
        return self if isinstance(self.inner, AsyncIterator) else iter(self.inner)

    def __getitem__(self, key):
        return self.inner[key]

    def __next__(self):
        try:
            return in_loop(self.inner.__anext__)
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def session(*arguments, **options):
    """Stands in for `causet.Session`."""
    return Bridge(aio.Session(*arguments, **options))
