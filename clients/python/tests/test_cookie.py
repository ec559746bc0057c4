"""The cookie of the middleware, through the ASGI middleware. No request reaches a node."""

import asyncio
import json
import pathlib
import random
import unittest

import causet
from causet.asgi import CausalMiddleware

CACHING = json.loads((pathlib.Path(__file__).parents[2] / "caching-cases.json").read_text())
FIXTURE = json.loads((pathlib.Path(__file__).parents[3] / "tests/fixtures/cookie-1.json").read_text())


def seen(*writers, stamp=5):
    return json.dumps(
        {"stamp": stamp, "clocks": {"0/1": dict.fromkeys(writers, stamp)}, "read": random.getrandbits(32)}
    )


class Writes(str):
    """The metadata of a request that has written."""

    __slots__ = ()


async def application(scope, _receive, send):
    session, jar = scope["state"]["causet"], scope["jar"]
    jar.session = session
    jar.found = {writer for token in json.loads(session.save()) for writer in token["clocks"].get("0/1", [])}
    session.restore(scope["learns"])
    session._context.has_written = isinstance(scope["learns"], Writes)
    given = [(name.title().encode(), value.encode()) for name, value in scope.get("given", {"a": "b"}).items()]
    await send(
        {"type": "websocket.accept"} if scope["type"] == "websocket" else {"type": "http.response.start", "headers": given}
    )


def server(secret="secret", **options):
    return CausalMiddleware(application, session=causet.Session("127.0.0.1:1"), secret=secret, **options)


class Jar(dict):
    def send(self, middleware, learns="[]", headers=(), **scope):
        """Returns the `Set-Cookie` headers of a response, without applying them."""
        cookies = [(b"cookie", f"{name}={value}".encode()) for name, value in self.items()]
        scope = {"type": "http", "scheme": "http", "path": "/page", "headers": [*cookies, *headers], **scope}
        sent = []

        async def send(message):
            sent.extend(value.decode() for name, value in message["headers"] if name == b"set-cookie")
            self.headers = [(name.decode().lower(), it.decode()) for name, it in message["headers"]]
            self.cache_control = [it.decode() for name, it in message["headers"] if name.lower() == b"cache-control"]

        asyncio.run(middleware({**scope, "learns": learns, "jar": self}, None, send))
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
        return self.found


