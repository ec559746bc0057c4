"""A message board on causet. Each site runs this application beside its own nodes.

    key                   value
    login/HASH            The user's name. Expires when the user is idle, and is deleted at logout
    board/comment/ID      Author, text, time, and the ID of the comment that it answers
    board/likes/ID        The set of users who like the comment
    board/profile/NAME    An object whose fields merge

No handler knows about sites. `request.state.causet` has all that this browser has seen, at any of them.
"""

import hashlib
import json
import os
import secrets
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, Any

import causet
from causet.aio import Session
from causet.asgi import CausalMiddleware
from fastapi import Cookie, Depends, FastAPI, HTTPException, Request, Response
from fastapi import Path as InPath
from fastapi.responses import JSONResponse, RedirectResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles
from pydantic import BaseModel, StringConstraints

SITE = os.environ["BOARD_SITE"]
IDLE_S = 3600
LOGIN_S = 30 * 24 * 3600
NEWEST = 50
ID = r"^[0-9a-f]{20}$"

store = Session(os.environ["BOARD_NODES"].split(","))
app = FastAPI()
app.add_middleware(CausalMiddleware, session=store, secret=os.environ["BOARD_SECRET"])


class Login(BaseModel):
    name: Annotated[str, StringConstraints(pattern=r"^[a-z0-9_]{1,20}$")]


class Comment(BaseModel):
    text: Annotated[str, StringConstraints(strip_whitespace=True, min_length=1, max_length=2000)]
    reply_to: Annotated[str, StringConstraints(pattern=ID)] | None = None


class Like(BaseModel):
    liked: bool


class Profile(BaseModel):
    name: Annotated[str, StringConstraints(max_length=40)] | None = None
    about: Annotated[str, StringConstraints(max_length=80)] | None = None


async def session_of(request: Request) -> Any:
    return request.state.causet


Db = Annotated[Session, Depends(session_of)]
Token = Annotated[str, Cookie(alias="login")]


def login_key(token: str) -> str:
    return "login/" + hashlib.sha256(token.encode()).hexdigest()[:32]


async def visitor(db: Db, token: Token = "") -> str | None:
    """Returns the name of the user who is logged in, and extends the login."""
    login = await db.get(login_key(token)) if token else None
    # Unlike a put, a touch cannot undo a logout at the other site.
    if login and (login.ttl or 0) < IDLE_S - 60:
        await db.touch(login_key(token), IDLE_S)
    return login.value if login else None


async def member(name: Annotated[str | None, Depends(visitor)]) -> str:
    if not name:
        raise HTTPException(401, "Please log in.")
    return name


Member = Annotated[str, Depends(member)]


@app.post("/api/login")
async def log_in(login: Login, db: Db, response: Response) -> None:
    """There are no passwords here. A real application would check one."""
    token = secrets.token_urlsafe()
    await db.put(login_key(token), login.name, ttl=IDLE_S)
    response.set_cookie("login", token, LOGIN_S, httponly=True)


@app.delete("/api/login")
async def log_out(db: Db, response: Response, token: Token = "") -> None:
    # A forced delete also ends a login that has not reached this site.
    await db.delete(login_key(token), force=True)
    response.delete_cookie("login")


@app.get("/api/board")
async def read_board(db: Db, me: Annotated[str | None, Depends(visitor)]) -> dict[str, Any]:
    newest = db.list("board/comment/", values=True, reverse=True, limit=NEWEST)
    comments = [{**comment, "id": key.rpartition("/")[2]} async for key, comment in newest]
    # The session has seen each reply, so this read finds the comment that it answers.
    keys = {f"board/profile/{me}"}
    for it in comments:
        keys |= {f"board/likes/{it['id']}", f"board/profile/{it['author']}", f"board/comment/{it['reply_to']}"}
    found = {key: entry.value for key, entry in (await db.get_many(keys)).items() if entry}
    for it in comments:
        it["likes"] = found.get(f"board/likes/{it['id']}", [])
        it["profile"] = found.get(f"board/profile/{it['author']}", {})
        it["quoted"] = found.get(f"board/comment/{it['reply_to']}")
    profile = found.get(f"board/profile/{me}", {}) if me else {}
    return {"site": SITE, "me": me, "profile": profile, "comments": comments, "may_be_stale": db.may_be_stale}


@app.post("/api/comments")
async def post_comment(comment: Comment, db: Db, me: Member) -> None:
    # Reading the comment makes it a cause of the reply, so no site shows the reply without it.
    if comment.reply_to and not await db.get(f"board/comment/{comment.reply_to}"):
        raise HTTPException(409, "That comment has not reached this site yet.")
    now_ms = time.time_ns() // 1_000_000
    key = f"board/comment/{now_ms:012x}{secrets.token_hex(4)}"
    await db.put(key, {"author": me, "text": comment.text, "reply_to": comment.reply_to, "time_ms": now_ms})


@app.put("/api/comments/{comment}/like")
async def set_like(comment: Annotated[str, InPath(pattern=ID)], like: Like, db: Db, me: Member) -> None:
    await (db.add if like.liked else db.remove)(f"board/likes/{comment}", [me])


@app.patch("/api/profile")
async def edit_profile(profile: Profile, db: Db, me: Member) -> None:
    """Only the fields in the request change, so an edit of another field at the other site is kept."""
    if changes := profile.model_dump(exclude_unset=True):
        await db.update_fields(f"board/profile/{me}", changes)


@app.get("/api/events")
async def follow_changes() -> StreamingResponse:
    """Tells the page when to read the board again, and whether this site reaches the other."""

    async def events() -> AsyncIterator[str]:
        yield "retry: 500\n\n"
        async with store.another().watch("board/", values=False) as watch:
            async for event in watch:
                yield f"data: {json.dumps({'kind': event.kind, 'unreachable': event.unreachable})}\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@app.get("/controls")
async def find_controls(request: Request) -> Response:
    """The bar that cuts the link belongs to `sites.py`."""
    return RedirectResponse(request.url.replace(port=os.environ["BOARD_CONTROLS_PORT"], path="/controls.html"))


@app.exception_handler(causet.Error)
async def report_failure(_request: Request, error: causet.Error) -> Response:
    outcome = "Your change may have been saved." if error.happened else "Nothing has changed."
    return JSONResponse({"detail": f"The store cannot serve this request. {outcome}"}, 503)


app.mount("/", StaticFiles(directory=Path(__file__).parent / "static", html=True))
