"""Access tokens and CA files as people have them. The shared cases cover TLS and real nodes."""

from __future__ import annotations

import pathlib
import tempfile
import traceback
import unittest
from typing import Any
from unittest import mock

import causet
from causet import credentials
from causet.access_token import token_source
from causet.node import Node
from paused_clock import paused_clock
from pretender import Pretender, reply

SECRET = "causet_" + "5e" * 32
FOUND = reply(200, value=1, v={"a": 1})
UNKNOWN = reply(401, error="Token is missing or unknown")


class Credentials(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.file = pathlib.Path(directory.name, "file")

    def refusal(self, node: str, **arguments: Any) -> str:
        """Returns the error for these arguments of a session, after checking that it hides the secret."""
        with self.assertRaises((TypeError, ValueError)) as raised:
            causet.Session(node, **arguments)
        self.assertNotIn("5e5e", "".join(traceback.format_exception(None, raised.exception, None)))
        return str(raised.exception)

    def test_a_token_file_may_have_any_common_encoding_and_padding(self) -> None:
        with Pretender(lambda _: FOUND) as node:
            for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"):
                self.file.write_bytes(f"bearer {SECRET}\r\n".encode(encoding))
                causet.Session(node.address, token_file=self.file).get("a")
        self.assertEqual({asked.headers["authorization"] for asked in node.asked}, {f"Bearer {SECRET}"})

    def test_bad_credentials_are_refused_without_being_quoted(self) -> None:
        self.assertIn("is empty", self.refusal("a:1", token="Bearer \n"))
        self.assertIn("several words or lines", self.refusal("a:1", token=f"{SECRET}\r\nHost: a"))
        self.assertIn("not visible ASCII", self.refusal("a:1", token=f"“{SECRET}”"))
        self.assertIn("not bytes", self.refusal("a:1", token=SECRET.encode()))
        self.assertIn("not both", self.refusal("a:1", token=SECRET, token_file=self.file))
        self.assertIn("looks like a token", self.refusal("a:1", token_file=SECRET))
        self.assertIn(f"{self.file} cannot be read", self.refusal("a:1", token_file=self.file))
        for address in ("https://me:5e5e@a:1", f"a:1?token={SECRET}"):
            self.assertIn("give the token separately", self.refusal(address))

    def test_a_bad_ca_file_is_refused_if_a_node_needs_it(self) -> None:
        start = "-----BEGIN CERTIFICATE-----\n5e5e\n"
        end = "-----END CERTIFICATE-----\n"
        for text, cause in ((SECRET, "no certificate"), (start, "damaged"), (start + end, "damaged")):
            self.file.write_text(text)
            self.assertIn(cause, self.refusal("https://a:1", ca_file=self.file))
        causet.Session("http://a:1", ca_file=self.file)

    def test_a_ca_file_with_an_address_without_a_scheme_is_refused(self) -> None:
        self.assertIn("write https://a:1", self.refusal("a:1", ca_file=self.file))

    def test_a_token_goes_to_another_machine_with_tls_unless_the_address_says_http(self) -> None:
        given = credentials.Credentials(token_source(SECRET, None))
        names = [Node(it, given).name for it in ("a:1", "http://a:1", "localhost:1", "[::1]:1")]
        self.assertEqual(names, ["https://a:1", "http://a:1", "http://localhost:1", "http://[::1]:1"])
        self.assertEqual(Node("a:1").name, "http://a:1")

    def test_a_changed_token_file_is_followed_without_a_denial(self) -> None:
        self.file.write_text("old")
        with Pretender(lambda _: FOUND) as node, mock.patch("causet.access_token.REREAD_AFTER_S", 0):
            session = causet.Session(node.address, token_file=self.file)
            self.file.write_text("new")
            session.get("a")
            self.file.unlink()
            session.get("a")
        self.assertEqual([asked.headers["authorization"] for asked in node.asked], ["Bearer new"] * 2)

    def test_a_denied_call_tries_each_node_once_and_keeps_the_order_of_nodes(self) -> None:
        answers = iter([UNKNOWN, FOUND])
        with Pretender(lambda _: next(answers)) as one, Pretender(lambda _: None) as other:
            session = causet.Session([one.address, other.address], token=SECRET)
            with self.assertRaises(causet.Denied) as raised:
                session.put("a", 1)
            session.get("a")
        self.assertEqual((raised.exception.status, raised.exception.happened), (401, causet.Happened.MAYBE))
        self.assertEqual((len(one.asked), len(other.asked)), (2, 1))
        self.assertNotIn(SECRET, f"{raised.exception!r} {raised.exception} {vars(session)} {session.save()}")

    def test_a_node_that_denies_what_another_serves_is_avoided(self) -> None:
        with Pretender(lambda _: UNKNOWN) as one, Pretender(lambda _: FOUND) as other:
            session = causet.Session([one.address, other.address])
            for _ in range(3):
                session.get("a")
        self.assertEqual((len(one.asked), len(other.asked)), (1, 3))

    def test_a_redirect_is_not_followed(self) -> None:
        with Pretender(lambda _: FOUND) as target:
            redirect = reply(307, f"Location: http://{target.address}/kvs/a")
            with paused_clock(), Pretender(lambda _: redirect) as node, self.assertRaises(causet.Refused):
                causet.Session(node.address, token=SECRET).get("a")
        self.assertEqual(target.asked, [])
