"""When a watch surveys the other nodes, in virtual time."""

from __future__ import annotations

import unittest

from causet.node_choice import NodeChoice


def surveys(counts: list[int]) -> list[int]:
    """Returns the seconds at which surveys begin, given one count for each second."""
    choice = NodeChoice()
    return [second for second, count in enumerate(counts) if choice.observe(count, second)]


class Surveys(unittest.TestCase):
    def test_a_survey_needs_two_high_counts_in_a_row(self) -> None:
        self.assertEqual(surveys([0, 1] * 100), [])
        self.assertEqual(surveys([0, 1, 1]), [2])

    def test_the_pauses_of_a_long_outage_grow_up_to_a_limit(self) -> None:
        self.assertEqual(surveys([1] * 2200), [1, 31, 91, 211, 451, 931, 1531, 2131])

    def test_a_lasting_rise_is_surveyed_before_the_pause_is_over(self) -> None:
        self.assertEqual(surveys([1, 1, 2, 1, 2, 2, 2, 2]), [1, 5])

    def test_a_rise_is_measured_from_the_lowest_count_since_the_last_survey(self) -> None:
        self.assertEqual(surveys([2, 2, 1, 1, 2, 2]), [1, 5])

    def test_a_count_of_zero_ends_the_surveys_and_resets_the_pause(self) -> None:
        self.assertEqual(surveys([1] * 100 + [0] * 900 + [1] * 40), [1, 31, 91, 1001, 1031])


class BetterNodes(unittest.TestCase):
    def test_only_a_lower_count_is_better_and_the_lowest_comes_first(self) -> None:
        self.assertEqual(NodeChoice.better_nodes(2, {"a": 1, "b": 2, "c": 0, "d": 3, "e": 1}), ["c", "a", "e"])

    def test_no_node_is_better_while_one_member_is_down(self) -> None:
        self.assertEqual(NodeChoice.better_nodes(1, {"a": 1, "b": 1}), [])
