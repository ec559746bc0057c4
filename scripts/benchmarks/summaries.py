"""Derives the texts that sum up the sections: the headline, the table for sizing, and the noise."""

import statistics

from . import figures
from .markdown import blocks, number, paragraph, table
from .results import (
    CAUSET,
    COUNTER_WITH_TTL,
    FIXED_MEMORY,
    PAGE_CPU,
    PAGE_MEMORY,
    PAGE_TRAFFIC,
    SESSION_CPU,
    SESSION_MEMORY,
    SESSION_TRAFFIC,
    Results,
    Run,
    Section,
)

SIZING_SECTIONS = {"deployed", "strings", "small-keys", "large"}
# The rows of `deployed` that the README shows: their names in the headline and in the chart.
HEADLINE_ROWS = {
    SESSION_CPU: ("CPU to save a session of 230 bytes", "Session: CPU of a save"),
    SESSION_MEMORY: ("Memory for that session", "Session: memory"),
    PAGE_CPU: ("CPU to read a cached page of 100 KB", "Page: CPU of a read"),
    PAGE_MEMORY: ("Memory for a cached page of 20 to 100 KB", "Page: memory"),
}


def of_causet(section: Section, column: str) -> float:
    run = figures.pooled(section)
    return statistics.median(run[CAUSET if CAUSET in run else "causet"][column])


def verdict(ratio: float) -> str:
    """A difference within the tolerance of the measurement counts for neither side."""
    if max(ratio, 1 / ratio) <= 1 + figures.TOLERANCE:
        return "about equal"
    return "ahead" if ratio < 1 else "behind"


def headline_run(deployed: Section) -> Run:
    """The subjects that have the headline's rows. The section's table of capacity has others."""
    return {name: it for name, it in figures.pooled(deployed).items() if it.keys() >= HEADLINE_ROWS.keys()}


def headline(deployed: Section) -> str:
    run = headline_run(deployed)
    peers = [it for it in run if it != "causet"]

    def against(peer: str, column: str) -> str:
        pair: Run = {it: run[it] for it in (peer, "causet")}
        ratio = figures.ratio(pair, "causet", column)
        return f"× {ratio:.2f}, {verdict(ratio)}"

    rows = (
        [name, f"{number(of_causet(deployed, column))} {deployed['units'][column]}", *(against(it, column) for it in peers)]
        for column, (name, _) in HEADLINE_ROWS.items()
    )
    intro = (
        "These are the costs of an application's work on a site of three nodes with data directories, and on a primary and two"
        " replicas with append-only files. CPU time is the sum of the three, and memory is that of each."
    )
    return blocks(paragraph(intro), table(["", "causet", *(f"against {it}" for it in peers)], rows))


def sizing(results: Results) -> str:
    def memory(section: str, column: str) -> str:
        return f"{2 * of_causet(results[section], column) / 1_000:.1f} GB for each node"

    def traffic(section: str, column: str, megabits: float) -> str:
        return f"{number(of_causet(results[section], column) * megabits)} Mbit/s for each remote owner"

    rows = [
        ["The process itself", f"{of_causet(results['deployed'], FIXED_MEMORY):.0f} MB for each node"],
        ["A million sessions of 230 bytes", memory("deployed", SESSION_MEMORY)],
        ["A million counters", memory("small-keys", COUNTER_WITH_TTL)],
        ["A million pages of 20 to 100 KB", memory("deployed", PAGE_MEMORY)],
        ["1,000 saves of such a session a second", traffic("strings", SESSION_TRAFFIC, 8 * 1_000 / 1e6)],
        ["100 pages of 100 KB a second", traffic("large", PAGE_TRAFFIC, 8 * 100 * 1_000 / 1e6)],
    ]
    return table(["for", "provide"], rows)


def noise(results: Results) -> str:
    repeated = {name: it for name, it in results.items() if len(it["runs"]) > 1 and it["runs"][0]}
    rounds = [len(values) for it in repeated.values() for row in figures.pooled(it).values() for values in row.values()]
    shares = {name: 100 * figures.disagreement(it) for name, it in repeated.items()}
    worst = max(shares, key=lambda name: shares[name])
    return paragraph(
        f"In the sections with two runs, a figure has {min(rounds)} to {max(rounds)} rounds. The ratios of two runs differ by up to"
        f" {statistics.median(shares.values()):.0f} % in the median section, and {shares[worst]:.0f} % in `{worst}`."
    )