class Signature(unittest.TestCase):
    def test_the_cookie_of_the_fixture_is_read(self):
        jar = Jar({FIXTURE["name"]: FIXTURE["value"]})
        jar.send(server(FIXTURE["secret"]))
        session = jar.session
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
            "exempt": ["/static", ["static"]],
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

    def test_a_read_of_stable_writes_sets_no_cookie_unless_the_middleware_is_strict(self):
        stable = json.dumps({"stamp": 9, "base": 9, "clocks": {}})
        self.assertEqual(Jar().send(server(), stable), [])
        self.assertEqual(len(Jar().send(server(strict=True), stable)), 1)
        self.assertEqual(len(Jar().send(server(), Writes(stable))), 1)

    def test_a_response_for_a_shared_cache_has_no_cookie_or_becomes_private(self):
        middleware, jar = server(), Jar()
        for case in CACHING:
            given = {name: value for name, value in case.items() if name != "is_shared"}
            with self.subTest(given):
                self.assertEqual(len(jar.send(middleware, seen("a"), given=given)), 0 if case["is_shared"] else 1)
                self.assertEqual(jar.cache_control, [given["cache-control"]])
                self.assertEqual(len(jar.send(middleware, Writes(seen("a")), given=given)), 1)
                (written,) = jar.cache_control
                if case["is_shared"]:
                    self.assertRegex(written.lower(), "^private(?!.*(public|s-maxage|private))")
                else:
                    self.assertEqual(written, given["cache-control"])

    def test_a_response_that_has_written_withdraws_its_invitation_to_a_cdn(self):
        jar = Jar()
        jar.send(server(), Writes(seen("a")), given={"cdn-cache-control": "max-age=60"})
        self.assertEqual([it for name, it in jar.headers if name == "cdn-cache-control"], ["no-store"])
        jar.send(server(), Writes(seen("a")), given={"surrogate-control": 'max-age=60, content="ESI/1.0"'})
        self.assertIn(("surrogate-control", 'no-store, content="ESI/1.0"'), jar.headers)

    def test_an_exempt_path_reads_the_cookie_and_sets_none(self):
        exempt, jar = server(exempt=["/pa"]), Jar().visit(server(), seen("a"))
        self.assertEqual((jar.writers(exempt), jar.send(exempt, Writes(seen("b")))), ({"a"}, []))
        self.assertEqual(len(jar.send(server(exempt=["/x"]), seen("b"))), 2)

    def test_requests_that_share_the_state_of_their_connection_have_their_own_sessions(self):
        state, jars = {"pool": 1}, [Jar(), Jar()]
        for jar in jars:
            jar.send(server(), state=state)
        self.assertEqual(state, {"pool": 1})
        self.assertIsNot(jars[0].session, jars[1].session)

    def test_the_parallel_writes_of_one_process_lose_nothing_in_any_order_nor_to_reads(self):
        for seed in range(10):
            draw, middleware = random.Random(seed), server()
            jar = Jar().visit(middleware, Writes(seen("first")))
            pending = [(f"w{it}", jar.send(middleware, Writes(seen(f"w{it}")))) for it in range(10)]
            pending += [("first", jar.send(server(), seen("first", stamp=9))) for _ in range(20)]
            draw.shuffle(pending)
            acknowledged = set()
            for writer, headers in pending[5:]:
                acknowledged.add(writer)
                self.assertLessEqual(acknowledged, jar.apply(headers).writers(middleware), seed)
            # One response has no room for all the removals.
            jar.visit(middleware, Writes(seen("next"))).visit(middleware, Writes(seen("last")))
            self.assertEqual(len(jar), 1)

    def test_no_burst_at_any_number_of_processes_takes_the_cookies_beyond_8_kib(self):
        for count in (1, 3, 26):
            jar, writers = Jar().visit(server(), seen("a")), [f"{it:030}" for it in range(count)]
            metadata = [seen(*writers, stamp=10**15 + it) for it in range(100)]
            for headers in [jar.send(server(), kind(it)) for it in metadata for kind in (str, Writes)]:
                jar.apply(headers)
            self.assertLess(len("; ".join(f"{name}={value}" for name, value in jar.items())), 7000)

    def test_a_cookie_of_release_0_2_0_is_replaced(self):
        middleware = server(FIXTURE["secret"])
        jar = Jar({FIXTURE["name"]: FIXTURE["value"]}).visit(middleware, seen("a"))
        self.assertRegex("".join(jar), r"^causet\.read-00\d$")
        jar.send(middleware)
        self.assertIn("0/2", jar.session.save())

    def test_visitors_without_a_cookie_share_nothing(self):
        middleware = server()
        Jar().visit(middleware, Writes(seen("a")))
        self.assertEqual(Jar().visit(middleware, Writes(seen("b"))).writers(middleware), {"b"})

    def test_a_response_stays_small_and_keeps_the_newest_writes(self):
        middleware, jar = server(), Jar()
        for number in range(30):
            jar.apply(Jar().send(middleware, Writes(seen(f"old{number}"))))
        many = {
            "stamp": 1000,
            "clocks": {"0/1": {f"node-{number}.example.org:8090": number for number in range(700, 1000)}},
        }
        with self.assertLogs("causet", "WARNING"):
            headers = jar.send(middleware, Writes(json.dumps(many)))
        self.assertLess(sum(len(f"Set-Cookie: {it}\r\n") for it in headers), 3800)
        self.assertIn("node-999.example.org:8090", Jar().apply(headers).writers(middleware))
