"""The format of the cookie that carries a session, which `docs/reference/cookie.md` specifies."""

from __future__ import annotations

import base64
import hmac
import logging
import re
import secrets
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .context import parse

SIGNATURE_BYTES = 16
# The cookie then has about 3,100 bytes. A proxy may limit the head of a response to 4 KiB.
SAVED_MAX_BYTES = 2250
FORM = re.compile(r"(([^=]+)\.[\w-]{8})=(1\.(\d{1,16})\.([\w-]+))\.([\w-]{22})", re.ASCII)

log = logging.getLogger("causet")


class Cookie(NamedTuple):
    name: str
    saved: str  # For `Session.restore`.
    waived_until: int  # The session has stopped waiting for missing writes up to this timestamp.

    def value(self, secret: bytes) -> str:
        unsigned = f"1.{self.waived_until}.{to_base64(self.saved.encode())}"
        return f"{unsigned}.{signature(secret, self.name, unsigned)}"


def to_base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signature(secret: bytes, name: str, unsigned: str) -> str:
    return to_base64(hmac.digest(secret, f"causet-cookie:{name}={unsigned}".encode(), "sha256")[:SIGNATURE_BYTES])


def new_name(prefix: str) -> str:
    return f"{prefix}.{secrets.token_urlsafe(6)}"


def genuine_cookies(header: str, prefix: str, accepted: Sequence[bytes]) -> list[Cookie]:
    """Returns the cookies in a `Cookie` header that one of the accepted secrets has signed."""
    cookies = []
    # Some servers join several `Cookie` headers with commas.
    for pair in header.replace(",", ";").split(";"):
        if not (parts := FORM.fullmatch(pair.strip())) or parts[2] != prefix:
            continue
        name, _, unsigned, waived_until, payload, given = parts.groups()
        if any(hmac.compare_digest(signature(secret, name, unsigned), given) for secret in accepted):
            cookies.append(Cookie(name, base64.urlsafe_b64decode(payload + "==").decode(), int(waived_until)))
    return cookies


def canonical(tokens: Iterable[str]) -> str:
    """Returns a saved session that is equal for equal dependencies."""
    texts = (clocks.token() if (clocks := parse(token)) else token for token in tokens)
    return f"[{','.join(sorted(texts))}]"


def fitted(tokens: frozenset[str]) -> str:
    """Returns the saved session, or as many of its newest entries as fit into a cookie."""
    if len(saved := canonical(tokens)) <= SAVED_MAX_BYTES:
        return saved
    log.warning("a session does not fit into its cookie, which omits the oldest writes")
    known = next(filter(None, map(parse, tokens)), None)
    if known is None:
        return "[]"
    entries = sorted(known.entries.items(), key=lambda entry: entry[1], reverse=True)
    while len(saved := f"[{known._replace(entries=dict(entries)).token()}]") > SAVED_MAX_BYTES:
        entries.pop()
    return saved
