"""The backends in a cluster that an upgrade has left below level 3. See run_django.py."""

import django_cache
import django_conformance
import django_sessions


class Cache(django_conformance.Cache):
    # These wait for real timeouts, and make no request that the others do not.
    test_expiration = test_touch = test_set_many_expiration = test_forever_timeout = None


class Sessions(django_conformance.Sessions):
    pass


class MethodsOfDjangoRedis(django_cache.MethodsOfDjangoRedis):
    pass


class MoreSessions(django_sessions.Sessions):
    test_a_shorter_lifetime_applies_to_the_sessions_that_exist = None  # The anchor has no time of creation.
