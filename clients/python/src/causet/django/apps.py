"""Registers the system checks, if `INSTALLED_APPS` has "causet.django"."""

from __future__ import annotations

from django.apps import AppConfig
from django.core import checks

from .checks import check_cache_options


class CausetConfig(AppConfig):
    name = "causet.django"
    label = "causet"

    def ready(self) -> None:
        checks.register(check_cache_options, checks.Tags.caches)
