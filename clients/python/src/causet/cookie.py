"""The format of the cookie that carries a session, which `clients/cookie.md` specifies."""

from __future__ import annotations

import base64
import functools
import hmac
import logging
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .context import State
from .encoding import pieces

SIGNATURE_BYTES = 16
# The cookie then has about 3,100 bytes. A proxy may limit the head of a response to 4 KiB.
SAVED_MAX_BYTES = 2250
FORM = re.compile(r"(([^=]+)\.[\w-]{8})=(1\.(\d{1,16})\.([\w-]+))\.([\w-]{22})", re.ASCII)

log = logging.getLogger("causet")


class Cookie(NamedTuple):
    name: str
    saved: str  # For `Session.restore`.
    waived_until: int  # The session has stopped waiting for missing writes up to this timestamp.

    def tokens(self) -> Iterable[str]:
        # Nearly every cookie has one token, which a request can carry without parsing it.
        is_one = self.saved.count("{") == self.saved.count(":{") + 1 and self.saved.isascii()
        return [self.saved[1:-1]] if is_one and self.saved.startswith("[{") else pieces(self.saved)

    def value(self, secret: bytes) -> str:
        unsigned = f"1.{self.waived_until}.{to_base64(self.saved.encode())}"
        return f"{unsigned}.{signature(secret, self.name, unsigned)}"


def to_base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signature(secret: bytes, name: str, unsigned: str) -> str:
    signer = keyed(secret).copy()
    signer.update(f"causet-cookie:{name}={unsigned}".encode())
    return to_base64(signer.digest()[:SIGNATURE_BYTES])


@functools.lru_cache(maxsize=16)
def keyed(secret: bytes) -> hmac.HMAC:
    """Setting up an HMAC takes longer than signing a cookie with a copy."""
    return hmac.new(secret, digestmod="sha256")


def size_of(prefix: str, saved: str, waived_until: int) -> int:
    """Returns the bytes that such a cookie takes in a `Cookie` header."""
    return len(f"{prefix}.12345678=1.{waived_until}..; ") + (4 * len(saved) + 2) // 3 + 22


def genuine_cookies(header: str, prefix: str, accepted: Sequence[bytes]) -> list[Cookie]:
    """Returns the cookies in a `Cookie` header that one of the accepted secrets has signed."""
    cookies = []
    # Some servers join several `Cookie` headers with commas.
    for pair in header.replace(",", ";").split(";"):
        if prefix not in pair or not (parts := FORM.fullmatch(pair.strip())) or parts[2] != prefix:
            continue
        name, _, unsigned, waived_until, payload, given = parts.groups()
        if any(hmac.compare_digest(signature(secret, name, unsigned), given) for secret in accepted):
            cookies.append(Cookie(name, base64.urlsafe_b64decode(payload + "==").decode(), int(waived_until)))
    return cookies


def fitted(state: State) -> str:
    """Returns the saved session, or as many of its newest entries as fit into a cookie."""
    known = state.known
    if len(saved := f"[{','.join([*sorted(state.opaque), *([known.token()] if known else [])])}]") <= SAVED_MAX_BYTES:
        return saved
    log.warning("a session does not fit into its cookie, which omits the oldest writes")
    if known is None:
        return "[]"
    entries = sorted(known.entries.items(), key=lambda entry: entry[1], reverse=True)
    while len(saved := f"[{known._replace(entries=dict(entries)).token()}]") > SAVED_MAX_BYTES:
        entries.pop()
    return saved
