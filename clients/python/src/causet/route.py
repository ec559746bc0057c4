"""Decides where a request carries its metadata tokens, given what a call has learned about the path to one node.

A request has two channels. The `Causal-Metadata` header takes many tokens, but a proxy may remove it or limit its size.
The body takes one token of any size, but a proxy may drop the body of a GET or DELETE. A PUT needs its body anyway, so
it uses the body first. Other requests use the header first.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

# A node accepts a request head of 128 KiB. This leaves room for the longest keys in the target.
HEADER_MAX_BYTES = 96 * 1024
# The header size after a failure. Many proxies limit a header, or the whole head, to 8 KiB.
HEADER_MODEST_BYTES = 7 * 1024
WITH_BODY = ("PUT", "PATCH", "POST")  # Requests with these methods cannot succeed without their bodies.


class Envelope(NamedTuple):
    """The tokens of one request, by channel. The body has at most one."""

    body: list[str]
    header: list[str]

    @property
    def tokens(self) -> list[str]:
        return self.body + self.header


class Route:
    """The limits of the path to one node. Each call starts without any, so that it notices a repaired proxy."""

    def __init__(self) -> None:
        # The header is filled up to this size. Its first two tokens may exceed it, because fewer could not be merged.
        self._header_target = HEADER_MAX_BYTES
        self._header_too_large = HEADER_MAX_BYTES  # A header of this size is known not to arrive.
        self._header_fault = ""
        self.bodiless: list[str] = []  # The methods whose bodies are known not to arrive.
        self.prefers_body = False

    def pack(self, method: str, tokens: Iterable[str]) -> Envelope:
        """Packs as many of `tokens` as one request can carry."""
        header = sorted(tokens, key=len)
        if len(header) == 1 and method not in WITH_BODY and not self.prefers_body and len(header[0]) + 1 < self._header_too_large:
            return Envelope([], header)
        is_header_enough = self._fitting(header[:2]) == len(header[:2])
        wants_body = method in WITH_BODY or self.prefers_body or not is_header_enough
        body = [header.pop()] if header and wants_body and method not in self.bodiless else []
        return Envelope(body, header[: self._fitting(header)])

    def fits_header(self, token: str) -> bool:
        return self._fitting([token]) == 1

    def _fitting(self, tokens: list[str]) -> int:
        """Returns how many of the first tokens fit into the header."""
        size = 0
        for count, token in enumerate(tokens):
            size += len(token) + 1
            if size >= self._header_too_large or (count >= 2 and size > self._header_target):
                return count
        return len(tokens)

    def header_removed(self) -> None:
        self._header_too_large = 0
        self._header_fault = "removes the Causal-Metadata header"

    def header_rejected(self, envelope: Envelope, status: int) -> None:
        size = sum(len(token) + 1 for token in envelope.header)
        self._header_too_large = size
        self._header_target = min(HEADER_MODEST_BYTES, size // 2)
        self._header_fault = f"answers {status} to a Causal-Metadata header of {size} bytes"

    def connection_failed(self) -> None:
        """Records a request without a response. A proxy may hang up on a large header."""
        self._header_target = min(self._header_target, HEADER_MODEST_BYTES)

    def gateway_failed(self) -> None:
        """Records a 502.

        A proxy may answer that if the header of the node's response is too large for it, and the node sends that header
        only if the request has one.
        """
        self.prefers_body = True

    def obstacle(self) -> str:
        """Describes why the route cannot carry a request."""
        faults = [self._header_fault, *(f"drops the body of a {method}" for method in self.bodiless)]
        if not any(faults):
            return "the session's metadata is too large for a request"
        return "a proxy " + " and ".join(filter(None, faults))
