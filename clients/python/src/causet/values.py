"""Decodes responses so that a value which Python cannot represent does not take the rest with it."""

from __future__ import annotations

import json
from typing import Any

# These save the setup that `json.dumps` and `json.loads` repeat for each call.
compact = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode
parse = json.JSONDecoder().decode


class Oversized:
    """Stands for an integer with more digits than `sys.get_int_max_str_digits` allows."""

    def __init__(self, reason: str) -> None:
        self.reason = reason


def decode(text: bytes) -> tuple[Any, bool]:
    """Returns the JSON in `text`, or None if there is none, and whether it may contain an `Oversized`."""
    try:
        return parse(text.decode()), False
    except (ValueError, RecursionError):
        pass
    # The hook makes decoding several times slower, so only a second pass uses it.
    try:
        return json.loads(text, parse_int=integer), True
    except (ValueError, RecursionError):
        return None, False


def integer(digits: str) -> int | Oversized:
    try:
        return int(digits)
    except ValueError as error:
        return Oversized(str(error))


def defect(value: Any) -> str | None:
    """Returns the reason of an `Oversized` in `value`, or None if the value is whole."""
    pending = [value]
    while pending:
        part = pending.pop()
        if isinstance(part, Oversized):
            return part.reason
        if isinstance(part, (dict, list)):
            pending.extend(part.values() if isinstance(part, dict) else part)
    return None
