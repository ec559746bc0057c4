"""The access token that a client presents in the `Authorization` header.

An access token has nothing to do with the metadata tokens of a session.

A token file may change before the nodes know its new token, and may be read while it is half written. The source
therefore remembers the last token that a node accepted, and offers it after a node has rejected the file's token.
"""

from __future__ import annotations

import os
import time
from dataclasses import dataclass, field

from .credential_file import CredentialFile, Unusable

REREAD_AFTER_S = 1.0  # While nodes accept the token, a change of its file takes effect within this time.


@dataclass(frozen=True)
class Bearer:
    """A valid value of the `Authorization` header. Its `repr` hides the token."""

    header: str = field(repr=False)


def parse(text: str) -> Bearer:
    """Parses a token, which may have padding and a leading `Bearer`."""
    words = text.strip("\ufeff").split()
    if words and words[0].lower() == "bearer":
        del words[0]
    if not words:
        raise Unusable("is empty")
    if len(words) > 1:
        raise Unusable("has several words or lines; expected only the token")
    if not (words[0].isascii() and words[0].isprintable()):
        raise Unusable("has a character that is not visible ASCII")
    return Bearer(f"Bearer {words[0]}")


class TokenSource:
    """Supplies the current access token. Threads may share it, because each change is one assignment."""

    def __init__(self, first: Bearer, file: CredentialFile[Bearer] | None = None) -> None:
        self._file = file
        self._read_at = time.monotonic()
        self._accepted = first  # The last token that a node accepted; until then, the first token.

    def current(self) -> Bearer:
        if time.monotonic() - self._read_at >= REREAD_AFTER_S:
            self._reread()
        return self._latest

    def alternative(self, rejected: list[Bearer]) -> Bearer | None:
        """Returns a token to try at a node that has rejected these, if there is one."""
        self._reread()
        return next((bearer for bearer in (self._latest, self._accepted) if bearer not in rejected), None)

    def confirm(self, bearer: Bearer) -> None:
        """Records that a node has accepted this token."""
        # A late response to an older token must not bring that token back.
        if bearer == self._latest:
            self._accepted = bearer

    @property
    def _latest(self) -> Bearer:
        return self._file.value if self._file else self._accepted

    def _reread(self) -> None:
        self._read_at = time.monotonic()
        if self._file:
            self._file.reread()


def token_source(token: str | None, token_file: str | os.PathLike[str] | None) -> TokenSource | None:
    """Returns the source that the arguments of a session describe, or raises `ValueError` or `TypeError`."""
    if token_file is not None:
        if token is not None:
            raise ValueError("a session takes token or token_file, not both")
        file = CredentialFile("token file", token_file, parse)
        return TokenSource(file.value, file)
    if token is None:
        return None
    if not isinstance(token, str):
        raise TypeError(f"token is a str, not {type(token).__name__}")
    try:
        return TokenSource(parse(token))
    except Unusable as cause:
        raise ValueError(f"the token {cause}") from None
