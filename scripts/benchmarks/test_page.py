"""Renders the real pages from invented results. Run in scripts/: python3 -B -m unittest benchmarks.test_page"""

import contextlib
import io
import json
import re
import tempfile
import unittest
import zlib
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

from local_cluster import REPOSITORY, Violation

from . import (
    command,
    deployed,
    figures,
    large_values,
    page,
    pauses,
    regions,
    results,
    rows,
    sites,
    strings,
    summaries,
    waiters,
)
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

README = "before\n<!-- benchmark: headline -->\nstale\n<!-- /benchmark -->\nafter\n"
PAGES = page.read(REPOSITORY) | {page.README: README}
SIZING_COLUMNS = results.COUNTER_WITH_TTL, results.PAGE_TRAFFIC, results.SESSION_TRAFFIC


def setup(missing: dict[str, str]) -> Setup:
    return Setup(date="2000-01-01", machine="an abacus, 9 beads", versions=["causet 0"], settings={}, missing=missing)


def invented_site(redis: float | None, failing: str = "") -> Section:
    """Runs `deployed.measure` without servers, so the section has its real rows, units and subjects."""
    factors: dict[str, float] = {VALKEY: 3, "causet": 1, sites.HOME: 1_000, sites.RELAY: 500}
    if redis:
        factors[REDIS] = redis
    pair, all_stores = [REDIS, "causet"], [REDIS, VALKEY, "causet"]
    plan = Plan("deployed", Path("causet"), scale=1, passes_max=1, setup=setup({} if redis else {REDIS: "not installed"}))

    def made_up(titles: Iterable[str], subjects: Sequence[str]) -> rows.Figures:
        for title in titles:
            yield from ((name, title, it * factors[name]) for it in (10, 20, 30) for name in subjects if name in factors)
            if title == failing:
                raise Violation("no figure")

    with (
        mock.patch.multiple(
            deployed,
            has_programs=lambda *_: True,
            measure_costs=lambda _: made_up(deployed.CPU_ROWS | deployed.DISK_ROWS, all_stores),
            measure_sessions=lambda _: made_up([results.SESSION_MEMORY, results.FIXED_MEMORY], all_stores),
            measure_pages=lambda _: made_up([results.PAGE_MEMORY], all_stores),
            measure_windows=lambda _: made_up([deployed.WINDOW_MEMORY], all_stores),
            measure_capacity=lambda _: made_up(deployed.CAPACITY_ROWS, [sites.HOME, sites.RELAY]),
        ),
        mock.patch.object(regions, "figures", return_value=rows.isolated(plan, regions.UNITS, made_up(regions.UNITS, pair))),
        mock.patch.object(waiters, "figures", return_value=made_up(waiters.UNITS, pair)),
        contextlib.redirect_stderr(io.StringIO()),
    ):
        return deployed.measure(plan)


def invented(redis: float | None) -> Results:
    """Results in which each figure of Redis is `redis` times that of causet, and that of Valkey 3 times."""
    factors = {"causet": 1, VALKEY: 3} | ({REDIS: redis} if redis else {})
    units = {PUT_64: "µs", PUT_RATE: ""} | dict.fromkeys(SIZING_COLUMNS, "")
    run: Run = {name: {column: [10 * it, 20 * it, 30 * it] for column in units} for name, it in factors.items()}
    circumstances = setup({} if redis else {REDIS: "not installed"})
    sections = {it: Section(setup=circumstances, units=units, runs=[run] if it == "pauses" else [run, run]) for it in SECTIONS}
    return sections | {"deployed": invented_site(redis)}


