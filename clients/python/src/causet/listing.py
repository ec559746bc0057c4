"""Fetches the pages of a list as the program iterates."""

from __future__ import annotations

import itertools
import math
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from typing import Any
from urllib.parse import quote, urlencode

from .encoding import count, pair
from .node import Answer
from .runtime import complete

PAGE = 1000  # The most keys in one request.

Ask = Callable[[str, str], Awaitable[Answer]]


class Pages:
    def __init__(self, ask: Ask, query: dict[str, Any]) -> None:
        self._ask = ask
        self.is_partial = False  # Some page was served without a write that the session has seen.
        self._query: dict[str, Any] | None = query  # None after the last page.

    async def next(self) -> Answer | None:
        if self._query is None:
            return None
        answer = await self._ask("GET", "/kvs?" + urlencode(self._query, quote_via=quote))
        self.is_partial |= "missing" in answer.members
        after = answer.members["after"]
        self._query = None if after is None else {**self._query, "after": after}
        return answer


class Listing:
    """The items of a list. It is no generator, because a generator would end at its first exception."""

    def __init__(self, ask: Ask, options: dict[str, Any], limit: int | None) -> None:
        """`options` has the `prefix`, `after`, `values` and `reverse` of `Session.list`."""
        self._left = count("limit", limit) or math.inf
        self._has_values = options["values"]
        query = {
            "prefix": options["prefix"],
            "limit": min(self._left, PAGE),
            "values": "true" if self._has_values else "false",
        }
        optional = {"after": options["after"], "reverse": options["reverse"] and "true"}
        self._pages = Pages(ask, {**query, **{name: given for name, given in optional.items() if given}})
        self._items: deque[Any] = deque()

    async def _fill(self) -> bool:
        """Returns false at the end of the list."""
        while self._left and not self._items and (answer := await self._pages.next()):
            page = answer.members
            self._items += (
                zip(page["keys"], page["values"], itertools.repeat(answer)) if self._has_values else page["keys"]
            )
        return bool(self._left and self._items)

    def _take(self) -> Any:
        self._left -= 1
        item = self._items.popleft()
        return pair(*item) if self._has_values else item


class BlockingListing(Listing, Iterator[Any]):
    def __next__(self) -> Any:
        if not (self._left and self._items) and not complete(self._fill()):
            raise StopIteration
        return self._take()
