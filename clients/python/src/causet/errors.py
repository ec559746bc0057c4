"""What can go wrong. All that a session raises by itself is an `Error`; bad arguments are a ValueError or TypeError."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Dict, List, Optional

if TYPE_CHECKING:
    from .writes import Entry


class Happened(enum.IntEnum):
    """Whether a write was done although its call has failed. `if error.happened:` is true of both `MAYBE` and `YES`."""

    NO = 0
    MAYBE = 1  # Or it will be, a little later.
    YES = 2  # Only the end of the answer is missing.

    # Newer Pythons show the number of an IntEnum.
    __str__ = enum.Enum.__str__
    __format__ = enum.Enum.__format__


class Error(Exception):
    """A call has failed."""

    happened = Happened.NO


class KeyChanged(Error):
    """The key is not, or no longer, what `if_unchanged` says. Nothing was done."""

    def __init__(self, key: str, entry: Optional[Entry], version: Optional[str] = None) -> None:
        super().__init__(key, entry)
        self.key = key
        self.entry = entry  # What the key is now: `if_unchanged` of the next attempt. None: there is no such key.
        # Also for `if_unchanged`. A token that may not read the key gets only this, and `entry` is None.
        self.version = version

    def __str__(self) -> str:
        return f"{self.key!r} has changed"


class Refused(Error):
    """A node has said that this request cannot be done, and so would all others; after 429 or 507, none has done it."""

    is_foreign = False  # True: only a proxy or another server has answered, until the deadline.
    is_evictable = False  # True: the store lacks room for this evictable key, but may have some for others.

    def __init__(self, asked: str, status: int, reason: str, detail: str, happened: Happened) -> None:
        super().__init__(asked, status, reason, detail, happened)
        self.asked = asked
        self.status = status
        self.reason = reason  # The node's own words.
        self.detail = detail  # More of them; may be empty.
        self.happened = happened  # By an earlier attempt of the same call.

    def __str__(self) -> str:
        detail = f" ({self.detail})" if self.detail else ""
        earlier = "; an earlier attempt may have been done" if self.happened else ""
        return f"{self.asked} was refused: {self.status} {self.reason}{detail}{earlier}"


class Denied(Refused):
    """A node rejected the access token (401), or does not allow the request with it or without TLS (403).

    Each other node was tried, and none served the request.
    """


class PatchRejected(Refused):
    """The key cannot take the patch, so the call has ended. The session depends on the key's state, as after a read."""


class WrongType(PatchRejected):
    """The key's value is not the integer, object or list of texts that the patch needs."""


class Overflow(PatchRejected):
    """The increment would take the counter beyond 64 bits."""


class KeyFull(PatchRejected):
    """The key would exceed 8 MiB."""


class KeyAbsent(PatchRejected):
    """The key does not exist, and the patch has `if_exists`."""


# By the `error` of a response.
REJECTIONS = {"Key has another type": WrongType, "Counter would overflow": Overflow, "Key is full": KeyFull}


class TlsError(Error):
    """A node's certificate is not trusted, or the node does not speak TLS. Nothing was sent to that node.

    Each other node was tried, and none served the request.
    """

    def __init__(self, node: str, reason: str, happened: Happened) -> None:
        super().__init__(node, reason, happened)
        self.node = node
        self.reason = reason  # The cause, and its remedy.
        self.happened = happened  # By another attempt of the same call.

    def __str__(self) -> str:
        earlier = "; an earlier attempt may have been done" if self.happened else ""
        return f"no TLS connection to {self.node}: {self.reason}{earlier}"


class Unavailable(Error):
    """No node has done it in time; or one that is not to be done twice is in doubt."""

    status: Optional[int] = None  # From the last response of the first node that responded. None: no node did.

    def __init__(self, asked: str, said: Dict[str, str], happened: Happened) -> None:
        super().__init__(asked, said, happened)
        self.asked = asked
        self.said = said  # What came last from each node that was asked, by its address.
        self.happened = happened

    def __str__(self) -> str:
        done = ("was not done", "may have been done", "was done, but its answer is lost")[self.happened]
        return f"{self.asked} {done}: " + ", ".join(f"{node}: {text}" for node, text in self.said.items())


class Unsatisfied(Unavailable):
    """Nodes respond, but lack a write that the session depends on. `prefer_available` does without it."""


class NeedsUpgrade(Error):
    """Some nodes run a release without this kind of write, or were down at its first use."""

    def __init__(self, nodes: List[str], status: int, happened: Happened) -> None:
        super().__init__(nodes, status, happened)
        # After 503, the cluster has named these nodes. After 400 or 405, they have responded so.
        self.nodes = nodes
        self.status = status
        self.happened = happened  # By another attempt of the same call.

    def __str__(self) -> str:
        earlier = "; an earlier attempt may have been done" if self.happened else ""
        return f"patches need these nodes to be up and upgraded: {' '.join(self.nodes)}{earlier}"


class Undecodable(Error):
    """A key has a value that this Python cannot represent. The session has recorded the read."""

    def __init__(self, key: str, reason: str, version: Optional[str]) -> None:
        super().__init__(key, reason, version)
        self.key = key
        self.reason = reason
        self.version = version  # For `if_unchanged`, to replace the value. None in a list.

    def __str__(self) -> str:
        return f"the value of {self.key!r} cannot be decoded: {self.reason}"


def partly_deleted(selection: str, deleted: int) -> Unsatisfied:
    """Returns the error of a delete whose list of keys lacked a write that the session has seen."""
    said = f"the replicas lack a write of this session; {deleted} keys were deleted, and others may return"
    return Unsatisfied(f"the delete of {selection!r}", {"the list": said}, Happened.MAYBE)
