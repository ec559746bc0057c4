"""cashews' tags and rate limits. application.py describes the routes."""

# Only scripts/redis-libraries installs cashews.
# mypy: disable-error-code="import-not-found, untyped-decorator"

import os
from pathlib import Path

import uvicorn
from cashews import Cache, RateLimitError
from fastapi import FastAPI, HTTPException
from fastapi.responses import PlainTextResponse

URL = f"redis://127.0.0.1:{os.environ['REDIS_PORT']}"
# By default, cashews hides errors, and gives up on a reply after one second.
OPTIONS = {"suppress": False, "socket_timeout": 60}

app = FastAPI(default_response_class=PlainTextResponse)
counters, pages = Cache(), Cache()
counters.setup(f"{URL}/0", **OPTIONS)
pages.setup(f"{URL}/1", **OPTIONS)
# An evicted tag would leave its pages stale.
pages.setup_tags_backend(f"{URL}/2", **OPTIONS)


async def admit(client: str) -> str:
    return client


LIMITERS = {
    "fixed": counters.rate_limit(limit=10, period="1d")(admit),
    "sliding": counters.slice_rate_limit(limit=10, period="1d")(admit),
}


@app.get("/limit/{limiter}/{client}")
async def limit(limiter: str, client: str) -> str:
    try:
        return str(await LIMITERS[limiter](client))
    except RateLimitError:
        raise HTTPException(429) from None


@pages(ttl="1h", key="cashews:{page}:{record}", tags=["{record}"])
async def render(page: str, record: str) -> str:
    return Path(record).read_text()


@app.get("/read/{page}/{record}")
async def read(page: str, record: str) -> str:
    """All pages of a record share its tag."""
    return str(await render(page, record))


@app.get("/write/{_page}/{record}/{value}")
async def write(_page: str, record: str, value: str) -> str:
    Path(record).write_text(value)
    await pages.delete_tags(record)
    return ""


uvicorn.run(app, port=int(os.environ["PORT"]), log_level="warning")
