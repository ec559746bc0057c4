"""The syntax of server-sent events."""

from __future__ import annotations

import unittest

from causet.event_parser import EventParser, Message


class Parsing(unittest.TestCase):
    def assert_parses(self, text: str, expected: list[Message]) -> None:
        """Asserts the same result for every size of chunk."""
        data = text.encode()
        for size in range(1, len(data) + 1):
            parser = EventParser()
            chunks = (data[start : start + size] for start in range(0, len(data), size))
            self.assertEqual([message for chunk in chunks for message in parser.feed(chunk)], expected, size)

    def test_a_line_ends_with_lf_cr_or_both(self) -> None:
        for end in ("\n", "\r", "\r\n"):
            text = "\ufeffevent: put\nid: 1\ndata: a\n\nevent:synced\nid:2\ndata:b\n\n".replace("\n", end)
            self.assert_parses(text, [Message("put", "1", b"a"), Message("synced", "2", b"b")])

    def test_data_lines_are_joined_and_lose_one_leading_space(self) -> None:
        self.assert_parses("data:  a\ndata\ndata: data: b\n\n", [Message("", "", b" a\n\ndata: b")])

    def test_comments_unknown_fields_and_messages_without_data_are_ignored(self) -> None:
        self.assert_parses(":\n\nevent: reset\n\n: data: a\nretry: 5\ndata: b\n\n", [Message("", "", b"b")])

    def test_an_id_lasts_until_the_next_valid_one(self) -> None:
        self.assert_parses("id: 1\ndata: a\n\nid: \0\ndata: b\n\n", [Message("", "1", b"a"), Message("", "1", b"b")])

    def test_the_line_breaks_of_unicode_are_data(self) -> None:
        data = "a\u2028\u2029\x85\v\f\x1cid: b"
        self.assert_parses(f"data: {data}\n\n", [Message("", "", data.encode())])

    def test_a_message_without_its_empty_line_is_not_returned(self) -> None:
        self.assert_parses("data: a\r\n\r\ndata: b\r\n", [Message("", "", b"a")])
