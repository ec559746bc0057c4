"""The settings that django-ratelimit's tests expect. Its source distribution has none."""

import socket

import causet_settings
from causet.django.cache import Cache
from django.test import override_settings

closed = socket.socket()
closed.bind(("127.0.0.1", 0))


class UnreachableCache(Cache):
    def _run(self, call, is_users=False):
        with override_settings(CAUSET={"NODES": f"127.0.0.1:{closed.getsockname()[1]}", "DEADLINE": 0.2}):
            return super()._run(call, is_users)


unreachable = {"BACKEND": f"{__name__}.UnreachableCache", "OPTIONS": {"IGNORE_EXCEPTIONS": True}}
CAUSET = causet_settings.CAUSET
CACHES = {
    **causet_settings.CACHES,
    "connection-errors": unreachable,
    "connection-errors-redis": unreachable,
    # One test needs a cache that keeps nothing.
    "instant-expiration": {"BACKEND": "django.core.cache.backends.dummy.DummyCache"},
}
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3"}}
SECRET_KEY = "for tests"
