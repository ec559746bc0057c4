"""Renders the real page from invented results. Run in scripts/: python3 -B -m unittest benchmarks.test_page"""

import contextlib
import io
import tempfile
import unittest
import zlib
from collections import Counter
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

from local_cluster import Violation

from . import command, figures, page, pauses, results, rows, strings, summaries
from .markdown import find_block, replace_block
from .plan import Plan
from .results import (
    CAUSET,
    PUT_64,
    PUT_RATE,
    REDIS,
    SECTIONS,
    VALKEY,
    Results,
    Run,
    Section,
    Setup,
)

PAGE = (Path(__file__).parents[2] / page.PAGE).read_text(encoding="utf-8")
SUMMARIZED = (*summaries.HEADLINE_ROWS, results.FIXED_MEMORY, results.COUNTER_WITH_TTL, results.PAGE_TRAFFIC, results.SESSION_TRAFFIC)
README = "before\n<!-- benchmark: headline -->\nstale\n<!-- /benchmark -->\nafter\n"


def setup(missing: dict[str, str]) -> Setup:
    return Setup(date="2000-01-01", machine="an abacus", versions=["causet 0"], settings={}, missing=missing)


def invented(redis: float | None) -> Results:
    """Results in which each figure of Redis is `redis` times that of causet, and that of Valkey 3 times."""
    factors = {"causet": 1, VALKEY: 3} | ({REDIS: redis} if redis else {})
    units = {PUT_64: "µs", PUT_RATE: ""} | dict.fromkeys(SUMMARIZED, "")
    run: Run = {name: {column: [10 * it, 20 * it, 30 * it] for column in units} for name, it in factors.items()}
    circumstances = setup({} if redis else {REDIS: "not installed"})
    return {it: Section(setup=circumstances, units=units, runs=[run] if it == "pauses" else [run, run]) for it in SECTIONS}


