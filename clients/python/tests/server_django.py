"""The web server of tests/system/web/servers.rs, with Django. Each request extends the user's session."""

import os
import time

from django.conf import settings
from django.core.servers.basehttp import run
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="one for all servers",
    CAUSET={"NODES": os.environ["NODE"], "DEADLINE": 60, "STRICT": os.environ["POLICY"] == "Strict"},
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


def log_out(request):
    # `django.contrib.auth.logout` also reads the session first.
    request.session.get("user")
    request.session.flush()


ACTIONS = {
    "put": lambda request: request.causet.put(request.GET["key"], request.GET["value"]),
    "get": get,
    "login": lambda request: request.session.update({"user": "ann"}),
    "me": lambda request: request.session.get("user"),
    "logout": log_out,
}


def view(request, action):
    allowed = {
        "Access-Control-Allow-Origin": request.headers.get("Origin", "*"),
        "Access-Control-Allow-Credentials": "true",
    }
    return JsonResponse(ACTIONS[action](request), safe=False, headers=allowed)


urlpatterns = [path("<slug:action>", view)]

run("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), threading=True)
