"""Reads the `OPTIONS` of a cache, which are named as in django-redis."""

from __future__ import annotations

import functools
import logging
from collections.abc import Mapping
from typing import Any

from django.conf import settings

HINT = (
    "The only options are IGNORE_EXCEPTIONS, and a COMPRESSOR of django-redis. Values are always pickled. "
    "Connections are set in CAUSET, and the size by the nodes."
)
COMPRESSORS = "django_redis.compressors."

log = logging.getLogger("causet")


def is_known(name: str, value: Any) -> bool:
    return name == "IGNORE_EXCEPTIONS" or (name == "COMPRESSOR" and str(value).startswith(COMPRESSORS))


def unknown_options(options: Mapping[str, Any]) -> tuple[str, ...]:
    return tuple(name for name, value in options.items() if not is_known(name, value))


def compresses(options: Mapping[str, Any]) -> bool:
    """Each compressor stands for zlib, which any worker can read without a further package."""
    named = str(options.get("COMPRESSOR"))
    return named.startswith(COMPRESSORS) and not named.endswith("IdentityCompressor")


def ignores_exceptions(options: Mapping[str, Any]) -> bool:
    return bool(options.get("IGNORE_EXCEPTIONS", getattr(settings, "DJANGO_REDIS_IGNORE_EXCEPTIONS", False)))


@functools.cache
def log_unless_checked(unknown: tuple[str, ...]) -> None:
    """Django runs a package's checks only if the package is installed as an application."""
    if not any(app.startswith("causet.django") for app in settings.INSTALLED_APPS):
        log.warning("causet.W001: A cache ignores the options %s. %s", ", ".join(unknown), HINT)
