"""Opens TLS connections to nodes, and verifies their certificates.

The checks are those of the Rust library: a certificate that is itself in the CA file needs no issuer, and only its
subjectAltName names a host.
"""

from __future__ import annotations

import contextlib
import functools
import os
import re
import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from .credential_file import CredentialFile, Unusable
from .patience import PatientSocket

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

    def wrap(self, connected: socket.socket, host: str) -> TlsSocket:
        """Takes over a TCP connection. The handshake is left to `handshake`."""
        if self._file:
            self._file.reread()
        return TlsSocket(connected, self._file.value if self._file else self._context or self._system, host)

    def handshake(self, sock: TlsSocket) -> None:
        """Raises `HandshakeFailed`, or an `OSError` if another attempt may succeed."""
        try:
            sock.handshake()
        except (ConnectionError, ssl.SSLEOFError) as error:
            raise ConnectionError(f"the node closed the connection in the TLS handshake; {PLAIN_NODE}") from error
        except ssl.SSLCertVerificationError as error:
            raise HandshakeFailed(f"the node's certificate {self._describe(error, sock.host)}") from error
        except ssl.SSLError as error:
            raise HandshakeFailed(protocol_failure(error.reason or str(error))) from error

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


class TlsSocket(PatientSocket):
    """A patient socket whose `sendall` and `recv_into` go through TLS.

    `ssl.SSLSocket` makes its system calls out of sight. Here each of them asks the patience, so that the deadline
    holds, and a part of a record counts as progress.
    """

    def __init__(self, connected: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self.host = host
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._chunk = memoryview(bytearray(CHUNK_BYTES))
        super().__init__(connected)

    def handshake(self) -> None:
        self._complete(self._tls.do_handshake)
        self._flush()

    def sendall(self, data: Any, flags: int = 0) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._complete(self._tls.write, rest[:CHUNK_BYTES]) :]
            self._flush()

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        try:
            data = self._complete(self._tls.read, min(nbytes or len(buffer), CHUNK_BYTES))
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError):
            return 0  # HTTP notices a response that is cut short.
        buffer[: len(data)] = data
        return len(data)

    def _complete(self, step: Callable[..., T], *arguments: Any) -> T:
        """Repeats a step of TLS until it has received enough."""
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step(*arguments)
            self._flush()
            if size := super().recv_into(self._chunk):
                self._incoming.write(self._chunk[:size])
            else:
                raise ssl.SSLEOFError("the node closed the connection")

    def _flush(self) -> None:
        super().sendall(self._outgoing.read())
