"""The tests that Django applies to each of its own backends. See run_django.py."""

from cache import tests as cache_tests
from causet.django.sessions import SessionStore
from django.test import TestCase, override_settings
from sessions_tests import tests as session_tests

# Django skips its two tests of eviction if these caches are absent, as it does for Redis.
CACHES = cache_tests.caches_setting_for_tests(BACKEND="causet.django.cache.Cache", exclude={"cull", "zero_cull"})


@override_settings(CACHES=CACHES)
class Cache(cache_tests.BaseCacheTests, TestCase):
    pass


class Sessions(session_tests.SessionTestsMixin, TestCase):
    backend = SessionStore
