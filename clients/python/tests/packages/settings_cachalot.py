"""django-cachalot's own test settings, with causet's caches and two SQLite databases."""

import causet_settings
import settings

globals().update(vars(settings), **vars(causet_settings))
MIDDLEWARE = [causet_settings.CAUSAL_MIDDLEWARE, *settings.MIDDLEWARE]
DATABASES = {
    "default": settings.DATABASES["default"],
    "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": "other.sqlite3"},
}
