"""Flask-Session, Django's RedisCache, and redis-py's lock. mod.rs describes the input."""

import sys

import flask
import flask_session
from django.core.cache.backends.redis import RedisCache

import redis


def page(address, cookie, view):
    """Returns the text of a request to `view`, and the session's cookie."""
    app = flask.Flask(__name__)
    with redis.from_url(f"redis://{address}/0") as store:
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=store, PERMANENT_SESSION_LIFETIME=3600, TESTING=True)
        flask_session.Session(app)
        app.add_url_rule("/", "page", lambda: view() or "ok")
        browser = app.test_client()
        browser.set_cookie("session", cookie)
        return browser.get("/").text, browser.get_cookie("session")


def visit():
    flask.session["views"] = flask.session.get("views", 0) + 1
    return flask.session.get("user", "none")


def step(address, verb, argument):
    cache, counters = (RedisCache(f"redis://{address}/{database}", {}) for database in (1, 2))
    match verb:
        case "login":
            return page(address, "", lambda: flask.session.update(user=argument))[1].value
        case "visit":
            return page(address, argument, visit)[0]
        case "logout":
            page(address, argument, lambda: flask.session.clear())
        case "set":
            cache.set_many({argument: "cached"}, 900)
        case "get":
            return cache.get(argument, "none")
        case "delete":
            cache.delete(argument)
        case "count":
            counters.add(argument, 0, 900)
            return counters.incr(argument)
        case "lock":
            lock = redis.from_url(f"redis://{address}/0").lock(argument)
            return "granted" if lock.acquire(blocking=False) else "held"
    return "ok"


for line in sys.stdin:
    print(step(*line.split()))
