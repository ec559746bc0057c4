"""Creates sessions as releases up to 0.7.0 could: with an anchor, and a second key for the data."""

from unittest import mock

from causet.django.config import config
from causet.django.session_keys import Stored

YEAR_S = 365 * 24 * 3600


def create(session, name, encoded, age):
    session.put(f"{name}/data", encoded if age > 0 else None, ttl=max(age, 0.001))
    session.put(name, True, ttl=config().session_lifetime_s or max(age, YEAR_S))
    return Stored(encoded, None)


def for_new_sessions():
    """Returns a patch, under which each new session gets two keys."""
    return mock.patch("causet.django.session_keys.create", create)