def measured(*ratios: float) -> Section:
    """A section whose passes give these ratios, in turn for the two runs."""
    passes = iter(ratios)
    plan = Plan("costs", Path("causet"), scale=1, passes_max=len(ratios) // 2, setup=setup({}))
    with contextlib.redirect_stderr(io.StringIO()):
        return plan.until_agreed({PUT_64: "µs"}, lambda: {CAUSET: {PUT_64: [1]}, REDIS: {PUT_64: [next(passes)]}})


class PageTest(unittest.TestCase):
    def test_a_loss_is_reported(self) -> None:
        files = page.render(invented(0.5), PAGES)
        self.assertIn("| causet | 20.0 µs | 20.0 |", files[page.BENCHMARKS])
        self.assertIn("| Redis | × 0.50 | × 0.50 |", files[page.BENCHMARKS])
        self.assertIn("| 10.0 µs | 60.0 µs | 20.0 µs | × 6.00 (6.00 to 6.00) | × 2.00 (2.00 to 2.00) |", files[page.PERFORMANCE])
        self.assertIn("| 20.0 µs | 10.0 µs | Redis |", files[page.README])

    def test_the_headline_has_the_gain_the_throughput_and_the_price_of_the_deployed_site(self) -> None:
        readme = page.render(invented(0.5) | {"deployed": invented_site(4)}, PAGES)[page.README]
        expected = [
            "|  | measurement | causet | Redis | better |",
            "|---|---|---|---|---|",
            "| Two regions | Time to save a session in the second region, 80 ms away | 20.0 ms | 80.0 ms | causet |",
            "|  | Saves that succeed during a partition, out of 40 | 20 | 80 | Redis |",
            "| Throughput | Session reads per second | 20,000 | not measured |  |",
            "|  | Session saves per second | 20,000 | not measured |  |",
            "| Price | CPU time to save a session of 230 bytes | 20.0 µs | 80.0 µs | causet |",
            "|  | Memory for a session of 230 bytes | 20.0 bytes | 80.0 bytes | causet |",
        ]
        self.assertIn("\n".join(expected), readme)
        self.assertIn("share an abacus.", " ".join(readme.split()))

    def test_a_small_difference_is_no_win(self) -> None:
        for redis in 0.95, 1.05:
            self.assertEqual(page.render(invented(redis), PAGES)[page.README].count("| about equal |"), 6)

    def test_each_row_of_the_deployed_site_stands_on_one_page(self) -> None:
        files = page.render(invented(2), PAGES)
        details = find_block(files[page.BENCHMARKS], "deployed")[1]
        for column in invented_site(2)["units"]:
            label = summaries.HEADLINE_ROWS.get(column)
            counts = files[page.PERFORMANCE].count(f"| {label or column} |"), details.count(f"| {column} |")
            self.assertEqual(counts, (1, 0) if label else (0, 1), column)

    def test_a_whole_run_fills_every_block_of_the_real_files(self) -> None:
        marker = "<!-- benchmark: (.*?) -->"
        with tempfile.TemporaryDirectory() as directory:
            repository = Path(directory)
            for path, text in page.read(REPOSITORY).items():
                (repository / path).parent.mkdir(parents=True, exist_ok=True)
                stale = text
                for name in re.findall(marker, text):
                    stale = replace_block(stale, name, "OLD FIGURES")
                (repository / path).write_text(stale, encoding="utf-8")
            results.save(repository / "results.json", invented(2))
            written = page.write(results.read(repository / "results.json"), repository, repository)
            self.assertCountEqual(written, [repository / it for it in (*page.PAGES, page.CHART)])
            self.assertTrue(((repository / page.PERFORMANCE).parent / page.CHART_LINK).exists())
            for path, text in page.read(repository).items():
                for name in re.findall(marker, text):
                    self.assertNotIn(find_block(text, name)[1].strip(), ("", "OLD FIGURES"), f"{name} in {path}")

    def test_sizing_doubles_the_memory_and_needs_all_its_sections(self) -> None:
        whole = invented(2)
        whole["deployed"]["runs"][0]["causet"][results.SESSION_MEMORY] = [500, 500, 500]
        sizing = find_block(page.render(whole, PAGES)[page.PERFORMANCE], "sizing")[1]
        self.assertIn("| A million sessions of 230 bytes | 1.0 GB of memory", sizing)
        self.assertIn("| Writing 100 pages of 100 KB per second | 16.0 Mbit/s", sizing)
        del whole["large"]
        kept = find_block(page.render(whole, PAGES)[page.PERFORMANCE], "sizing")[1]
        self.assertEqual(kept, find_block(PAGES[page.PERFORMANCE], "sizing")[1])

    def test_a_failed_row_of_the_summary_is_named_and_the_readme_stays(self) -> None:
        for column, label in summaries.HEADLINE_ROWS.items():
            with self.subTest(column), self.assertLogs(level="ERROR"):
                files = page.render(invented(2) | {"deployed": invented_site(2, failing=column)}, PAGES)
                self.assertNotIn(page.README, files)
                self.assertIn(f"“{label}” was not measured.", " ".join(files[page.PERFORMANCE].split()))
                self.assertEqual(page.CHART_LINK in files[page.PERFORMANCE], column not in summaries.PRICE_ROWS)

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
        files = page.render(invented(None), PAGES)
        self.assertIn("Redis is left out: not installed.", " ".join(files[page.BENCHMARKS].split()))
        self.assertNotIn("Redis", files[page.README])
        self.assertIn("| causet | Valkey | better |", files[page.README])
        self.assertIn("| 20.0 ms | not measured |  |", files[page.README])

    def test_a_second_run_leaves_nothing_of_the_first(self) -> None:
        second = page.render(invented(1.1), page.render(invented(5), PAGES))
        self.assertEqual(second, page.render(invented(1.1), PAGES))
        self.assertRegex(second[page.README], r"(?s)\Abefore\n.*\nafter\n\Z")

    def test_some_sections_leave_the_others_and_their_origins(self) -> None:
        whole = page.render(invented(5), PAGES)
        section = invented(2)["memory"]
        section["setup"]["date"] = "2001-01-01"
        files = page.render({"memory": section}, whole)
        self.assertEqual(list(files), [page.BENCHMARKS])
        changed = [it for it in SECTIONS if find_block(files[page.BENCHMARKS], it)[1] != find_block(whole[page.BENCHMARKS], it)[1]]
        self.assertEqual(changed, ["memory"])
        origins, _ = page.parse_setup(find_block(files[page.BENCHMARKS], "setup")[1])
        self.assertEqual({it: origins[it][3:7] for it in SECTIONS}, dict.fromkeys(SECTIONS, "2000") | {"memory": "2001"})

    def test_no_results_leave_the_pages_as_they_are(self) -> None:
        self.assertEqual(page.render({}, PAGES), {page.BENCHMARKS: PAGES[page.BENCHMARKS]})

    def test_pauses_are_absolute_maxima_beside_the_broken_links(self) -> None:
        run: Run = {pauses.EXPIRY: {"causet": [4, 900], "Redis": [25, 1], pauses.STEP: [3.2], pauses.BREAKS: [2]}}
        text = page.section_text(Section(setup=setup({}), units=pauses.UNITS, runs=[run]), "pauses")
        self.assertIn("| mass expiry | 900 ms | 25.0 ms | 3.20 ms | 2 |", text)

    def test_strings_have_a_row_for_each_quantity(self) -> None:
        run: Run = {"Redis": {"memory": [400], "CPU": [10, 20]}, "causet": {"memory": [200], "CPU": [20, 60]}}
        section = Section(setup=setup({}), units={"memory": "bytes", "CPU": "µs"}, runs=[run])
        text = page.render({"strings": section}, PAGES)[page.BENCHMARKS]
        self.assertIn("| memory | 400 bytes | 200 bytes | × 0.50 |\n| CPU | 15.0 µs | 40.0 µs | × 2.50 (2.00 to 3.00) |", text)

    def test_rows_with_other_subjects_get_a_table_with_its_own_unit(self) -> None:
        run: Run = {"Redis": {"HGET": [10]}, "causet": {"HGET": [20]}, "unsharded": {"SET": [30]}, "sharded": {"SET": [45]}}
        text = page.section_text(Section(setup=setup({}), units={"HGET": "µs", "SET": "µs"}, runs=[run]), "collections")
        self.assertIn("| HGET | 10.0 µs | 20.0 µs | × 2.00 |\n\n|  | unsharded | sharded | sharded ÷ unsharded |", text)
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

    def test_the_manual_has_enough_text_for_the_largest_samples(self) -> None:
        self.assertEqual({len(it) for it in strings.PAGE_100K.values}, {100_000})
        self.assertEqual(len(json.loads(large_values.page())), large_values.BYTES)
        self.assertAlmostEqual(len(large_values.records()) / large_values.BYTES, 1, delta=0.05)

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
        self.assertIn("differ by up to 50 %", " ".join(summaries.noise({"costs": measured(2, 3, 2, 3)}).split()))

    def test_bars_are_proportional(self) -> None:
        chart = ElementTree.fromstring(page.render(invented(2), PAGES)[page.CHART])
        redis, valkey, causet = (float(bar.attrib["width"]) for bar in chart.findall("{*}rect")[1:4])
        self.assertAlmostEqual(valkey / causet, 3, places=1)
        self.assertAlmostEqual(redis / causet, 2, places=1)
