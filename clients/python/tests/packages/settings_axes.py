"""django-axes' own test settings, with causet's cache, sessions and middleware."""

import causet_settings
from causet.django.cache import Cache

from tests import settings

globals().update(causet_settings.over(settings))
CACHES = {"default": {"BACKEND": f"{__name__}.CountedCache"}}


class CountedCache(Cache):
    """Two tests count the entries in a private member of Django's cache in memory."""

    @property
    def _cache(self):
        return self.keys("*")
