"""The session backend, beyond what Django's own tests cover. See run_django.py."""

import contextlib
import time
from unittest import mock

from causet.django import current_session
from causet.django.keys import digest
from causet.django.scope import Scope, request_scope
from causet.django.sessions import SessionStore
from causet.report import Report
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


@contextlib.contextmanager
def request(**context):
    """Runs as a request of the one user, whose causal context has these attributes."""
    session = current_session().another()
    session.merge(current_session())
    vars(session._context).update(context)
    previous = request_scope.set(Scope(session, is_safe=False))
    try:
        yield session
    finally:
        request_scope.reset(previous)
        current_session().merge(session)


class MissingSessions(SimpleTestCase):
    def setUp(self):
        self.key = SessionStore()._get_new_session_key()

    def change_in_a_cut(self, **values):
        with request(has_waived=True, waived_until=1):
            session = SessionStore(self.key)
            session.update(values)
            session.save()
        return session

    def arrive(self, **values):
        value = {"data": SessionStore().encode(values), "created": time.time()}
        current_session().put(PREFIX + digest(self.key), value, ttl=1000)

    def test_the_annex_is_merged_and_then_deleted(self):
        self.change_in_a_cut(theme="dark")
        self.assertEqual(self.change_in_a_cut(cart="").session_key, self.key)
        self.arrive(cart="soup")
        with request(waived_until=1):
            session = SessionStore(self.key)
            session.save()
        self.assertEqual(SessionStore(self.key).load(), {"theme": "dark", "cart": "soup"})
        self.assertEqual(len(keys_of(session)), 1)

    def test_an_annex_is_no_session_once_the_session_is_gone_or_lost(self):
        self.change_in_a_cut(theme="dark")
        for report in (Report(), Report(lost={"0/1": {"far": 1}})):
            with request(waived_until=1, report=report):
                session = SessionStore(self.key)
                self.assertEqual((session.load(), session.session_key), ({}, None))

    def test_a_new_key_takes_the_values_of_the_annex_and_ends_it(self):
        before = self.change_in_a_cut(theme="dark")
        with request(has_waived=True, waived_until=1):
            session = SessionStore(self.key)
            session.cycle_key()
        self.assertEqual((SessionStore(session.session_key).load(), keys_of(before)), ({"theme": "dark"}, []))

    def test_clearing_a_missing_session_ends_it(self):
        for reads_first in (False, True):
            before = self.change_in_a_cut(theme="dark")
            with request(has_waived=True, waived_until=1):
                session = SessionStore(self.key)
                if reads_first:
                    session.items()
                session.clear()
                session["new"] = 1
                session.save()
            self.assertEqual((SessionStore(session.session_key).load(), keys_of(before)), ({"new": 1}, []))

    def test_a_stand_in_of_release_0_3_0_keeps_waiting_and_is_merged(self):
        stand_in = SessionStore()
        stand_in["_causet_missing"] = PREFIX + digest(self.key)
        stand_in.save()
        with request(has_waived=True, waived_until=1):
            session = SessionStore(stand_in.session_key)
            session["theme"] = "dark"
            session.save()
        self.arrive(user="ann")
        SessionStore(stand_in.session_key).save()
        self.assertFalse(stand_in.exists(self.key))
        self.assertEqual(SessionStore(stand_in.session_key).load(), {"theme": "dark", "user": "ann"})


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

    def test_a_save_in_the_creating_request_does_not_undo_a_logout(self):
        with request():
            session = logged_in()
            SessionStore().delete(session.session_key)
            self.assertRaises(UpdateError, session.save)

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


class Size(SimpleTestCase):
    def test_only_the_request_that_creates_a_session_saves_it_without_a_patch(self):
        session, patches = SessionStore(), []
        for step in (session.cycle_key, session.items):
            with request() as causal, mock.patch.object(causal, "update_fields", wraps=causal.update_fields) as spy:
                step()
                session["saves"] = len(patches)
                session.save()
            self.assertEqual(SessionStore(session.session_key)["saves"], len(patches))
            patches.append(spy.call_count)
        self.assertEqual(patches, [0, 1])
