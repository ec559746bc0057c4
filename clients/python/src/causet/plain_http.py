"""The part of HTTP/1.1 that nearly every call needs.

An HTTP library takes more CPU for a response's headers than the rest of a call. A plain response
that arrives in one piece is therefore split here, and both clients leave all others to a library.
"""

from __future__ import annotations

import re

from .patience import Patience
from .runtime import Channel, Head

JOINED_MAX_BYTES = 16 * 1024  # A larger body is sent after its head, which saves a copy.
STATUS_LINE = re.compile(r"HTTP/1\.1 ([24]\d\d) ?([^\r]*)", re.ASCII)
USED_HEADERS = re.compile(
    r"\n(age|causal-metadata|connection|content-length|content-type|retry-after|transfer-encoding): *([^\r]*)"
)


def split_plain(data: bytes) -> tuple[Head, bytes] | None:
    """Returns the head and the body, if `data` is one whole response that keeps its connection open."""
    head, is_complete, body = data.partition(b"\r\n\r\n")
    text = head.decode("latin-1")
    if not is_complete or not (status_line := STATUS_LINE.match(text)):
        return None
    headers = dict(USED_HEADERS.findall(text.lower()))
    if headers.get("content-length") != str(len(body)) or "transfer-encoding" in headers:
        return None
    if "close" in headers.get("connection", ""):
        return None
    return Head(int(status_line[1]), status_line[2], headers), body


async def send_request(
    channel: Channel, method: str, target: str, headers: dict[str, str], body: bytes, patience: Patience
) -> bool:
    """Returns false if the node took only a part. It may have said why, so its response is read anyway."""
    fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
    head = f"{method} {target} HTTP/1.1\r\n{fields}\r\n".encode("ascii")
    try:
        for part in [head + body] if len(body) <= JOINED_MAX_BYTES else [head, body]:
            await channel.send(part, patience)
    except ConnectionError:
        return False
    return True
