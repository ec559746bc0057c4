"""Runs modules of Django tests against the cluster in NODES, with the Python of `scripts/web-tools`.

python run_django.py MODULE...
"""

import os
import sys
import warnings

import django
from django.conf import settings
from django.test.runner import DiscoverRunner

sys.path.append(os.path.join(sys.prefix, "django-tests"))
warnings.resetwarnings()  # Django's tests choose for themselves which warnings are errors.
settings.configure(
    CAUSET={"NODES": os.environ["NODES"]},
    SESSION_ENGINE="causet.django.sessions",
    CACHES={"default": {"BACKEND": "causet.django.cache.Cache"}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3"}},
    INSTALLED_APPS=["django.contrib.sessions", "cache", "sessions_tests"],
    DEFAULT_AUTO_FIELD="django.db.models.AutoField",
    SECRET_KEY="for tests",
    USE_TZ=False,
)
django.setup()
sys.exit(DiscoverRunner(verbosity=2).run_tests(sys.argv[1:]))
