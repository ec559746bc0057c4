"""The cookie of the middleware, through the ASGI middleware. No request reaches a node."""

import asyncio
import json
import pathlib
import random
import unittest

import causet
from causet.asgi import CausalMiddleware

FIXTURE = json.loads((pathlib.Path(__file__).parents[3] / "tests/fixtures/cookie-1.json").read_text())


def seen(*writers, stamp=5):
    return json.dumps(
        {"stamp": stamp, "clocks": {"0/1": dict.fromkeys(writers, stamp)}, "read": random.getrandbits(32)}
    )


async def application(scope, _receive, send):
    session = scope["state"]["causet"]
    scope["found"] = {writer for token in json.loads(session.save()) for writer in token["clocks"].get("0/1", [])}
    session.restore(scope["learns"])
    await send(
        {"type": "websocket.accept"}
        if scope["type"] == "websocket"
        else {"type": "http.response.start", "headers": [(b"a", b"b")]}
    )


def server(secret="secret", **options):
    return CausalMiddleware(application, session=causet.Session("127.0.0.1:1"), secret=secret, **options)


class Jar(dict):
    def send(self, middleware, learns="[]", headers=(), **scope):
        """Returns the `Set-Cookie` headers of a response, without applying them."""
        cookies = [(b"cookie", f"{name}={value}".encode()) for name, value in self.items()]
        self.scope = {"type": "http", "scheme": "http", "headers": [*cookies, *headers], "learns": learns, **scope}
        sent = []

        async def send(message):
            sent.extend(value.decode() for name, value in message["headers"] if name == b"set-cookie")

        asyncio.run(middleware(self.scope, None, send))
        return sent

    def apply(self, headers):
        for header in headers:
            name, value = header.partition(";")[0].split("=")
            self[name] = value
            if "Max-Age=0" in header:
                del self[name]
        return self

    def visit(self, middleware, learns):
        return self.apply(self.send(middleware, learns))

    def writers(self, middleware):
        self.send(middleware)
        return self.scope["found"]


class Signature(unittest.TestCase):
    def test_the_cookie_of_the_fixture_is_read(self):
        jar = Jar({FIXTURE["name"]: FIXTURE["value"]})
        jar.send(server(FIXTURE["secret"]))
        session = jar.scope["state"]["causet"]
        self.assertEqual(
            (json.loads(session.save()), session._context.waived_until), (FIXTURE["saved"], FIXTURE["waived"])
        )

    def test_a_cookie_with_any_altered_character_counts_as_none(self):
        middleware = server()
        ((name, value),) = Jar().visit(middleware, seen("a")).items()
        pair = f"{name}={value}"
        for at in range(len(pair)):
            altered = pair[:at] + ("1" if pair[at] != "1" else "2") + pair[at + 1 :]
            self.assertEqual(Jar({"other": f"1; {altered}"}).writers(middleware), set(), altered)
        self.assertEqual(Jar({"other": f'"é; ; =; {pair}'}).writers(middleware), {"a"})

    def test_the_first_secret_signs_and_all_are_accepted(self):
        jar = Jar().visit(server("old"), seen("a"))
        self.assertEqual(jar.writers(server("new")), set())
        self.assertEqual(jar.visit(server(["new", b"old"]), seen("b")).writers(server("new")), {"a", "b"})

    def test_a_foreign_cookie_is_left_alone(self):
        jar = Jar().visit(server("theirs"), seen("a")).visit(server("ours"), seen("b"))
        self.assertEqual((jar.writers(server("theirs")), jar.writers(server("ours"))), ({"a"}, {"b"}))


class Attributes(unittest.TestCase):
    def attributes(self, middleware, **scope):
        return Jar().send(middleware, seen("a"), **scope)[0].split("; ", 2)[2]

    def test_the_cookie_is_secure_on_https_also_behind_a_proxy(self):
        plain = "Path=/; HttpOnly; SameSite=Lax"
        self.assertEqual(self.attributes(server()), plain)
        for scope in (
            {"scheme": "https"},
            {"scheme": "wss", "type": "websocket"},
            {"headers": [(b"x-forwarded-proto", b"https, http")]},
        ):
            self.assertEqual(self.attributes(server(), **scope), plain + "; Secure")
        configured = server(secure=True, same_site="Strict", cookie_domain="example.org")
        self.assertEqual(self.attributes(configured), "Path=/; HttpOnly; SameSite=Strict; Domain=example.org; Secure")

    def test_a_bad_setting_is_named(self):
        bad = {
            "secret": [None, "", [], ["a", ""]],
            "wait": ["5", -1],
            "strict": ["false"],
            "cookie_name": ["a;b"],
            "same_site": ["x"],
            "cookie_domain": ["https://a"],
            "wiat": [1],
        }
        for name, value in ((name, value) for name, values in bad.items() for value in values):
            with self.subTest(value), self.assertRaisesRegex((TypeError, ValueError), name):
                server(**{name: value})


class Changes(unittest.TestCase):
    def test_an_unchanged_session_sets_no_cookie(self):
        middleware = server()
        self.assertEqual(Jar().send(middleware), [])
        self.assertEqual(Jar().visit(middleware, seen("a", "b")).send(middleware, seen("b", "a")), [])

    def test_parallel_responses_lose_nothing_in_any_order_even_if_some_never_arrive(self):
        for seed in range(30):
            draw, servers, jar = random.Random(seed), [server(), server()], Jar()
            pending, acknowledged = [], set()
            for number in range(20):
                pending.append((f"w{number}", jar.send(draw.choice(servers), seen(f"w{number}"))))
                while pending and draw.random() < 0.4:
                    writer, headers = pending.pop(draw.randrange(len(pending)))
                    jar.apply(headers)
                    acknowledged.add(writer)
                self.assertLessEqual(acknowledged, jar.writers(servers[0]), seed)

    def test_a_burst_leaves_one_cookie_for_each_process(self):
        servers = [server(), server()]
        jar = Jar().visit(servers[0], seen("a"))
        for headers in [jar.send(servers[number % 2], seen("a", stamp=10 + number)) for number in range(100)]:
            jar.apply(headers)
        self.assertEqual(len(jar), 2)
        self.assertEqual(len(jar.visit(servers[0], seen("b"))), 1)

    def test_visitors_without_a_cookie_share_nothing(self):
        middleware = server()
        Jar().visit(middleware, seen("a"))
        self.assertEqual(Jar().visit(middleware, seen("b")).writers(middleware), {"b"})

    def test_a_response_stays_small_and_keeps_the_newest_writes(self):
        middleware, jar = server(), Jar()
        for number in range(30):
            jar.apply(Jar().send(middleware, seen(f"old{number}")))
        many = {
            "stamp": 1000,
            "clocks": {"0/1": {f"node-{number}.example.org:8090": number for number in range(700, 1000)}},
        }
        with self.assertLogs("causet", "WARNING"):
            headers = jar.send(middleware, json.dumps(many))
        self.assertLess(sum(len(f"Set-Cookie: {it}\r\n") for it in headers), 3800)
        self.assertIn("node-999.example.org:8090", Jar().apply(headers).writers(middleware))
