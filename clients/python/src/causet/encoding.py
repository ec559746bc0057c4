"""Converts the arguments of a call into a request, and a response into its result."""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote

from .errors import Undecodable
from .node import Answer
from .report import Written
from .values import compact, defect
from .writes import ANYHOW, Entry, Write, content_of

SAVED = "a saved session is a text that `save` has returned"

is_plain = re.compile(r"[\w.~/-]+", re.ASCII).fullmatch  # Such a key needs no `quote`, which is slow.


def path(key: str) -> str:
    if not isinstance(key, str) or not key:
        raise ValueError(f"a key is a text of 1 to 1,024 characters, not {key!r}")
    return "/kvs/" + (key.replace("/", "%2F") if is_plain(key) else quote(key, safe=""))


def count(name: str, number: int | None) -> int | None:
    if number is not None and (type(number) is not int or number < 1):
        raise ValueError(f"{name} is an integer above 0, not {number!r}")
    return number


def compared(known: Entry | str | None) -> Any:
    if known is None:
        return None
    version = known.version if isinstance(known, Entry) else known
    return parsed(version, "if_unchanged is an Entry, a version or None")


def written(answer: Answer) -> Written:
    version = Written(answer.token)
    version.replicas = answer.members.get("replicas", 1)
    version.ttl = answer.members.get("ttl")
    return version


def members_of(write: Write) -> dict[str, Any]:
    content = content_of(write)
    condition = {} if write.if_unchanged is ANYHOW else {"if-unchanged": compared(write.if_unchanged)}
    return {"key": write.key, **content, **condition}


def body_members(members: dict[str, Any]) -> bytes:
    """Returns the JSON fields of a request body, each followed by a comma."""
    return b"".join(b'"%s":%s,' % (name.encode(), utf8(value)) for name, value in members.items())


def utf8(value: Any) -> bytes:
    """JSON without the escapes that triple the size of Cyrillic. A lone surrogate, which UTF-8 lacks, keeps one."""
    exact = json.dumps(value, separators=(",", ":"), allow_nan=False, ensure_ascii=False)
    return exact.encode("utf-8", "backslashreplace")


def parsed(given: str, expected: str) -> Any:
    try:
        return json.loads(given)
    except (TypeError, ValueError):
        raise ValueError(f"{expected}, not {given!r}") from None


def pieces(saved: str) -> frozenset[str]:
    seen = parsed(saved, SAVED)
    if isinstance(seen, dict):  # A single `causal-metadata`, from elsewhere.
        seen = [seen]
    if not isinstance(seen, list) or not all(isinstance(piece, dict) for piece in seen):
        raise ValueError(f"{SAVED}, not {saved!r}")
    return frozenset(map(compact, seen))


def entry(key: str, answer: Answer) -> Entry | None:
    return entry_of(key, answer.members, answer.token, answer)


def entry_of(key: str, members: dict[str, Any], version: str, answer: Answer) -> Entry | None:
    if "value" not in members:
        return None
    if answer.has_oversized and (reason := defect(members["value"])):
        raise Undecodable(key, reason, version)
    return Entry(members["value"], members.get("ttl"), version)


def pair(key: str, value: Any, page: Answer) -> tuple[str, Any]:
    if page.has_oversized and (reason := defect(value)):
        raise Undecodable(key, reason, None)
    return key, value
