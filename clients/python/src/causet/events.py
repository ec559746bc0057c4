"""The events of a watch, and their decoding."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any, Literal

from .errors import Error, Undecodable
from .event_parser import Message
from .values import decode, defect


@dataclass(frozen=True)
class Event:
    """One event of a watch.

    - `reset`: discard the copy; all keys follow as `put`.
    - `put`, `delete`: the present state of `key`. Expiry is a `delete`.
    - `synced`: every shard has sent all that it had. It repeats about once a second.
    """

    kind: Literal["reset", "put", "delete", "synced"]
    key: str | None = None  # None unless the event is a `put` or `delete`.
    value: Any = None  # None unless the event is a `put` of a watch with values.
    unreachable: int = 0  # In a `synced`, the number of owners out of reach. Above 0, the copy may be stale.
    cursor: str = field(default="", repr=False)  # Opaque. A watch with this cursor resumes after this event.
    version: str | None = field(default=None, repr=False)  # The version of `key`, for `if_unchanged`.


def decode_event(message: Message) -> tuple[Event | None, Undecodable | None]:
    """Returns the event, or None for an unknown kind, and the error of a value that cannot be decoded.

    Raises `Error` if the message is malformed. Skipping it could lose a change.
    """
    if message.name not in ("reset", "put", "delete", "synced"):
        return None, None
    members, has_oversized = decode(message.data)
    event = build_event(message, members) if isinstance(members, dict) and message.id else None
    if event is None:
        raise Error(f"the watch received a malformed {message.name} event")
    if has_oversized and event.key is not None and (reason := defect(event.value)):
        return event, Undecodable(event.key, reason, event.version)
    return event, None


def build_event(message: Message, members: dict[str, Any]) -> Event | None:
    if message.name == "reset":
        return Event("reset", cursor=message.id)
    if message.name == "synced":
        count = members.get("unreachable")
        return Event("synced", unreachable=count, cursor=message.id) if isinstance(count, int) else None
    key, metadata = members.get("key"), members.get("causal-metadata")
    if not isinstance(key, str) or metadata is None:
        return None
    version = json.dumps(metadata, separators=(",", ":"))
    if message.name == "delete":
        return Event("delete", key, cursor=message.id, version=version)
    return Event("put", key, members.get("value"), cursor=message.id, version=version)
