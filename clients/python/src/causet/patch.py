"""Checks and encodes patches: changes of counters, fields and sets, which merge with concurrent ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Incremented:
    """The state of a counter after an increment, at the replica that took it."""

    value: int | None  # None: the token may not read the key.
    ttl: float | None  # Seconds until the key expires. None: it does not, or `value` is None.
    version: str = field(repr=False)  # For `if_unchanged`.
    replicas: int = field(repr=False)  # The replicas that are known to have the increment.


def increment_members(amount: int, id: str | None) -> dict[str, Any]:
    if not isinstance(amount, int) or isinstance(amount, bool):
        raise TypeError(f"the amount is an integer, not {amount!r}")
    if not -(2**63) <= amount < 2**63:
        raise ValueError("the amount does not fit into 64 bits")
    if id is None:
        return {"increment": amount}
    if not isinstance(id, str):
        raise TypeError(f"id is a text, not {id!r}")
    return {"increment": amount, "id": id}


def checked_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    if not isinstance(fields, Mapping) or not all(isinstance(name, str) for name in fields):
        raise TypeError("fields is a mapping whose keys are texts")
    return dict(fields)


def checked_members(members: Iterable[str]) -> list[str]:
    # A text is iterable too, and would add each of its characters.
    if isinstance(members, (str, bytes)):
        raise TypeError(f"members is a list of texts, not {members!r}")
    listed = list(members)
    for member in listed:
        if not isinstance(member, str):
            raise TypeError(f"a member is a text, not {member!r}")
    return listed


def is_repeatable(write: Mapping[str, Any]) -> bool:
    """False if the JSON members of a write have a condition, or an increment that would count twice."""
    return "if-unchanged" not in write and ("increment" not in write or "id" in write)
