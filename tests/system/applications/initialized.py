"""Django and Celery with the URLs of `causet init`. initialized.rs has the scenario.

The arguments are `web` or `worker`, and the URLs for sessions, for the cache and for jobs.
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import sys
import time
from pathlib import Path
from wsgiref.simple_server import make_server

from celery import Celery
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path

ROLE, SESSIONS, CACHE, JOBS = sys.argv[1:]
BACKEND = "django.core.cache.backends.redis.RedisCache"

settings.configure(
    ALLOWED_HOSTS=["*"],
    SECRET_KEY="test",
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    CACHES={
        "default": {"BACKEND": BACKEND, "LOCATION": CACHE},
        "sessions": {"BACKEND": BACKEND, "LOCATION": SESSIONS},
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SESSION_CACHE_ALIAS="sessions",
)
celery = Celery(broker=JOBS, backend=JOBS)


def record(name: str) -> None:
    # The delay keeps a backlog in the queue.
    time.sleep(0.05)
    with Path("done").open("a") as done:
        done.write(f"{name}\n")


task = celery.task(name="record")(record)


def login(request: HttpRequest, name: str) -> HttpResponse:
    request.session["user"] = name
    request.session.save()
    return HttpResponse(request.session.session_key)


def user(request: HttpRequest) -> HttpResponse:
    return HttpResponse(request.session.get("user", ""))


def logout(request: HttpRequest) -> HttpResponse:
    request.session.flush()
    return HttpResponse()


def push(_: HttpRequest, name: str) -> HttpResponse:
    task.delay(name)
    return HttpResponse()


urlpatterns = [
    path("login/<name>", login),
    path("user", user),
    path("logout", logout),
    path("cached/<value>", lambda _, value: HttpResponse(cache.get_or_set("page", value))),
    path("push/<name>", push),
]

if ROLE == "web":
    make_server("", 8000, get_wsgi_application()).serve_forever()
else:
    celery.worker_main(["worker", "--pool=threads", "--concurrency=2", "--loglevel=warning"])
