"""Renders the real page from invented results. Run in scripts/: python3 -B -m unittest benchmarks.test_page"""

import unittest
from pathlib import Path
from xml.etree import ElementTree

from . import figures, page, targets
from . import results as raw
from .markdown import replace_block
from .results import BARE, CAUSET, ETCD, LOADS, SECTIONS, WEBDIS, Results

PAGE = (Path(__file__).parents[2] / page.PAGE).read_text(encoding="utf-8")
README = "before\n<!-- benchmark: headline -->\nstale\n<!-- /benchmark -->\nafter\n"


def samples(*cpu_us: float) -> list[raw.Sample]:
    return [raw.Sample(cpu_us=cpu, rate=1e6 / cpu, p50_us=cpu, p99_us=9 * cpu) for cpu in cpu_us]


def overload(is_good: bool) -> raw.Overload:
    latency = {"p50": 900.0, "p99": 9_000.0, "max": 2e6}
    return raw.Overload(
        sheds=True, on_disk=False, seconds=60, connections=4_000, node_cores=1, generator_cores=1,
        sustainable_rate=10, factor=2, generator_cpu_share=0.5,
        succeeded=600, refused=600 * is_good, failed=0, unsent=600 * (not is_good),
        accepted_us=latency, refusals_us=latency if is_good else {},
        bytes_before=1 << 20, peak_bytes_halfway=2 << 20, peak_bytes=(3 if is_good else 5) << 20, allowed_bytes=4 << 20,
        gauges={"causet_mailbox_depth": raw.Gauge(peak=1, limit=2)},
        agreement_seconds=0.1 if is_good else None, patience_seconds=30,
    )


def invented(causet: float, has_redis: bool = True) -> Results:
    """Results in which each cost is `causet` units for causet, 2 for Redis and 40 for etcd."""
    factors = {CAUSET: causet, ETCD: 40} | ({WEBDIS: 2} if has_redis else {})
    rounds = {name: samples(10 * it, 20 * it, 30 * it) for name, it in ({BARE: 1.0} | factors).items()}
    costs = raw.Costs(seconds=1, samples={name: dict.fromkeys(LOADS, it) for name, it in rounds.items()})
    missing = {} if has_redis else {WEBDIS: "no webdis"}
    setup = raw.Setup(date="2000-01-01", machine="an abacus", versions=["causet 0"], settings={ETCD: "Defaults"}, missing=missing)
    resident = {name: raw.Resident(writer=100 * it, peer=100 * it) for name, it in factors.items()}
    sizes = [raw.ValueSize(size=100, samples=samples(10)), raw.ValueSize(size=1_000, samples=samples(50 * causet))]
    return Results(
        setups=dict.fromkeys(SECTIONS, setup),
        requests=costs,
        clusters=costs,
        visibility={name: [raw.Delays(from_acknowledgement_us=[it], from_request_us=[it], reads=[1])] for name, it in factors.items()},
        keys=raw.Keys(count=100, few_count=1, settle_seconds=5, resident=resident, many=rounds[CAUSET], few=rounds[BARE]),
        values=raw.Values(keys=1, connections=1, sizes=sizes),
        overload=[overload(causet < 2)],
    )


class PageTest(unittest.TestCase):
    def test_verdicts_follow_the_figures(self) -> None:
        self.assertEqual({it.is_met for it in targets.verdicts(invented(1.1))}, {True})
        self.assertEqual({it.is_met for it in targets.verdicts(invented(5))}, {False})

    def test_a_loss_is_reported(self) -> None:
        files = page.render(invented(5), PAGE, README)
        self.assertIn("| CPU, PUT, 1 connection | 5.00 B | 2.00 B | 3 B | **No** |", files[page.PAGE])
        self.assertIn("need 5.00 for a GET", " ".join(files[page.README].split()))

    def test_a_missing_peer_is_named_and_decides_nothing(self) -> None:
        files = page.render(invented(1.1, has_redis=False), PAGE, README)
        self.assertIn("Redis + webdis is left out: no webdis.", files[page.PAGE])
        self.assertIn("| Redis' | Unknown |", files[page.PAGE])
        self.assertNotIn("Redis", files[page.README])

    def test_a_second_run_leaves_nothing_of_the_first(self) -> None:
        first = page.render(invented(5), PAGE, README)
        second = page.render(invented(1.1), first[page.PAGE], first[page.README])
        self.assertEqual(second, page.render(invented(1.1), PAGE, README))
        self.assertRegex(second[page.README], r"(?s)\Abefore\n.*\nafter\n\Z")

    def test_a_block_without_its_end_marker_is_refused(self) -> None:
        with self.assertRaises(ValueError):
            replace_block("<!-- benchmark: a -->\nprose\n<!-- benchmark: b -->\n<!-- /benchmark -->", "a", "")

    def test_ratios_are_taken_within_rounds(self) -> None:
        self.assertEqual(figures.cpu_ratio(samples(10, 40, 90), samples(10, 10, 45)), figures.Spread(2, 1, 4))

    def test_bars_are_proportional_and_an_outlier_is_cut(self) -> None:
        chart = ElementTree.fromstring(page.render(invented(3), PAGE, README)["docs/images/benchmark-requests.svg"])
        bare, causet, etcd, redis = (float(bar.attrib["width"]) for bar in chart.findall("{*}rect")[1:5])
        self.assertAlmostEqual(causet / bare, 3, places=1)
        self.assertAlmostEqual(redis / bare, 2, places=1)
        self.assertTrue(causet < etcd < 2 * causet)
        self.assertEqual(len(chart.findall("{*}path[@class='gap']")), len(LOADS))
