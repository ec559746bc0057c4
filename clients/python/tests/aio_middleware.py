"""The ASGI middleware among others, and the WSGI middleware."""

import asyncio
import contextlib
import unittest
from wsgiref.validate import validator

import causet
import flask
from causet import asgi, wsgi
from fastapi import FastAPI, Request, Response
from pretender import Pretender, reply

OPTIONS = {"session": causet.Session("127.0.0.1:1"), "secret": "secret"}


async def get(app, path, state):
    async def send(_message):
        pass

    scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": [], "state": state}
    with contextlib.suppress(ZeroDivisionError):
        await app(scope, asyncio.Event().wait, send)


class Asgi(unittest.IsolatedAsyncioTestCase):
    async def test_outer_middleware_and_error_handlers_see_the_state_and_the_route_of_the_handler(self):
        app, found = FastAPI(), []
        app.add_middleware(asgi.CausalMiddleware, **OPTIONS)

        def note(request):
            found.append((request.state.user, request.scope["route"].path, request.state.causet.may_be_stale))
            return Response()

        @app.get("/{divisor}")
        async def handle(request: Request, divisor: int):
            request.state.user = f"user {request.state.id}"
            return 1 / divisor

        @app.middleware("http")
        async def outer(request, call_next):
            request.state.id = 7
            response = await call_next(request)
            note(request)
            return response

        app.add_exception_handler(Exception, lambda request, _error: note(request))
        for path in ("/1", "/0"):
            await get(app, path, {})
        self.assertEqual(found, [("user 7", "/{divisor}", False)] * 2)

    async def test_parallel_requests_with_one_state_have_their_own_sessions(self):
        async def handle(scope, _receive, _send):
            await asyncio.sleep(0)
            sessions.append(scope["state"]["causet"])

        sessions, state = [], {}
        await asyncio.gather(*(get(asgi.CausalMiddleware(handle, **OPTIONS), "/", state) for _ in range(3)))
        self.assertEqual((len(set(sessions)), state.get("causet")), (3, None))


class Wsgi(unittest.TestCase):
    def test_the_cookie_joins_those_of_the_application_unless_the_path_is_exempt(self):
        app = flask.Flask(__name__)

        @app.get("/<name>")
        def write(name):
            flask.request.environ["causet"].put(name, 1)
            return "", {"Set-Cookie": "own=1"}

        def cookies(path):
            with app.test_client().get(path, base_url="https://localhost") as response:
                return response.headers.getlist("Set-Cookie")

        with Pretender(lambda _: reply(201, v={"stamp": 1, "clocks": {}})) as node:
            options = {"session": causet.Session(node.address), "secret": "secret", "exempt": ["/ü"]}
            app.wsgi_app = validator(wsgi.CausalMiddleware(app.wsgi_app, **options))
            self.assertRegex(" ".join(cookies("/a")), "^own=1 causet.*; Secure$")
            self.assertEqual(cookies("/ü"), ["own=1"])
