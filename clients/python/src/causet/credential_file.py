"""Reads a file of credentials, and names it in errors without revealing an access token."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable
from typing import Generic, TypeVar

FILE_MAX_BYTES = 4 * 1024 * 1024  # A system's whole bundle of certificates is a tenth of this.
ACCESS_TOKEN = re.compile(r"causet_[0-9a-fA-F]{16}")  # The start of a token that `causet token add` prints.

T = TypeVar("T")


class Unusable(ValueError):
    """A credential cannot be used. The message is a predicate that does not quote the credential."""


class CredentialFile(Generic[T]):
    """A token file or a CA file. `value` is the result of `parse` for its last valid contents."""

    def __init__(self, role: str, path: str | os.PathLike[str], parse: Callable[[str], T]) -> None:
        """Raises `ValueError`, which names the file by its `role`, if the file is unreadable or invalid."""
        self._path = os.path.abspath(path)  # A change of the working directory must not lose the file.
        self._parse = parse
        try:
            text = read_text(self._path)
            self._loaded = text, parse(text)
            return
        except OSError as error:
            cause = f"cannot be read: {error.strerror}"
        except Unusable as error:
            cause = str(error)
        # Outside the handlers, the error has no context that could quote the path.
        if ACCESS_TOKEN.search(self._path):
            raise ValueError(f"the {role} {cause}; its name looks like a token instead of a path")
        raise ValueError(f"the {role} {os.fspath(path)} {cause}")

    @property
    def value(self) -> T:
        return self._loaded[1]

    def reread(self) -> None:
        """Follows a change of the file, if it is valid. A pipe is not read again, because that could block."""
        with contextlib.suppress(OSError, Unusable):
            if os.path.isfile(self._path) and (text := read_text(self._path)) != self._loaded[0]:
                self._loaded = text, self._parse(text)


def read_text(path: str) -> str:
    """Reads UTF-8 or UTF-16, and drops byte order marks."""
    with open(path, "rb") as file:
        data = file.read(FILE_MAX_BYTES + 1)
    if len(data) > FILE_MAX_BYTES:
        raise Unusable("cannot be read: it is larger than 4 MiB")
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        data = data[2:]
    # Credentials are ASCII, so in UTF-16 of either byte order it is enough to drop the zero bytes.
    return data.decode(errors="replace").replace("\0", "").replace("\ufeff", "")
