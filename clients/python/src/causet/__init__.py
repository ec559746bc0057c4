"""Client of causet, a causally consistent, replicated key-value store.

    >>> session = causet.Session(["http://127.0.0.1:8090", "http://127.0.0.1:8091"])
    >>> version = session.put("dinner", {"dish": "soup", "for": 2})
    >>> session.get("dinner").value
    {'dish': 'soup', 'for': 2}

A `Session` is never shown anything older than what it has seen, whichever node answers.
"""

import importlib
from types import ModuleType
from typing import TYPE_CHECKING

from .batch import Incomplete, WriteResult
from .errors import (
    Denied,
    Error,
    Happened,
    KeyAbsent,
    KeyChanged,
    KeyFull,
    NeedsUpgrade,
    Overflow,
    PatchRejected,
    Refused,
    TlsError,
    Unavailable,
    Undecodable,
    Unsatisfied,
    WrongType,
)
from .events import Event
from .mirror import Mirror
from .patch import Incremented
from .report import Report, Written
from .session import Session
from .watch import Watch
from .writes import ANYHOW, KEEP, Add, Delete, Entry, Increment, Put, Remove, Touch, UpdateFields

__all__ = [
    "ANYHOW",
    "KEEP",
    "Add",
    "Delete",
    "Denied",
    "Entry",
    "Error",
    "Event",
    "Happened",
    "Incomplete",
    "Increment",
    "Incremented",
    "KeyAbsent",
    "KeyChanged",
    "KeyFull",
    "Mirror",
    "NeedsUpgrade",
    "Overflow",
    "PatchRejected",
    "Put",
    "Refused",
    "Remove",
    "Report",
    "Session",
    "TlsError",
    "Touch",
    "Unavailable",
    "Undecodable",
    "Unsatisfied",
    "UpdateFields",
    "Watch",
    "WriteResult",
    "Written",
    "WrongType",
]


if not TYPE_CHECKING:

    def __getattr__(name: str) -> ModuleType:
        """`causet.aio` and `causet.asgi` need no import of their own, and are loaded only on use."""
        if name not in ("aio", "asgi"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return importlib.import_module(f"{__name__}.{name}")
