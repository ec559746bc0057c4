"""Middleware, a session backend and a cache backend for Django, set up by settings alone.

    CAUSET = {"NODES": ["127.0.0.1:8090", "127.0.0.1:8091"]}
    MIDDLEWARE = ["causet.django.CausalMiddleware", "django.contrib.sessions.middleware.SessionMiddleware"]
    SESSION_ENGINE = "causet.django.sessions"
    CACHES = {"default": {"BACKEND": "causet.django.cache.Cache"}}

A view uses `request.causet`, and an asynchronous one `request.acauset`.
"""

from .config import current_session
from .middleware import CausalMiddleware

__all__ = ["CausalMiddleware", "current_session"]
