"""Warns of the `OPTIONS` of a cache that have no effect."""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterable
from typing import Any

from django.conf import settings
from django.core import checks
from django.utils.module_loading import import_string

KNOWN_OPTIONS = ("IGNORE_EXCEPTIONS",)
HINT = "The only option is IGNORE_EXCEPTIONS. Connections are set in CAUSET, and the size by the nodes."

log = logging.getLogger("causet")


def unknown_options(options: Iterable[str]) -> tuple[str, ...]:
    return tuple(name for name in options if name not in KNOWN_OPTIONS)


def check_cache_options(**_: Any) -> list[checks.CheckMessage]:
    from .cache import Cache  # It imports this module.

    return [
        checks.Warning(f"The cache {alias!r} ignores the option {name!r}.", HINT, id="causet.W001")
        for alias, cache in settings.CACHES.items()
        for name in unknown_options(cache.get("OPTIONS", {}))
        if issubclass(import_string(cache["BACKEND"]), Cache)
    ]


@functools.cache
def log_unless_checked(unknown: tuple[str, ...]) -> None:
    """Django runs a package's checks only if the package is installed as an application."""
    if not any(app.startswith("causet.django") for app in settings.INSTALLED_APPS):
        log.warning("causet.W001: A cache ignores the options %s. %s", ", ".join(unknown), HINT)
