"""The keys and values in which the cache keeps its entries.

An integer is stored as it is, so that `incr` is an increment, which merges with concurrent ones. Any
other value is pickled, and stored as Base64 text. A delete by an earlier release may have left `null`.

A long key is stored under its hash. So that a pattern can find it, the key follows the pickle, where
`pickle.loads` ignores it. An integer has no such room, and a large value is too costly to
download, so their keys lie in a *label* beside them.

A compressed value is a pickle that decompresses itself, so every release can read it.
"""

from __future__ import annotations

import base64
import pickle
import zlib
from collections.abc import Callable
from typing import Any, NamedTuple

from ..writes import Entry, Put
from .keys import KEY_MAX_CHARS, digest

HASHED = "#"  # No readable key starts with this.
LABEL = "="  # No hash ends with this.
TRAILER = b"\x00key"  # No pickle ends with this.
LENGTH_BYTES = 4
UNLABELLED_MAX_CHARS = 1024
COMPRESSED_MIN_BYTES = 200  # A smaller pickle does not make up for the calls that decompress it.


def is_counter(value: Any) -> bool:
    return type(value) is int and -(2**63) <= value < 2**63


def has_value(entry: Entry | None) -> bool:
    return entry is not None and entry.value is not None


def decode(entry: Entry) -> Any:
    return entry.value if isinstance(entry.value, int) else pickle.loads(base64.b64decode(entry.value))


class Deferred:
    """Its pickle loads as the result of a call."""

    def __init__(self, function: Callable[[Any], Any], argument: Any) -> None:
        self._call = function, (argument,)

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


def compressed(pickled: bytes) -> bytes:
    if len(pickled) < COMPRESSED_MIN_BYTES:
        return pickled
    loader = Deferred(pickle.loads, Deferred(zlib.decompress, zlib.compress(pickled)))
    return min(pickled, pickle.dumps(loader, pickle.HIGHEST_PROTOCOL), key=len)


def to_bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogatepass")


def with_trailer(data: bytes, made: str) -> str:
    name = to_bytes(made)
    return base64.b64encode(data + name + len(name).to_bytes(LENGTH_BYTES, "big") + TRAILER).decode()


def made_key_in(value: Any) -> str | None:
    """Returns the key in a label or behind a pickle, if there is one."""
    data = base64.b64decode(value) if isinstance(value, str) else b""
    if not data.endswith(TRAILER):
        return None
    end = len(data) - len(TRAILER) - LENGTH_BYTES
    return data[end - int.from_bytes(data[end : end + LENGTH_BYTES], "big") : end].decode("utf-8", "surrogatepass")


class Place(NamedTuple):
    """The keys of one entry."""

    made: str  # The result of Django's `make_key`.
    key: str  # The key in the store.
    label: str | None  # None unless `key` is a hash.
    compresses: bool

    @property
    def keys(self) -> list[str]:
        return [self.key, self.label] if self.label else [self.key]

    def encode(self, value: Any) -> int | str:
        if is_counter(value):
            return int(value)
        pickled = pickle.dumps(value, pickle.HIGHEST_PROTOCOL)
        pickled = compressed(pickled) if self.compresses else pickled
        return with_trailer(pickled, self.made) if self.label else base64.b64encode(pickled).decode()

    def labels(self, encoded: int | str, ttl: float | None) -> list[Put]:
        """Returns the writes that must come before that of this value."""
        is_needed = isinstance(encoded, int) or len(encoded) > UNLABELLED_MAX_CHARS
        return [Put(self.label, with_trailer(b"", self.made), ttl)] if self.label and is_needed else []


def place_of(prefix: str, made: str, compresses: bool = False) -> Place:
    if len(prefix + made) <= KEY_MAX_CHARS and made.isprintable() and not made.startswith(HASHED):
        return Place(made, prefix + made, None, compresses)
    key = prefix + HASHED + digest(made)
    return Place(made, key, key + LABEL, compresses)
