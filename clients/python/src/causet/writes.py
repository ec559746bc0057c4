"""The writes of a batch, and what a write's condition can name."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Union

from .patch import checked_fields, checked_members, increment_members


class Anyhow(enum.Enum):
    """The type of `ANYHOW`."""

    ANYHOW = "whatever the key is"


ANYHOW = Anyhow.ANYHOW  # The default of `if_unchanged`: there is no condition.


class Keep(enum.Enum):
    """The type of `KEEP`."""

    KEEP = "the deadline that the key has"


KEEP = Keep.KEEP  # With this default of `expire`, a patch leaves the key's deadline as it is.


@dataclass(frozen=True)
class Entry:
    """What a key was when it was read."""

    value: Any
    ttl: float | None  # Seconds until it expires. None: it does not.
    version: str = field(repr=False)  # Opaque; may be kept anywhere, and be `if_unchanged` of a later write.


# An alias is evaluated, and Python 3.9 has no `|` for types.
Known = Union[Entry, str, None, Anyhow]  # noqa: UP007
Expire = Union[float, None, Keep]  # noqa: UP007


@dataclass(frozen=True)
class Put:
    """A write of a value in `Session.write_many`. The fields are the arguments of `Session.put`."""

    key: str
    value: Any
    ttl: float | None = None
    if_unchanged: Known = ANYHOW


@dataclass(frozen=True)
class Delete:
    """A delete in `Session.write_many`. A key that does not exist is no failure."""

    key: str
    if_unchanged: Known = ANYHOW
    force: bool | None = None


@dataclass(frozen=True)
class Touch:
    """A change of a deadline in `Session.write_many`. A key that does not exist is no failure."""

    key: str
    ttl: float | None
    if_unchanged: Known = ANYHOW


@dataclass(frozen=True)
class Increment:
    """An increment in `Session.write_many`. The fields are the arguments of `Session.increment`."""

    key: str
    amount: int
    id: str | None = None
    ttl: float | None = None
    if_unchanged: Known = ANYHOW
    expire: Expire = KEEP
    if_exists: bool = False


@dataclass(frozen=True)
class UpdateFields:
    """A change of fields in `Session.write_many`. The fields are the arguments of `Session.update_fields`."""

    key: str
    fields: Mapping[str, Any]
    ttl: float | None = None
    if_unchanged: Known = ANYHOW
    expire: Expire = KEEP
    if_exists: bool = False


@dataclass(frozen=True)
class Add:
    """An addition to a set in `Session.write_many`. The fields are the arguments of `Session.add`."""

    key: str
    members: Iterable[str]
    ttl: float | None = None
    if_unchanged: Known = ANYHOW
    expire: Expire = KEEP
    if_exists: bool = False


@dataclass(frozen=True)
class Remove:
    """A removal from a set in `Session.write_many`. The fields are the arguments of `Session.remove`."""

    key: str
    members: Iterable[str]
    ttl: float | None = None
    if_unchanged: Known = ANYHOW
    expire: Expire = KEEP
    if_exists: bool = False


Patch = Union[Increment, UpdateFields, Add, Remove]  # noqa: UP007
Write = Union[Put, Delete, Touch, Patch]  # noqa: UP007


def content_of(write: Write) -> dict[str, Any]:
    if isinstance(write, Put):
        return {"value": write.value, "ttl": write.ttl}
    if isinstance(write, Delete):
        return {"delete": True, "force": True} if write.force else {"delete": True}
    if isinstance(write, Touch):
        return {"expire": write.ttl}
    if isinstance(write, Increment):
        return {**increment_members(write.amount, write.id), **options_of(write)}
    if isinstance(write, UpdateFields):
        return {"fields": checked_fields(write.fields), **options_of(write)}
    if isinstance(write, (Add, Remove)):
        return {"add" if isinstance(write, Add) else "remove": checked_members(write.members), **options_of(write)}
    kinds = "causet.Put, Delete, Touch, Increment, UpdateFields, Add or Remove"
    raise TypeError(f"a write is a {kinds}, not {type(write).__name__}")


def options_of(patch: Patch) -> dict[str, Any]:
    options: dict[str, Any] = {} if patch.ttl is None else {"ttl": patch.ttl}
    if patch.expire is not KEEP:
        options["expire"] = patch.expire
    if patch.if_exists:
        options["if-exists"] = True
    return options
