"""Client of causet, a causally consistent, replicated key-value store.

    >>> session = causet.Session(["http://127.0.0.1:8090", "http://127.0.0.1:8091"])
    >>> version = session.put("dinner", {"dish": "soup", "for": 2})
    >>> session.get("dinner").value
    {'dish': 'soup', 'for': 2}

A `Session` is never shown anything older than what it has seen, whichever node answers.
"""

from .batch import Incomplete, WriteResult
from .errors import Denied, Error, Happened, KeyChanged, Refused, TlsError, Unavailable, Undecodable, Unsatisfied
from .events import Event
from .mirror import Mirror
from .report import Report, Written
from .session import ANYHOW, Delete, Entry, Put, Session
from .watch import Watch

__all__ = [
    "ANYHOW",
    "Delete",
    "Denied",
    "Entry",
    "Error",
    "Event",
    "Happened",
    "Incomplete",
    "KeyChanged",
    "Mirror",
    "Put",
    "Refused",
    "Report",
    "Session",
    "TlsError",
    "Unavailable",
    "Undecodable",
    "Unsatisfied",
    "Watch",
    "WriteResult",
    "Written",
]
