"""django-cachalot's own test settings, with causet's caches and two SQLite databases."""

import causet_settings
import settings
from cachalot.settings import SUPPORTED_CACHE_BACKENDS

# One test expects no warning that the backend is unknown.
SUPPORTED_CACHE_BACKENDS.add(causet_settings.BACKEND)

globals().update(causet_settings.over(settings))
DATABASES = {
    "default": settings.DATABASES["default"],
    "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": "other.sqlite3"},
}
