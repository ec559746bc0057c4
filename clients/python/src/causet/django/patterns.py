"""The patterns of Redis' `KEYS`: `*`, `?`, `[a-c]`, `[^a]`, and `\\` before a character that stands for itself."""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Callable

PART = re.compile(r"\\(?P<escaped>.)|\[(?P<set>(?:\\.|[^]\\])+)]|(?P<wildcard>[*?])|(?P<plain>.)", re.DOTALL)


def escaped(text: str) -> str:
    return re.sub(r"[][*?\\]", r"\\\g<0>", text)


def literal_start(pattern: str) -> str:
    """Returns the text with which every match begins."""
    start = ""
    for part in PART.finditer(pattern):
        if part["set"] or part["wildcard"]:
            break
        start += part["escaped"] or part["plain"]
    return start


def matcher(pattern: str) -> Callable[[str], object]:
    """`fnmatch` has the same patterns in another spelling, and takes no exponential time."""
    return re.compile(fnmatch.translate("".join(map(for_fnmatch, PART.finditer(pattern))))).match


def for_fnmatch(part: re.Match[str]) -> str:
    if members := part["set"]:
        negation, members = ("!", members[1:]) if members.startswith("^") and members[1:] else ("", members)
        members = re.sub(r"\\(.)", r"\1", members, flags=re.DOTALL)
        if members == "!" and not negation:
            return "!"
        # `]` is a member only in the first place, and `!` in any other.
        first, last = "]" * ("]" in members), "!" * ("!" in members)
        return f"[{negation}{first}{members.replace(']', '').replace('!', '')}{last}]"
    character = part["escaped"] or part["plain"]
    return part["wildcard"] or (f"[{character}]" if character in "*?[" else character)
