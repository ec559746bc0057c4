"""The credentials that the nodes of a session share."""

from __future__ import annotations

import functools
import os
import ssl

from .access_token import TokenSource
from .tls import TlsConnector


class Credentials:
    def __init__(
        self,
        access_token: TokenSource | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        context: ssl.SSLContext | None = None,
    ) -> None:
        self.access_token = access_token
        self._ca_file = ca_file
        self._context = context
        self.has_trust = ca_file is not None or context is not None

    @functools.cached_property
    def tls(self) -> TlsConnector:
        """The connector for `https://` nodes. A session without such a node does not read its CA file."""
        return TlsConnector(self._ca_file, self._context)
