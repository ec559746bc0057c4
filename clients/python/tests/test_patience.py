"""How long an attempt waits, in virtual time."""

import unittest

from causet.patience import Limits, Patience


def expiry(has_alternative: bool, sent: int, per_second: int) -> int:
    """The second at which an attempt expires. It sends `sent` bytes at once, then receives `per_second` each second."""
    patience, now = Patience(Limits(2, 60, has_alternative), 0), 0
    patience.sent(sent, now)
    while patience.left(now) > 1:
        now += 1
        if per_second:
            patience.received(per_second, now)
    return int(now + patience.left(now))


class Expiry(unittest.TestCase):
    def test_a_large_request_gets_more_time_but_leaves_some_for_the_next_node(self) -> None:
        self.assertEqual([expiry(True, 100, 0), expiry(True, 1_000_000, 0), expiry(False, 1_000_000, 0)], [2, 6, 10])

    def test_a_trickle_is_abandoned_only_for_another_node_or_at_the_deadline(self) -> None:
        self.assertEqual([expiry(True, 100, 1), expiry(True, 100, 10_000), expiry(False, 100, 1)], [2, 60, 60])
