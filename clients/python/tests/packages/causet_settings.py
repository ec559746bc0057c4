"""The settings that put a package's own tests on causet. See scripts/django-packages."""

import os

BACKEND = "causet.django.cache.Cache"
CAUSET = {"NODES": os.environ["NODES"]}
CACHES = {"default": {"BACKEND": BACKEND}, "other": {"BACKEND": BACKEND, "LOCATION": "other"}}


def over(module):
    """Returns the settings of a module, with causet's caches, sessions and middleware."""
    return {
        **{name: value for name, value in vars(module).items() if name.isupper()},
        "CAUSET": CAUSET,
        "CACHES": CACHES,
        "SESSION_ENGINE": "causet.django.sessions",
        "MIDDLEWARE": ["causet.django.CausalMiddleware", *module.MIDDLEWARE],
    }
