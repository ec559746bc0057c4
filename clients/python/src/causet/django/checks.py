"""Warns of the `OPTIONS` of a cache that have no effect."""

from __future__ import annotations

from typing import Any

from django.conf import settings
from django.core import checks
from django.utils.module_loading import import_string

from .cache import Cache
from .options import HINT, unknown_options


def check_cache_options(**_: Any) -> list[checks.CheckMessage]:
    return [
        checks.Warning(f"The cache {alias!r} ignores the option {name!r}.", HINT, id="causet.W001")
        for alias, cache in settings.CACHES.items()
        for name in unknown_options(cache.get("OPTIONS", {}))
        if issubclass(import_string(cache["BACKEND"]), Cache)
    ]
