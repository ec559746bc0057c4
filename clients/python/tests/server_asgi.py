"""The web server of tests/system/web/servers.rs, with FastAPI."""

import asyncio
import os

import causet
import uvicorn
from causet.asgi import CausalMiddleware
from fastapi import Depends, FastAPI, Request, Response
from fastapi.middleware.cors import CORSMiddleware

app = FastAPI()
session = causet.aio.Session(os.environ["NODE"], deadline=60)
app.add_middleware(
    CausalMiddleware, session=session, secret="one for all servers", strict=os.environ["POLICY"] == "Strict"
)
app.add_middleware(CORSMiddleware, allow_origin_regex=".*", allow_credentials=True)
reads = []


def cache_control(response: Response, cache: str = ""):
    if cache:
        response.headers["Cache-Control"] = cache


@app.post("/put", dependencies=[Depends(cache_control)])
async def put(request: Request, key: str, value: str):
    await request.state.causet.put(key, value)


@app.get("/get", dependencies=[Depends(cache_control)])
async def get(request: Request, key: str, pause: int = 0):
    reads.append(key)
    entry = await request.state.causet.get(key)
    await asyncio.sleep(pause / 1000)
    return {"value": entry and entry.value, "stale": request.state.causet.may_be_stale}


@app.get("/reading")
async def reading():
    """Returns the number of reads that have begun."""
    return len(reads)


uvicorn.run(app, port=int(os.environ["PORT"]), log_level="warning")
