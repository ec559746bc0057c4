"""django-redis, django-ratelimit, django-cacheops and channels-redis. application.py describes the routes."""

# mypy: disable-error-code="import-untyped"

import asyncio
import logging
import os
import uuid
from contextlib import suppress
from typing import ClassVar

import uvicorn
from channels.layers import get_channel_layer
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.cache import cache, caches
from django.db import connection, models
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django_ratelimit.core import is_ratelimited
from django_redis.cache import RedisCache
from redis.exceptions import LockNotOwnedError

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"
BACKEND = "django_redis.cache.RedisCache"

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    SECRET_KEY="test",
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["cacheops", __name__],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "records.sqlite"}},
    CACHES={
        "default": {"BACKEND": BACKEND, "LOCATION": f"{URL}/1"},
        "state": {"BACKEND": BACKEND, "LOCATION": f"{URL}/0"},
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SESSION_CACHE_ALIAS="state",
    RATELIMIT_USE_CACHE="state",
    CACHEOPS_REDIS=f"{URL}/1",
    CACHEOPS={"*.*": {"ops": "get", "timeout": 3600}},
    CHANNEL_LAYERS={
        "default": {"BACKEND": "channels_redis.pubsub.RedisPubSubChannelLayer", "CONFIG": {"hosts": [URL]}},
    },
)
application = get_asgi_application()
state: RedisCache = caches["state"]
messages: list[str] = []


class Record(models.Model):
    name: "models.CharField[str, str]" = models.CharField()
    value: "models.CharField[str, str]" = models.CharField()
    # The scripts of cacheops also turn numbers and nulls into the names of keys.
    shelf: "models.IntegerField[int, int]" = models.IntegerField(default=7)
    owner: "models.CharField[str | None, str | None]" = models.CharField(null=True)
    objects: ClassVar[models.Manager["Record"]]


def login(request: HttpRequest, name: str) -> HttpResponse:
    request.session.cycle_key()
    request.session["user"] = name
    return HttpResponse()


def user(request: HttpRequest) -> HttpResponse:
    request.session["views"] = request.session.get("views", 0) + 1
    return HttpResponse(request.session.get("user", ""))


def logout(request: HttpRequest) -> HttpResponse:
    request.session.flush()
    return HttpResponse()


def limit(request: HttpRequest, client: str) -> HttpResponse:
    # Windows end at fixed times, so a short one could end during the test.
    is_limited = is_ratelimited(request, group=client, key="ip", rate="10/10000d", increment=True)
    return HttpResponse(status=429 if is_limited else 200)


def lock(_: HttpRequest, name: str) -> HttpResponse:
    token = uuid.uuid4().hex
    return HttpResponse(token if state.lock(name, timeout=3600).acquire(blocking=False, token=token) else "")


def unlock(_: HttpRequest, name: str, token: str) -> HttpResponse:
    with suppress(LockNotOwnedError):
        state.lock(name).do_release(token)
    return HttpResponse()


def read(_: HttpRequest, kind: str, name: str) -> HttpResponse:
    records = Record.objects.filter(name=name, shelf=7, owner=None)
    if kind == "cacheops":
        return HttpResponse(records.get().value)
    return HttpResponse(cache.get_or_set(name, lambda: records[0].value, 3600))


def write(_: HttpRequest, kind: str, name: str, value: str) -> HttpResponse:
    record = Record.objects.filter(name=name).first() or Record(name=name)
    record.value = value
    record.save()
    if kind == "plain":
        cache.delete(name)
    return HttpResponse()


async def publish(_: HttpRequest, text: str) -> HttpResponse:
    await get_channel_layer().group_send("room", {"type": "chat", "text": text})
    return HttpResponse()


urlpatterns = [
    path("login/<name>", login),
    path("user", user),
    path("logout", logout),
    path("limit/fixed/<client>", limit),
    path("lock/<name>", lock),
    path("unlock/<name>/<token>", unlock),
    path("read/<kind>/<name>", read),
    path("write/<kind>/<name>/<value>", write),
    path("publish/<text>", publish),
    path("received", lambda _: HttpResponse(" ".join(messages))),
]


async def listen() -> None:
    layer = get_channel_layer()
    channel = await layer.new_channel()
    await layer.group_add("room", channel)
    while True:
        messages.append((await layer.receive(channel))["text"])


async def serve() -> None:
    config = uvicorn.Config(application, port=int(os.environ["PORT"]), lifespan="off", log_level="warning")
    await asyncio.gather(listen(), uvicorn.Server(config).serve())


logging.basicConfig()
if not connection.introspection.table_names():
    with connection.schema_editor() as editor:
        editor.create_model(Record)
asyncio.run(serve())
