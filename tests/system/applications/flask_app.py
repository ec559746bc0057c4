"""Flask-Session and Flask-Limiter. application.py describes the routes."""

# mypy: disable-error-code="import-untyped"

import logging
import os

from flask import Flask, request, session
from flask_limiter import Limiter
from flask_session import Session

import redis

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}/0"

app = Flask(__name__)
app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(URL))
Session(app)


@app.get("/login/<name>")
def login(name: str) -> str:
    session["user"] = name
    return ""


@app.get("/user")
def user() -> str:
    session["views"] = session.get("views", 0) + 1
    return str(session.get("user", ""))


@app.get("/logout")
def logout() -> str:
    session.clear()
    return ""


LIMITERS = {
    strategy: Limiter(lambda: request.path, app=app, storage_uri=URL, strategy=strategy, key_prefix=strategy)
    for strategy in ("fixed-window", "moving-window", "sliding-window-counter")
}


@app.get("/limit/<strategy>/<_client>")
def limit(strategy: str, _client: str) -> str:
    with LIMITERS[strategy].limit("10/day"):
        return ""


logging.getLogger("werkzeug").setLevel(logging.WARNING)
app.run("127.0.0.1", int(os.environ["PORT"]))
