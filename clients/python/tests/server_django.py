"""The web server of tests/system/web/servers.rs, with Django. Each request extends the user's session."""

import os
import sys
import time

import two_keys
import under_gunicorn
from causet.django.sessions import SessionStore
from django.conf import settings
from django.core.cache import cache
from django.core.management import call_command
from django.core.servers.basehttp import run
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path
from django.views.decorators.cache import cache_page

settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="one for all servers",
    CAUSET={
        "NODES": os.environ["NODE"],
        "DEADLINE": 60,
        **{"Strict": {"STRICT": True}, "Brief": {"WAIT": 0}}.get(os.environ["POLICY"], {}),
    },
    CACHES={"default": {"BACKEND": "causet.django.cache.Cache"}},
    INSTALLED_APPS=["django.contrib.sessions"],
    MIDDLEWARE=[
        "django.middleware.common.CommonMiddleware",
        "causet.django.CausalMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
    ],
    SESSION_ENGINE="causet.django.sessions",
    SESSION_SAVE_EVERY_REQUEST=True,
    LOGGING={
        "version": 1,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"]},
    },
)


def get(request):
    entry = request.causet.get(request.GET["key"])
    time.sleep(int(request.GET.get("pause", 0)) / 1000)
    return {"value": entry and entry.value, "stale": request.causet.may_be_stale}


def log_in_anew(request):
    """Draws a new key, as `django.contrib.auth.login` does."""
    request.session.cycle_key()
    request.session["user"] = "ann"


def peek(request):
    """Reads the session without extending it."""
    user = request.session.get("user")
    request.session.save = lambda: None
    return user


def log_out(request):
    # `django.contrib.auth.logout` also reads the session first.
    request.session.get("user")
    request.session.flush()


def log_in_with_two_keys(request):
    with two_keys.for_new_sessions():
        request.session["user"] = "ann"
        request.session.create()


def expire_data(request):
    for key in request.causet.list("django/session/"):
        if key.endswith("/data"):
            request.causet.delete(key)


def call_cache(request):
    method, key, *values = request.GET["call"].split("/")
    try:
        return getattr(cache, method)(key, *(int(it) if it.isdigit() else it for it in values))
    except ValueError as error:
        return str(error)


def fail_login(_request):
    """Counts as django-axes does."""
    if cache.add("failures", 1, 600):
        return "added"
    cache.incr("failures")
    cache.touch("failures", 600)
    return "incremented"


ACTIONS = {
    "put": lambda request: request.causet.put(request.GET["key"], request.GET["value"]),
    "get": get,
    "login": lambda request: request.session.update({"user": "ann"}),
    "me": lambda request: request.session.get("user"),
    "login_anew": log_in_anew,
    "peek": peek,
    "logout": log_out,
    "login_in_two_keys": log_in_with_two_keys,
    "set": lambda request: request.session.update(request.GET.dict()),
    "session": lambda request: dict(request.session.items()),
    "revoke": lambda request: SessionStore().delete(request.GET["key"]),
    "expire_data": expire_data,
    "clearsessions": lambda _request: call_command("clearsessions"),
    "cache": call_cache,
    "fail": fail_login,
}


def view(request, action):
    headers = {
        "Access-Control-Allow-Origin": request.headers.get("Origin", "*"),
        "Access-Control-Allow-Credentials": "true",
    }
    if "cache" in request.GET:
        headers["Cache-Control"] = request.GET["cache"]
    return JsonResponse(ACTIONS[action](request), safe=False, headers=headers)


urlpatterns = [path("cached", cache_page(600)(view), {"action": "get"}), path("<slug:action>", view)]

if "--gunicorn" in sys.argv:
    under_gunicorn.serve(get_wsgi_application(), os.environ["PORT"])
else:
    run("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), threading=True)
