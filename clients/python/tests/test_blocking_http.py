"""Responses in the forms that proxies send, which the fast path must leave to `http.client`."""

import unittest

import causet
from causet.plain_http import split_plain
from pretender import Pretender

BODY = b'{"value":"soup","causal-metadata":1}'
LENGTH = b"Content-Length: %d\r\n\r\n" % len(BODY)
CHUNKS = b"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n%x\r\n%s\r\n0\r\n\r\n" % (len(BODY) - 1, BODY[1:])
OK = b"HTTP/1.1 200 OK\r\n"
# Each response, and whether its connection takes another request.
FORMS = {
    "plain": (OK + LENGTH + BODY, True),
    "no reason": (b"HTTP/1.1 200\r\n" + LENGTH + BODY, True),
    "no space": (OK + LENGTH.replace(b": ", b":") + BODY, True),
    "chunked": (OK + CHUNKS, True),
    "interim": (b"HTTP/1.1 100 Continue\r\n\r\n" + OK + LENGTH + BODY, True),
    "closing": (OK + b"Connection: Close\r\n" + LENGTH + BODY, False),
    "old": (b"HTTP/1.0 200 OK\r\n" + LENGTH + BODY, False),
}


class Forms(unittest.TestCase):
    def test_each_is_read_and_only_a_persistent_connection_is_kept(self):
        for name, (response, is_kept) in FORMS.items():
            with self.subTest(name), Pretender(lambda _, response=response: response) as node:
                shared = causet.Session(node.address)
                self.assertEqual([shared.another().get("a").value for _ in range(2)], ["soup"] * 2)
                self.assertEqual(len(node.connections), 1 if is_kept else 2)

    def test_no_part_of_a_response_counts_as_a_whole_one(self):
        whole = FORMS["plain"][0]
        self.assertEqual(split_plain(whole)[1], BODY)
        for data in [*(whole[:size] for size in range(len(whole))), whole + b"x"]:
            self.assertIsNone(split_plain(data))
