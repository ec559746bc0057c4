"""Derives the texts that sum up the sections: the headline, the table for sizing, and the noise."""

import statistics

from . import figures
from .markdown import blocks, number, paragraph, quantity, table
from .results import (
    AT_HOME,
    ATTEMPTS,
    CAUSET,
    COUNTER_WITH_TTL,
    FIXED_MEMORY,
    PAGE_CPU,
    PAGE_MEMORY,
    PAGE_TRAFFIC,
    READ_RATE,
    REDIS,
    REMOTE_SAVE_TIME,
    SAVE_RATE,
    SAVES_IN_PARTITION,
    SESSION_CPU,
    SESSION_MEMORY,
    SESSION_TRAFFIC,
    VALKEY,
    Results,
    Run,
    Section,
)

# The rows of `deployed` that users need, with their labels. They stand in the summary of the
# performance page and in the README, and not among the other benchmarks.
GAIN_ROWS = {
    REMOTE_SAVE_TIME: "Time to save a session in the second region, 80 ms away",
    SAVES_IN_PARTITION: f"Saves that succeed during a partition, out of {2 * ATTEMPTS}",
}
THROUGHPUT_ROWS = {READ_RATE: "Session reads per second", SAVE_RATE: "Session saves per second"}
PRICE_ROWS = {
    SESSION_CPU: "CPU time to save a session of 230 bytes",
    SESSION_MEMORY: "Memory for a session of 230 bytes",
    PAGE_CPU: "CPU time to read a cached page of 100 KB",
    PAGE_MEMORY: "Average memory for a cached page of 20 to 100 KB, which causet compresses",
}
# Indexed by the name of a block of the performance page.
SUMMARY_BLOCKS = {"gain": GAIN_ROWS, "throughput": THROUGHPUT_ROWS, "price": PRICE_ROWS}
HEADLINE_ROWS = GAIN_ROWS | THROUGHPUT_ROWS | PRICE_ROWS
MORE_IS_BETTER = {SAVES_IN_PARTITION, *THROUGHPUT_ROWS}
# The columns that the table for sizing needs, by section.
SIZING_COLUMNS = {
    "deployed": {FIXED_MEMORY, SESSION_MEMORY, PAGE_MEMORY},
    "small-keys": {COUNTER_WITH_TTL},
    "strings": {SESSION_TRAFFIC},
    "large": {PAGE_TRAFFIC},
}


def of_causet(section: Section, column: str) -> float:
    run = figures.pooled(section)
    return statistics.median(run[CAUSET if CAUSET in run else "causet"][column])


def better(run: Run, peer: str, column: str) -> str:
    """Names the winner. A difference within the tolerance of the measurement counts for neither side."""
    ratio = figures.ratio({it: run[it] for it in (peer, "causet")}, "causet", column)
    if 1 / (1 + figures.TOLERANCE) <= ratio <= 1 + figures.TOLERANCE:
        return "about equal"
    return "causet" if (ratio > 1) == (column in MORE_IS_BETTER) else peer


def headline(deployed: Section) -> str | None:
    """Compares causet with Redis, or else with Valkey. Returns `None` without both, or if a row has failed."""
    run, units = figures.pooled(deployed), deployed["units"]
    peers = [it for it in (REDIS, VALKEY) if it in run]
    if not peers or not units.keys() >= HEADLINE_ROWS.keys():
        return None
    peer = peers[0]

    def figure(subject: str, column: str) -> str:
        return quantity(statistics.median(run[subject][column]), units[column])

    def cells(column: str) -> list[str]:
        ours = figure(AT_HOME if column in THROUGHPUT_ROWS else "causet", column)
        return [ours, figure(peer, column), better(run, peer, column)] if column in run[peer] else [ours, "not measured", ""]

    rows = [
        [group if index == 0 else "", label, *cells(column)]
        for group, labels in (("Two regions", GAIN_ROWS), ("Throughput", THROUGHPUT_ROWS), ("Price", PRICE_ROWS))
        for index, (column, label) in enumerate(labels.items())
    ]
    cores = deployed["setup"]["machine"].partition(", ")[0]
    method = (
        f"With two regions, each region has one node, and the {peer} primary is in the first region. For throughput and price, each"
        " store has three nodes with disks in one region. CPU time is the sum of the three nodes, and memory is per node."
        f" All nodes and the load generator share {cores}."
    )
    return blocks(table(["", "measurement", "causet", peer, "better"], rows), paragraph(method))


def sizing(results: Results) -> str | None:
    """Returns `None` if a section or a row is missing."""
    if not all(name in results and results[name]["units"].keys() >= columns for name, columns in SIZING_COLUMNS.items()):
        return None

    def memory(section: str, column: str) -> str:
        return f"{2 * of_causet(results[section], column) / 1_000:.1f} GB of memory on each node"

    def traffic(section: str, column: str, megabits: float) -> str:
        return f"{number(of_causet(results[section], column) * megabits)} Mbit/s to each node in another region"

    rows = [
        ["The process without data", f"{of_causet(results['deployed'], FIXED_MEMORY):.0f} MB of memory on each node"],
        ["A million sessions of 230 bytes", memory("deployed", SESSION_MEMORY)],
        ["A million counters", memory("small-keys", COUNTER_WITH_TTL)],
        ["A million cached pages of 20 to 100 KB", memory("deployed", PAGE_MEMORY)],
        ["Saving 1,000 sessions of 230 bytes per second", traffic("strings", SESSION_TRAFFIC, 8 * 1_000 / 1e6)],
        ["Writing 100 pages of 100 KB per second", traffic("large", PAGE_TRAFFIC, 8 * 100 * 1_000 / 1e6)],
    ]
    return table(["workload", "needs"], rows)


def noise(results: Results) -> str:
    repeated = {name: it for name, it in results.items() if len(it["runs"]) > 1 and it["runs"][0]}
    rounds = [len(values) for it in repeated.values() for row in figures.pooled(it).values() for values in row.values()]
    shares = {name: 100 * figures.disagreement(it) for name, it in repeated.items()}
    worst = max(shares, key=lambda name: shares[name])
    return paragraph(
        f"In the sections with two runs, a figure has {min(rounds)} to {max(rounds)} rounds. The ratios of two runs differ by up to"
        f" {statistics.median(shares.values()):.0f} % in the median section, and {shares[worst]:.0f} % in `{worst}`."
    )
