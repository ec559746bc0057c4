"""Opens TLS connections to nodes, and verifies their certificates.

The checks are those of the Rust library: a certificate that is itself in the CA file needs no issuer, and only its
subjectAltName names a host.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from .credential_file import CredentialFile, Unusable
from .patience import Patience
from .runtime import Channel

CHUNK_BYTES = 64 * 1024
CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\s\w+/=]+-----END CERTIFICATE-----", re.ASCII)
PLAIN_NODE = "if it has no certificate, use http:// instead of https://"

# Constants of OpenSSL for which Python 3.9 has no names.
VERIFY_PARTIAL_CHAIN = 0x80000
NOT_VALID_YET = 9
EXPIRED = 10
UNKNOWN_ISSUER = (2, 7, 18, 19, 20, 21)
WRONG_NAME = (62, 64)

T = TypeVar("T")


class HandshakeFailed(Exception):
    """The handshake failed in a way that another attempt would repeat. Nothing was sent."""


class TlsConnector:
    """Performs handshakes with `context`, or else trusts only `ca_file`, or else the system's certificates."""

    def __init__(self, ca_file: str | os.PathLike[str] | None, context: ssl.SSLContext | None) -> None:
        if ca_file is not None and context is not None:
            raise ValueError("a session takes ca_file or ssl_context, not both")
        self._file = None if ca_file is None else CredentialFile("CA file", ca_file, context_for_pem)
        self._context = context

    async def secure(self, plain: Channel, host: str, patience: Patience) -> Channel:
        """Performs the handshake. Raises `HandshakeFailed`, or an `OSError` if another attempt may succeed."""
        if self._file:
            self._file.reread()
        channel = TlsChannel(plain, self._file.value if self._file else self._context or self._system, host)
        try:
            await channel.handshake(patience)
        except (ConnectionError, ssl.SSLEOFError) as error:
            raise ConnectionError(f"the node closed the connection in the TLS handshake; {PLAIN_NODE}") from error
        except ssl.SSLCertVerificationError as error:
            raise HandshakeFailed(f"the node's certificate {self._describe(error, host)}") from error
        except ssl.SSLError as error:
            raise HandshakeFailed(protocol_failure(error.reason or str(error))) from error
        return channel

    @functools.cached_property
    def _system(self) -> ssl.SSLContext:
        context = new_context()
        context.load_default_certs()
        return context

    def _describe(self, error: ssl.SSLCertVerificationError, host: str) -> str:
        if error.verify_code in UNKNOWN_ISSUER and self._file:
            return "has an unknown issuer; add the issuer's certificate to the CA file"
        if error.verify_code in UNKNOWN_ISSUER:
            return "has an unknown issuer; give the issuer's certificate as the CA file"
        if error.verify_code in WRONG_NAME:
            return f"is not valid for {host}; use a host that its subjectAltName lists, or add this one"
        if error.verify_code == EXPIRED:
            return "has expired; renew it, or correct this machine's clock"
        if error.verify_code == NOT_VALID_YET:
            return "is not valid yet; check this machine's clock"
        return f"is invalid: {error.verify_message}"


def protocol_failure(reason: str) -> str:
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return f"the node does not speak TLS; {PLAIN_NODE}"
    if "_ALERT_" in reason:
        return f"the node refused the TLS handshake ({reason}); {PLAIN_NODE}"
    return f"the TLS handshake failed: {reason}"


def new_context() -> ssl.SSLContext:
    # `ssl.create_default_context` has different checks in each version of Python.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.hostname_checks_common_name = False
    context.set_alpn_protocols(["http/1.1"])
    return context


def context_for_pem(text: str) -> ssl.SSLContext:
    """Returns a context that trusts the certificates in `text`. Anything else in the text is ignored."""
    count = text.count("-----BEGIN CERTIFICATE-----")
    if not count:
        raise Unusable('has no certificate; expected PEM, with a line "BEGIN CERTIFICATE"')
    certificates = CERTIFICATE.findall(text)
    context = new_context()
    context.verify_flags |= VERIFY_PARTIAL_CHAIN
    with contextlib.suppress(ssl.SSLError):
        if len(certificates) == count:
            context.load_verify_locations(cadata="\n".join(certificates))
            return context
    raise Unusable("has an incomplete or damaged certificate")


class TlsChannel:
    """TLS on a channel.

    `ssl.SSLSocket` makes its system calls out of sight. Here each of them asks the patience, so that the deadline
    holds, and a part of a record counts as progress.
    """

    def __init__(self, plain: Channel, context: ssl.SSLContext, host: str) -> None:
        self.socket = plain.socket
        self._plain = plain
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    async def handshake(self, patience: Patience) -> None:
        await self._complete(patience, self._tls.do_handshake)
        await self._flush(patience)

    async def send(self, data: bytes, patience: Patience) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[await self._complete(patience, self._tls.write, rest[:CHUNK_BYTES]) :]
            await self._flush(patience)

    async def receive(self, patience: Patience) -> bytes:
        try:
            return await self._complete(patience, self._tls.read, CHUNK_BYTES)
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError):
            return b""  # HTTP notices a response that is cut short.

    async def _complete(self, patience: Patience, step: Callable[..., T], *arguments: Any) -> T:
        """Repeats a step of TLS until it has received enough."""
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step(*arguments)
            await self._flush(patience)
            if not self._incoming.write(await self._plain.receive(patience)):
                raise ssl.SSLEOFError("the node closed the connection")

    async def _flush(self, patience: Patience) -> None:
        await self._plain.send(self._outgoing.read(), patience)
