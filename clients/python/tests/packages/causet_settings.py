"""The settings that put a package's own tests on causet. See scripts/django-packages."""

import os

BACKEND = "causet.django.cache.Cache"
CAUSET = {"NODES": os.environ["NODES"]}
CACHES = {"default": {"BACKEND": BACKEND}, "other": {"BACKEND": BACKEND, "LOCATION": "other"}}
SESSION_ENGINE = "causet.django.sessions"
CAUSAL_MIDDLEWARE = "causet.django.CausalMiddleware"
