"""Django's session backend: `SESSION_ENGINE = "causet.django.sessions"`.

During a cut, a user may arrive with a session that this site lacks. That session is *missing*, not
gone, so the browser keeps its key, and changes go to the session's *annex*. An annex counts only while
its session exists or is missing. A load merges both, and the next save deletes the annex (ADR 41).

Release 0.3.0 gives such a user a *stand-in*: a new session that names the missing one.
"""

from __future__ import annotations

from typing import Any

from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError

from ..session import Session
from . import session_keys
from .scope import current_session, request_scope
from .session_keys import ANNEX, Stored, name_of

STANDS_IN_FOR = "_causet_missing"  # In a stand-in's stored data, the name of the missing session.


def may_return(session: Session) -> bool:
    """True if a key that has just been absent may be among the missing writes. Lost writes do not return."""
    # The session of a process outlasts any outage, so only its latest response counts.
    return session._context.has_waived if request_scope.get(None) else session.report.missing is not None


def unanswered_request() -> object | None:
    """Identifies the present request, until it has its response."""
    scope = request_scope.get(None)
    return scope.unanswered if scope else None


class SessionStore(SessionBase):
    _loaded_key: str | None = None
    _stored: Stored | None = None  # The session, or its annex while it is missing.
    _is_missing = False
    _is_cleared = False
    _awaited: str | None = None  # The missing session that this one stands in for.
    _merged: tuple[str, ...] = ()  # The names whose data the load has merged, and the next save deletes.
    _creator: object | None = None  # The request that has drawn the key.

    def load(self) -> dict[str, Any]:
        session, self._loaded_key = current_session(), self.session_key
        name = name_of(self._loaded_key or "")
        self._awaited, self._merged = None, ()
        self._stored = session_keys.read(session, name) if self._loaded_key else None
        self._is_missing = bool(self._loaded_key) and not self._stored and may_return(session)
        if self._is_missing:
            self._stored = session_keys.read(session, name + ANNEX)
            return self.decode(self._stored.encoded) if self._stored else {}
        if not self._stored:
            self._session_key = None
            return {}
        data = self._merge_stand_in(session, self.decode(self._stored.encoded))
        # Only a user who has skipped a write can have an annex, and reading it costs a request.
        if session._context.waived_until and (annex := session_keys.read(session, name + ANNEX)):
            self._merged += (name + ANNEX,)
            return {**self.decode(annex.encoded), **data}
        return data

    def clear(self) -> None:
        super().clear()
        self._is_cleared = True

    def exists(self, session_key: str | None) -> bool:
        return bool(session_key and session_keys.read(current_session(), name_of(session_key)))

    def create(self) -> None:
        # This key is unused, and too random for another site to choose it meanwhile.
        self._session_key = self._get_new_session_key()  # type: ignore[attr-defined]
        self._is_missing = self._is_cleared = False
        self._creator = unanswered_request()
        self._create(self._get_session(no_load=True))  # type: ignore[attr-defined]
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        # Loading drops the key of a session that does not exist.
        data = self._get_session(no_load=must_create)  # type: ignore[attr-defined]
        if self._is_cleared and not (self._stored or must_create):
            self.load()  # `clear` has skipped the load, which finds out whether the session is missing.
        if self.session_key is None:
            self.create()
        elif self._is_cleared and (self._is_missing or self._awaited):
            self.cycle_key()  # Only a delete keeps the missing values from returning.
        elif must_create:
            if self.exists(self.session_key):
                raise CreateError
            self._create(data)
        elif self._creator and self._creator is unanswered_request():
            self._replace(data)
        elif self._stored or not self._is_missing:
            self._update(data)
        elif data:
            self._create(data)

    def delete(self, session_key: str | None = None) -> None:
        key = session_key or self.session_key
        names = [name_of(key), name_of(key) + ANNEX] if key else []
        if session_key in (None, self._loaded_key):
            names += filter(None, [self._awaited, *self._merged])
            self._awaited, self._merged = None, ()
        session_keys.delete(current_session(), *names)

    @classmethod
    def clear_expired(cls) -> None:
        session_keys.delete_orphans(current_session())

    @property
    def _name(self) -> str:
        return name_of(self.session_key or "") + (ANNEX if self._is_missing else "")

    def _merge_stand_in(self, session: Session, data: dict[str, Any]) -> dict[str, Any]:
        if not (name := data.pop(STANDS_IN_FOR, None)):
            return data
        if arrived := session_keys.read(session, name):
            # The stand-in's values were made without knowing those of the missing session.
            data.update(self.decode(arrived.encoded))
            data.pop(STANDS_IN_FOR, None)
            self._merged += (name,)
        elif may_return(session):
            self._awaited = name
        return data

    def _create(self, data: dict[str, Any]) -> None:
        self._stored = session_keys.create(current_session(), self._name, self.encode(data), self.get_expiry_age())

    def _replace(self, data: dict[str, Any]) -> None:
        """No browser has the key yet, so no other site can be ending this session."""
        session = current_session()
        stored = self._stored = session_keys.read(session, self._name)
        if stored is None or stored.created is None:
            self._update(data)
            return
        age = self.get_expiry_age()
        self._stored = session_keys.put_whole(session, self._name, self.encode(data), stored.created, age)

    def _update(self, data: dict[str, Any]) -> None:
        session = current_session()
        data = {**data, STANDS_IN_FOR: self._awaited} if self._awaited else data
        stored = self._stored or session_keys.read(session, self._name)
        # A program may change a mutable value in place, and rely on `SESSION_SAVE_EVERY_REQUEST`.
        is_same = stored and not self.modified and self._has_data(stored, data)
        encoded = None if is_same else self.encode(data)
        if not stored or not session_keys.update(session, self._name, stored, encoded, self.get_expiry_age()):
            raise UpdateError
        self._stored = stored._replace(encoded=encoded or stored.encoded)
        session_keys.delete(session, *self._merged)
        self._merged = ()

    def _has_data(self, stored: Stored, data: dict[str, Any]) -> bool:
        serializer = self.serializer()  # It tells 1 from True.
        return bool(serializer.dumps(self.decode(stored.encoded)) == serializer.dumps(data))
