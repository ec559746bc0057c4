"""Django's session backend: `SESSION_ENGINE = "causet.django.sessions"`.

During a cut, a user may arrive with a session that this site lacks. That session is *missing*, not
gone, so the browser keeps its key. If the request changes the session, a new one takes the place of
the missing one, and names it. Once the missing one arrives, the two are merged.
"""

from __future__ import annotations

from typing import Any

from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError

from . import session_keys
from .scope import current_session
from .session_keys import Stored, name_of

MISSING = "_causet_missing"  # In the stored data, the name of the session that this one stands in for.


class SessionStore(SessionBase):
    _loaded_key: str | None = None
    _stored: Stored | None = None
    _missing: str | None = None  # The name of the missing session, also after it has arrived.
    _is_merged = False

    def load(self) -> dict[str, Any]:
        session, self._loaded_key = current_session(), self.session_key
        name = name_of(self._loaded_key or "")
        self._stored = session_keys.read(session, name) if self._loaded_key else None
        if self._stored is None:
            if session.may_be_stale:
                self._missing = name
            else:
                self._session_key = None
            return {}
        data: dict[str, Any] = self.decode(self._stored.encoded)
        if missing := data.pop(MISSING, None):
            if arrived := session_keys.read(session, missing):
                # The stand-in's values were made without knowing those of the missing session.
                data.update(self.decode(arrived.encoded))
                data.pop(MISSING, None)
            self._missing, self._is_merged = missing if arrived or session.may_be_stale else None, bool(arrived)
        return data

    def exists(self, session_key: str | None) -> bool:
        return bool(session_key and session_keys.read(current_session(), name_of(session_key)))

    def create(self) -> None:
        # This key is unused, and too random for another site to choose it meanwhile.
        self._session_key = self._get_new_session_key()  # type: ignore[attr-defined]
        self._create(self._get_session(no_load=True))  # type: ignore[attr-defined]
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        # Loading drops the key of a session that does not exist.
        data = self._get_session(no_load=must_create)  # type: ignore[attr-defined]
        if self.session_key is None:
            self.create()
        elif must_create:
            if self.exists(self.session_key):
                raise CreateError
            self._create(data)
        elif self._stored or not self._missing:
            self._update(name_of(self.session_key), data)
        elif data:
            self.create()

    def delete(self, session_key: str | None = None) -> None:
        key = session_key or self.session_key
        names = [name_of(key)] if key else []
        if self._missing and session_key in (None, self._loaded_key):
            names.append(self._missing)
            self._missing = None
        session_keys.delete(current_session(), *names)

    @classmethod
    def clear_expired(cls) -> None:
        session_keys.delete_orphans(current_session())

    def _create(self, data: dict[str, Any]) -> None:
        name = name_of(self.session_key or "")
        self._stored = session_keys.create(current_session(), name, self._encoded(data), self.get_expiry_age())

    def _update(self, name: str, data: dict[str, Any]) -> None:
        session = current_session()
        stored = self._stored or session_keys.read(session, name)
        # A program may change a mutable value in place, and rely on `SESSION_SAVE_EVERY_REQUEST`.
        is_same = stored and not self.modified and not self._is_merged and self._has_data(stored, data)
        encoded = None if is_same else self._encoded(data)
        if not stored or not session_keys.update(session, name, stored, encoded, self.get_expiry_age()):
            raise UpdateError
        self._stored = stored._replace(encoded=encoded or stored.encoded)
        if self._is_merged and self._missing:
            session_keys.delete(session, self._missing)
            self._missing, self._is_merged = None, False

    def _has_data(self, stored: Stored, data: dict[str, Any]) -> bool:
        serializer = self.serializer()  # It tells 1 from True.
        return bool(serializer.dumps(self.decode(stored.encoded)) == serializer.dumps(self._with_missing(data)))

    def _encoded(self, data: dict[str, Any]) -> str:
        return self.encode(self._with_missing(data))

    def _with_missing(self, data: dict[str, Any]) -> dict[str, Any]:
        return {**data, MISSING: self._missing} if self._missing and not self._is_merged else data
