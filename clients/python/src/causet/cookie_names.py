"""The names that a cookie can have.

There are few, so no burst of responses can take a browser's cookies beyond 8 KiB. The name is drawn
at random, so that parallel responses seldom overwrite each other. Responses that have only read draw
from a set of their own, and never overwrite a write.
"""

from __future__ import annotations

import secrets
from collections.abc import Container

# The bytes that the cookies of each set may take together. A larger cookie has fewer names.
WRITE_BYTES = 5000
READ_BYTES = 1200
WRITE_NAMES = 32
READ_NAMES = 8


class CookieNames:
    def __init__(self, prefix: str) -> None:
        self.of_writes = [f"{prefix}.write-{number:02}" for number in range(WRITE_NAMES)]
        self._of_reads = [f"{prefix}.read-{number:03}" for number in range(READ_NAMES)]

    def draw(self, has_written: bool, size: int, *taken: Container[str]) -> str:
        """Returns a name for a cookie of this size. It avoids each set in `taken` while others are left."""
        names, budget = (self.of_writes, WRITE_BYTES) if has_written else (self._of_reads, READ_BYTES)
        names = names[: max(1, budget // size)]
        for avoided in taken:
            names = [name for name in names if name not in avoided] or names
        return secrets.choice(names)