def measured(*ratios: float) -> Section:
    """A section whose passes give these ratios, in turn for the two runs."""
    passes = iter(ratios)
    plan = Plan("costs", Path("causet"), scale=1, passes_max=len(ratios) // 2, setup=setup({}))
    with contextlib.redirect_stderr(io.StringIO()):
        return plan.until_agreed({PUT_64: "µs"}, lambda: {CAUSET: {PUT_64: [1]}, REDIS: {PUT_64: [next(passes)]}})


class PageTest(unittest.TestCase):
    def test_a_loss_is_reported(self) -> None:
        files = page.render(invented(0.5), PAGE, README)
        self.assertIn("| causet | 20.0 µs | 20.0 |", files[page.PAGE])
        self.assertIn("| Redis | × 0.50 | × 0.50 |", files[page.PAGE])
        self.assertIn("| × 0.33, ahead | × 2.00, behind |", files[page.README])

    def test_the_headline_is_that_of_the_deployed_site(self) -> None:
        deployed = invented(4)["deployed"]
        deployed["runs"] = [deployed["runs"][0] | {"the home": {"capacity": [1]}}]
        readme = page.render(invented(0.5) | {"deployed": deployed}, PAGE, README)[page.README]
        self.assertIn("| causet | against Valkey | against Redis |\n", readme)
        self.assertIn("| × 0.33, ahead | × 0.25, ahead |", readme)

    def test_a_small_difference_is_no_win(self) -> None:
        self.assertIn("× 0.95, about equal", page.render(invented(1.05), PAGE, README)[page.README])

    def test_a_failed_section_is_reported_and_the_others_are_saved(self) -> None:
        works = mock.Mock(return_value=invented(2)["costs"])
        measurements = {"costs": works, "sites": mock.Mock(side_effect=KeyError), "memory": works}
        with (
            tempfile.TemporaryDirectory() as directory,
            mock.patch.dict(command.MEASUREMENTS, measurements),
            contextlib.redirect_stdout(io.StringIO()),
            contextlib.redirect_stderr(io.StringIO()),
            self.assertLogs(level="ERROR"),
        ):
            file = Path(directory, "results.json")
            self.assertEqual(command.measure([*measurements], mock.Mock(), {}, file), ["sites"])
            self.assertEqual([*results.read(file)], ["costs", "memory"])

    def test_a_failed_row_is_named_and_its_section_keeps_the_others(self) -> None:
        def broken() -> rows.Figures:
            yield REDIS, "capacity", 1
            raise Violation("no container")

        def all_rows() -> rows.Figures:
            yield from rows.isolated(plan, ["capacity"], broken())
            yield from [(REDIS, "CPU", 10), ("causet", "CPU", 20)]

        plan = Plan("strings", Path("causet"), scale=1, passes_max=1, setup=setup({}))
        with contextlib.redirect_stderr(io.StringIO()), self.assertLogs(level="ERROR"):
            section = rows.section_of(plan, {"capacity": "pages", "CPU": "µs"}, all_rows())
        self.assertTrue(command.has_failed_rows(section))
        self.assertIn("|---|\n| CPU | 10.0 µs | 20.0 µs | × 2.00 |\n\n“capacity” is left out", page.section_text(section, "strings"))

    def test_a_missing_peer_is_named_and_decides_nothing(self) -> None:
        files = page.render(invented(None), PAGE, README)
        self.assertIn("Redis is left out: not installed.", " ".join(files[page.PAGE].split()))
        self.assertNotIn("Redis", files[page.README])
        self.assertIn("| causet | against Valkey |", files[page.README])

    def test_a_second_run_leaves_nothing_of_the_first(self) -> None:
        first = page.render(invented(5), PAGE, README)
        second = page.render(invented(1.1), first[page.PAGE], first[page.README])
        self.assertEqual(second, page.render(invented(1.1), PAGE, README))
        self.assertRegex(second[page.README], r"(?s)\Abefore\n.*\nafter\n\Z")

    def test_some_sections_leave_the_others_and_their_origins(self) -> None:
        whole = page.render(invented(5), PAGE, README)[page.PAGE]
        section = invented(2)["memory"]
        section["setup"]["date"] = "2001-01-01"
        files = page.render({"memory": section}, whole, README)
        self.assertEqual(list(files), [page.PAGE])
        changed = [it for it in SECTIONS if find_block(files[page.PAGE], it)[1] != find_block(whole, it)[1]]
        self.assertEqual(changed, ["memory"])
        origins, _ = page.parse_setup(find_block(files[page.PAGE], "setup")[1])
        self.assertEqual({it: origins[it][3:7] for it in SECTIONS}, dict.fromkeys(SECTIONS, "2000") | {"memory": "2001"})

    def test_no_results_leave_the_page_as_it_is(self) -> None:
        self.assertEqual(page.render({}, PAGE, README), {page.PAGE: PAGE})

    def test_pauses_are_absolute_maxima_beside_the_broken_links(self) -> None:
        run: Run = {pauses.EXPIRY: {"causet": [4, 900], "Redis": [25, 1], pauses.STEP: [3.2], pauses.BREAKS: [2]}}
        text = page.section_text(Section(setup=setup({}), units=pauses.UNITS, runs=[run]), "pauses")
        self.assertIn("| mass expiry | 900 ms | 25.0 ms | 3.20 ms | 2 |", text)

    def test_strings_have_a_row_for_each_quantity(self) -> None:
        run: Run = {"Redis": {"memory": [400], "CPU": [10, 20]}, "causet": {"memory": [200], "CPU": [20, 60]}}
        section = Section(setup=setup({}), units={"memory": "bytes", "CPU": "µs"}, runs=[run])
        text = page.render({"strings": section}, PAGE, README)[page.PAGE]
        self.assertIn("| memory | 400 bytes | 200 bytes | × 0.50 |\n| CPU | 15.0 µs | 40.0 µs | × 2.50 (2.00 to 3.00) |", text)

    def test_rows_with_other_subjects_get_a_table_with_its_own_unit(self) -> None:
        run: Run = {"Redis": {"HGET": [10]}, "causet": {"HGET": [20]}, "unsharded": {"SET": [30]}, "sharded": {"SET": [45]}}
        text = page.section_text(Section(setup=setup({}), units={"HGET": "µs", "SET": "µs"}, runs=[run]), "collections")
        self.assertIn("| HGET | 10.0 µs | 20.0 µs | × 2.00 |\n\n|  | unsharded | sharded | ratio |", text)
        self.assertIn("| SET | 30.0 µs | 45.0 µs | × 1.50 |", text)

    def test_rows_are_selected_by_pattern_and_redis_has_none_for_http(self) -> None:
        self.assertEqual(strings.select([], is_beside_redis=False), [*strings.BESIDE_A_BUILD.values()])
        self.assertEqual(len(strings.select(["http-*", "set"], is_beside_redis=False)), 3)
        with self.assertRaises(Violation):
            strings.select(["http-*", "set"], is_beside_redis=True)

    def test_samples_compress_like_real_values(self) -> None:
        for shape, low, high in (strings.PICKLED_PAGES, 0.2, 0.37), (strings.SESSION_20K, 0.2, 0.37), (strings.RANDOM_20K, 1, 1.01):
            share = sum(len(zlib.compress(it)) for it in shape.values) / sum(map(len, shape.values))
            self.assertTrue(low <= share <= high, f"{shape} keeps {share} of its size")

    def test_the_longest_step_is_bounded_by_the_highest_bucket_of_any_actor(self) -> None:
        buckets = {"store": {"0.001": 7, "0.002": 8, "0.004": 8, "+Inf": 8}, "view": {"0.001": 3, "0.002": 3, "0.004": 3, "+Inf": 3}}
        series = 'causet_actor_step_seconds_bucket{{actor="{}",le="{}"}}'
        increases = Counter({series.format(actor, bound): count for actor, it in buckets.items() for bound, count in it.items()})
        self.assertEqual(pauses.longest_step_ms(increases), 2)
        self.assertIsNone(pauses.longest_step_ms(Counter()))

    def test_a_block_without_its_end_marker_is_refused(self) -> None:
        with self.assertRaises(ValueError):
            replace_block("<!-- benchmark: a -->\nprose\n<!-- benchmark: b -->\n<!-- /benchmark -->", "a", "")

    def test_ratios_are_taken_within_rounds(self) -> None:
        self.assertEqual(figures.ratio({CAUSET: {PUT_64: [10, 10, 45]}, REDIS: {PUT_64: [10, 40, 90]}}, REDIS, PUT_64), 2)

    def test_runs_are_extended_until_they_agree_and_keep_every_pass(self) -> None:
        section = measured(2, 3, 3, 2, 9, 9)
        self.assertEqual([run[REDIS][PUT_64] for run in section["runs"]], [[2, 3], [3, 2]])

    def test_the_page_says_how_far_runs_differ_that_never_agree(self) -> None:
        self.assertIn("differ by up to 50 %", summaries.noise({"costs": measured(2, 3, 2, 3)}))

    def test_bars_are_proportional(self) -> None:
        chart = ElementTree.fromstring(page.render(invented(2), PAGE, README)[page.CHART])
        causet, valkey, redis = (float(bar.attrib["width"]) for bar in chart.findall("{*}rect")[1:4])
        self.assertAlmostEqual(valkey / causet, 3, places=1)
        self.assertAlmostEqual(redis / causet, 2, places=1)
