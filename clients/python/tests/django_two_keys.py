"""The tests of sessions, with the two keys that earlier releases have stored. See run_django.py."""

import django_conformance
import django_sessions
import two_keys


class WithTwoKeys:
    def setUp(self):
        patch = two_keys.for_new_sessions()
        patch.start()
        self.addCleanup(patch.stop)
        super().setUp()


class Sessions(WithTwoKeys, django_conformance.Sessions):
    pass


class MoreSessions(WithTwoKeys, django_sessions.Sessions):
    test_a_shorter_lifetime_applies_to_the_sessions_that_exist = None  # The anchor has no time of creation.

    def test_a_new_session_of_these_tests_has_two_keys(self):
        self.assertEqual(len(django_sessions.keys_of(django_sessions.logged_in())), 2)
