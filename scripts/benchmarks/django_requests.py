"""The program that `python_client` measures. It prints the time of a Django request in each round, by backend.

python -m benchmarks.django_requests REQUESTS REDIS NODE...
"""

import io
import json
import sys
import time
from http.cookies import SimpleCookie

import django
from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpRequest, HttpResponse
from django.test import override_settings
from django.urls import path

from .plan import turns

ROUNDS = 8
SESSIONS = "django.contrib.sessions.middleware.SessionMiddleware"
PATHS = {"reading the session": "/read", "writing it": "/write"}


def read(request: HttpRequest) -> HttpResponse:
    return HttpResponse(request.session["user"])


def write(request: HttpRequest) -> HttpResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(request.session.setdefault("user", "ann"))


urlpatterns = [path("read", read), path("write", write)]


class Browser:
    """Calls a WSGI application in this process, and keeps its cookies."""

    def __init__(self, application: WSGIHandler) -> None:
        self._application = application
        self._cookies: dict[str, str] = {}

    def seconds_for(self, path: str) -> float:
        """Returns the time in the application alone."""
        cookies = "; ".join(f"{name}={value}" for name, value in self._cookies.items())
        environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, "HTTP_COOKIE": cookies, "wsgi.input": io.BytesIO()}
        began = time.perf_counter()
        response = self._application(environ, lambda *_: print)
        response.close()
        elapsed = time.perf_counter() - began
        if not isinstance(response, HttpResponse) or response.content != b"ann":
            sys.exit(f"{path} has failed with {response.status_code}")
        self._keep(response.cookies)
        return elapsed

    def _keep(self, cookies: SimpleCookie) -> None:
        self._cookies.update((name, cookie.value) for name, cookie in cookies.items())
        self._cookies = {name: value for name, value in self._cookies.items() if value}


def browser(engine: str, *middleware: str) -> Browser:
    with override_settings(SESSION_ENGINE=engine, MIDDLEWARE=middleware):
        logged_in = Browser(WSGIHandler())
    logged_in.seconds_for("/write")
    return logged_in


def main() -> None:
    requests, redis, nodes = int(sys.argv[1]), sys.argv[2], sys.argv[3:]
    caches = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://{redis}"}}
    settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="for the benchmark", CAUSET={"NODES": nodes}, CACHES=caches)
    django.setup()
    browsers = {
        "Django's `cache` engine on Redis": browser("django.contrib.sessions.backends.cache", SESSIONS),
        "causet": browser("causet.django.sessions", "causet.django.CausalMiddleware", SESSIONS),
    }
    times: dict[str, dict[str, list[float]]] = {}
    for name, column in turns([(name, column) for column in PATHS for name in browsers], ROUNDS):
        seconds = sum(browsers[name].seconds_for(PATHS[column]) for _ in range(requests))
        times.setdefault(name, {}).setdefault(column, []).append(seconds / requests * 1e6)
    print(json.dumps(times))


if __name__ == "__main__":
    main()
