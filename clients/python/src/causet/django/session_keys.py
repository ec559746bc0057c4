"""The keys in which a session is stored. In both forms, a logout is final.

A new session is one object with the fields `data` and `created`. A save is a patch that needs the key
to exist, so it cannot undo a logout at another site.

A session that an earlier release has created may have two keys, and exists only while both do. The
*anchor* was written once. The *data* is written at each save, and has the expiry. A concurrent save
may bring the data back after a logout, but nothing writes the anchor again.

A session keeps the form in which it was created. Its name has a hash of the session key, so a reader
of the store cannot take it over.
"""

from __future__ import annotations

import itertools
import logging
import math
import time
from typing import NamedTuple

from ..errors import KeyAbsent
from ..session import Session
from .config import config
from .keys import BATCH_KEYS, as_ttl, digest, erase

PREFIX = "django/session/"
DATA = "/data"
ANNEX = "/+"  # With `DATA`, the name still fits into the default limit on keys.

log = logging.getLogger("causet")


class Stored(NamedTuple):
    """A session that exists."""

    encoded: str
    created: float | None  # A Unix time. None: the session has two keys.


def name_of(session_key: str) -> str:
    return PREFIX + digest(session_key)


def time_left(created: float) -> float:
    return created + (config().session_lifetime_s or math.inf) - time.time()


def read(session: Session, name: str) -> Stored | None:
    value = entry.value if (entry := session.get(name)) else None
    if isinstance(value, dict):
        is_live = value.get("data") and time_left(value["created"]) > 0
        return Stored(value["data"], value["created"]) if is_live else None
    data = session.get(name + DATA) if value else None
    return Stored(data.value, None) if data and data.value else None


def create(session: Session, name: str, encoded: str, age: float) -> Stored:
    return put_whole(session, name, encoded, round(time.time(), 3), age)


def put_whole(session: Session, name: str, encoded: str, created: float, age: float) -> Stored:
    """This takes far less room than a patch, but could undo a logout at another site."""
    value = {"data": encoded if age > 0 else None, "created": created}
    session.put(name, value, ttl=as_ttl(min(age, time_left(created))))
    return Stored(encoded, created)


def update(session: Session, name: str, stored: Stored, encoded: str | None, age: float) -> bool:
    """Sets the expiry, and the data unless `encoded` is None. Returns false if the session has ended."""
    if stored.created is None:
        exists = bool((anchor := session.get(name)) and anchor.value)
        if exists:
            session.put(name + DATA, (encoded or stored.encoded) if age > 0 else None, ttl=as_ttl(age))
        return exists
    ttl = as_ttl(min(age, time_left(stored.created)))
    # Writing the same data again could undo a change at another site.
    if encoded is None and age > 0:
        return session.touch(name, ttl) is not None
    try:
        session.update_fields(name, {"data": encoded if age > 0 else None}, expire=ttl, if_exists=True)
    except KeyAbsent:
        return False
    return True


def delete(session: Session, *names: str) -> None:
    erase(session, [key for name in names for key in (name, name + DATA)])


def delete_orphans(session: Session) -> None:
    """Deletes the anchors of expired sessions, which would otherwise stay for their lifetime."""
    anchors = (key for key, value in session.list(PREFIX, values=True) if value is True)
    while batch := [*itertools.islice(anchors, BATCH_KEYS)]:
        if not reaches_all_replicas(session):
            log.warning("no sessions were cleared, because a replica that is out of reach may have extended them")
            return
        data = session.get_many(anchor + DATA for anchor in batch)
        erase(session, [anchor for anchor in batch if not data[anchor + DATA]])


def reaches_all_replicas(session: Session) -> bool:
    with session.another().watch(PREFIX + "#", values=False) as watch:  # No key has this prefix.
        return next(event for event in watch if event.kind == "synced").unreachable == 0
