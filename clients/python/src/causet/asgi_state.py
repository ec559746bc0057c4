"""Adds a request's session to the `state` of an ASGI scope.

A server may give all requests of a connection the same dictionary, so each request needs its own.
Outer middleware may already hold the server's, so changes must reach that one too.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, MutableMapping
from typing import Any

NAME = "causet"


class RequestState(dict[str, Any]):
    """A copy of the server's state that writes through to it."""

    def __init__(self, outer: MutableMapping[str, Any]) -> None:
        super().__init__(outer)
        self._outer = outer

    def __setitem__(self, name: str, value: Any) -> None:
        super().__setitem__(name, value)
        if name != NAME:
            self._outer[name] = value

    def __delitem__(self, name: str) -> None:
        super().__delitem__(name)
        self._outer.pop(name, None)

    def setdefault(self, name: str, default: Any = None) -> Any:
        self[name] = self.get(name, default)
        return self[name]

    def update(self, *others: Any, **values: Any) -> None:
        for name, value in dict(*others, **values).items():
            self[name] = value

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy is a plain dictionary."""
        return dict, (dict(self),)


@contextlib.contextmanager
def request_state(outer: MutableMapping[str, Any], session: object) -> Iterator[RequestState]:
    """`outer` has the session while the request runs, or None once parallel requests have shared it."""
    state = RequestState(outer)
    state[NAME] = session
    outer[NAME] = None if NAME in outer else session
    try:
        yield state
    finally:
        if outer.get(NAME) is session:
            del outer[NAME]
