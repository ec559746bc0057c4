"""Logins without passwords, and jobs, kept in Redis by redis-py. No line here is specific to causet."""

import json
import secrets

from flask import Flask, redirect, render_template, request
from region import REGION, queue, store
from werkzeug import Response

from redis import RedisError

COOKIE = "regions-session"
SESSION_TTL_S = 3600

app = Flask(__name__, template_folder=".")


def session_key() -> str:
    return f"session:{request.cookies.get(COOKIE, '')}"


def reply(message: str, user: str | None = None, status: int = 200) -> Response:
    """Answers curl with a line of text, and a browser with the page."""
    if "text/html" not in request.headers.get("Accept", ""):
        return Response(f"{REGION}: {message}\n", status)
    if request.method == "POST" and status == 200:
        return redirect("/", 303)
    page = render_template("page.html", region=REGION, message=message, user=user)
    return Response(page, status, {"Cache-Control": "no-store"}, mimetype="text/html")


@app.get("/")
def view() -> Response:
    """Saves the session at every view, as many frameworks do."""
    stored = store.get(session_key())
    if stored is None:
        return reply("not logged in")
    session = json.loads(stored)
    session["views"] += 1
    # Without XX, a logout that arrived since the GET would be undone, as with a single Redis.
    store.set(session_key(), json.dumps(session), ex=SESSION_TTL_S, xx=True)
    return reply(f"logged in as {session['user']}, page view {session['views']}", session["user"])


@app.post("/login")
def login() -> Response:
    user = request.form.get("user")
    if not user:
        return reply("the field 'user' needs a name", status=400)
    session_id = secrets.token_hex(16)
    store.set(f"session:{session_id}", json.dumps({"user": user, "views": 0}), ex=SESSION_TTL_S)
    response = reply(f"logged in as {user}")
    response.set_cookie(COOKIE, session_id, httponly=True, samesite="Lax")
    return response


@app.post("/logout")
def logout() -> Response:
    """Leaves the cookie in place, so that only the store decides whether the login holds."""
    store.delete(session_key())
    return reply("logged out")


@app.post("/jobs")
def add_job() -> Response:
    name = request.form.get("name")
    if not name:
        return reply("the field 'name' needs a name", status=400)
    queue.rpush("jobs", name)
    return reply(f"queued {name}")


@app.get("/jobs")
def finished_jobs() -> Response:
    return reply(", ".join(map(str, store.lrange("finished", 0, -1))) or "no job has run")


@app.errorhandler(RedisError)
def unavailable(error: RedisError) -> Response:
    app.logger.warning("%s", error)
    return reply("the store is not ready; try again", status=503)


if __name__ == "__main__":
    app.run("0.0.0.0", 8000)
