"""The session backend, beyond what Django's own tests cover. See run_django.py."""

import time
from unittest import mock

from causet.django import current_session
from causet.django.keys import digest
from causet.django.sessions import SessionStore
from django.conf import settings
from django.contrib.sessions.backends.base import UpdateError
from django.core.management import call_command
from django.test import SimpleTestCase

PREFIX = "django/session/"


def keys_of(session):
    return [*current_session().list(PREFIX + digest(session.session_key))]


def logged_in():
    session = SessionStore()
    session["user"] = "ann"
    session.save()
    return session


def logged_in_by_release_0_2_0():
    """Returns a session with an anchor and its data."""
    session = SessionStore(SessionStore()._get_new_session_key())
    anchor = PREFIX + digest(session.session_key)
    current_session().put(f"{anchor}/data", session.encode({"user": "ann"}), ttl=1000)
    current_session().put(anchor, True, ttl=2000)
    return session


class Sessions(SimpleTestCase):
    def test_a_session_of_release_0_2_0_is_read_changed_and_ended(self):
        session = logged_in_by_release_0_2_0()
        session["cart"] = "soup"
        session.save()
        again = SessionStore(session.session_key)
        self.assertEqual(dict(again.items()), {"user": "ann", "cart": "soup"})
        again.flush()
        self.assertEqual(keys_of(session), [])

    def test_data_that_returns_after_a_logout_is_no_session(self):
        session = logged_in_by_release_0_2_0()
        key, data_key = session.session_key, keys_of(session)[1]
        data = current_session().get(data_key).value
        session.flush()
        current_session().put(data_key, data, ttl=60)
        self.assertEqual((SessionStore(key).get("user"), session.exists(key)), (None, False))

    def test_clearsessions_deletes_only_what_is_left_of_expired_sessions(self):
        current_session().delete_prefix(PREFIX)
        live, expired = [logged_in(), logged_in_by_release_0_2_0()], logged_in_by_release_0_2_0()
        expected = sorted(key for session in live for key in keys_of(session))
        current_session().delete(keys_of(expired)[1])
        call_command("clearsessions")
        self.assertEqual([*current_session().list(PREFIX)], expected)

    def test_a_save_does_not_undo_a_logout(self):
        for change in ({}, {"cart": "soup"}):
            session = SessionStore(logged_in().session_key)
            session.items()
            if change:
                session.update(change)
            SessionStore().delete(session.session_key)
            self.assertRaises(UpdateError, session.save)
            self.assertEqual(keys_of(session), [])

    def test_a_session_ends_after_its_lifetime_however_often_it_is_saved(self):
        with self.settings(CAUSET={**settings.CAUSET, "SESSION_LIFETIME": 1000}):
            session = SessionStore(logged_in().session_key)
            session["cart"] = "soup"
            session.save()
            session = SessionStore(session.session_key)
            session.save()
            self.assertLessEqual(current_session().get(keys_of(session)[0]).ttl, 1001)

    def test_a_shorter_lifetime_applies_to_the_sessions_that_exist(self):
        key = logged_in().session_key
        with self.settings(CAUSET={**settings.CAUSET, "SESSION_LIFETIME": 1000}):
            self.assertEqual(SessionStore(key).get("user"), "ann")
            with mock.patch("time.time", return_value=time.time() + 1001):
                self.assertIsNone(SessionStore(key).get("user"))
