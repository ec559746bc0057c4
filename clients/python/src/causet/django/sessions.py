"""Django's session backend: `SESSION_ENGINE = "causet.django.sessions"`.

A session has two keys, and exists only while both do. The *anchor* is written once, at creation. The
*data* is written at each save, and has the expiry. A logout deletes both. A concurrent save at another
site may bring the data back, but nothing writes the anchor again, so the logout is final.

The keys have a hash of the session key, so a reader of the store cannot take over a session.
"""

from __future__ import annotations

import itertools
from typing import Any

from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError

from .config import config, current_session
from .keys import BATCH_KEYS, as_ttl, digest, erase

PREFIX = "django/session/"
DATA = "/data"


def keys_of(session_key: str) -> tuple[str, str]:
    anchor = PREFIX + digest(session_key)
    return anchor, anchor + DATA


def read(session_key: str) -> str | None:
    """Returns the encoded data of a session that exists."""
    anchor, data = current_session().get_many(keys_of(session_key)).values()
    return data.value if anchor and anchor.value and data else None


class SessionStore(SessionBase):
    # A session that was not found while writes were missing may yet arrive, so a logout must delete it.
    _missing_key: str | None = None

    def load(self) -> dict[str, Any]:
        key = self.session_key
        if key and (encoded := read(key)):
            return self.decode(encoded)
        if current_session().may_be_stale:
            self._missing_key = key
        self._session_key = None
        return {}

    def exists(self, session_key: str | None) -> bool:
        return bool(session_key and read(session_key))

    def create(self) -> None:
        # This key is unused, and too random for another site to choose it meanwhile.
        self._session_key = self._get_new_session_key()  # type: ignore[attr-defined]
        self._write(self._session_key, self._get_session(no_load=True), is_new=True)  # type: ignore[attr-defined]
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        # Loading drops the key of a session that does not exist.
        data = self._get_session(no_load=must_create)  # type: ignore[attr-defined]
        if self.session_key is None:
            self.create()
            return
        anchor = current_session().get(keys_of(self.session_key)[0])
        if bool(anchor and anchor.value) == must_create:
            raise CreateError if must_create else UpdateError
        self._write(self.session_key, data, is_new=must_create)

    def delete(self, session_key: str | None = None) -> None:
        given = [session_key] if session_key else [self.session_key, self._missing_key]
        erase(current_session(), [key for it in given if it for key in keys_of(it)])

    @classmethod
    def clear_expired(cls) -> None:
        """Deletes the anchors of expired sessions, which would otherwise stay for their lifetime."""
        session = current_session()
        anchors = (key for key in session.list(PREFIX) if not key.endswith(DATA))
        while batch := [*itertools.islice(anchors, BATCH_KEYS)]:
            data = session.get_many(anchor + DATA for anchor in batch)
            erase(session, [anchor for anchor in batch if not data[anchor + DATA]])

    def _write(self, session_key: str, data: dict[str, Any], is_new: bool) -> None:
        session, (anchor, data_key), age = current_session(), keys_of(session_key), self.get_expiry_age()
        # The data comes first, so that `clear_expired` never finds a new anchor alone.
        session.put(data_key, self.encode(data) if age > 0 else None, ttl=as_ttl(age))
        if is_new:
            session.put(anchor, True, ttl=as_ttl(max(age, config().session_lifetime_s)))
