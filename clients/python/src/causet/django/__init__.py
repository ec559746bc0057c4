"""Middleware, a session backend and a cache backend for Django, set up by settings alone.

    CAUSET = {"NODES": ["127.0.0.1:8090", "127.0.0.1:8091"]}
    INSTALLED_APPS = ["causet.django", "django.contrib.sessions"]
    MIDDLEWARE = ["causet.django.CausalMiddleware", "django.contrib.sessions.middleware.SessionMiddleware"]
    SESSION_ENGINE = "causet.django.sessions"
    CACHES = {"default": {"BACKEND": "causet.django.cache.Cache"}}

A view uses `request.causet`, and an asynchronous one `request.acauset`.
"""

from .middleware import CausalMiddleware, cookie_exempt
from .scope import current_session

__all__ = ["CausalMiddleware", "cookie_exempt", "current_session"]
