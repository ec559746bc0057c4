"""Derives the texts that draw on several sections: the headline, the table for sizing, and the noise."""

import statistics

from . import figures
from .markdown import number, paragraph, table
from .results import (
    CACHED_PAGE,
    CAUSET,
    COUNTER_WITH_TTL,
    GET_64,
    PAGE_TRAFFIC,
    PUT_64,
    PUT_RATE,
    REDIS,
    SAVED_SESSION,
    SESSION,
    SESSION_TRAFFIC,
    SHARDED,
    Results,
    Section,
)

HEADLINE_SECTIONS = {"costs", "redis-port", "memory", "small-keys", "scale-out"}
SIZING_SECTIONS = {"memory", "small-keys", "large"}


def of_causet(section: Section, column: str) -> float:
    run = figures.pooled(section)
    return statistics.median(run[CAUSET if CAUSET in run else "causet"][column])


def against_redis(section: Section, column: str) -> str:
    run = figures.pooled(section)
    own = figures.ratio(run, CAUSET if CAUSET in run else "causet", column)
    return f"{own / figures.ratio(run, REDIS if REDIS in run else 'Redis', column):.1f}"


def headline(results: Results) -> str:
    """States only figures, so that the sentences hold whichever subject is ahead."""
    costs, port, small = results["costs"], results["redis-port"], results["small-keys"]
    rates = figures.pooled(results["scale-out"])
    sentences = []
    if REDIS in figures.pooled(costs):
        sentences += [
            f"With three copies of the data, a read at the Redis port takes {against_redis(port, 'GET')} times the CPU of Redis itself,",
            f"and a write {against_redis(port, 'SET')} times.",
            f"Over HTTP, they take {against_redis(costs, GET_64)} and {against_redis(costs, PUT_64)} times.",
            f"A new session takes {against_redis(results['memory'], SESSION)} times Redis' memory,",
            f"a changed one {against_redis(small, SAVED_SESSION)} times, and a counter {against_redis(small, COUNTER_WITH_TTL)} times.",
        ]
    if CAUSET in rates:
        sentences.append(f"Twelve nodes serve {figures.ratio(rates, SHARDED, PUT_RATE):.1f} times as many PUTs as three.")
    return paragraph(" ".join(sentences))


def sizing(results: Results) -> str:
    def memory(section: str, column: str) -> str:
        return f"{2 * of_causet(results[section], column) / 1_000:.1f} GB for each node"

    def traffic(column: str, megabits: float) -> str:
        return f"{number(of_causet(results['large'], column) * megabits)} Mbit/s for each remote owner"

    rows = [
        ["A million sessions of 230 bytes", memory("small-keys", SAVED_SESSION)],
        ["A million counters", memory("small-keys", COUNTER_WITH_TTL)],
        ["A million pages of 10 KB", memory("memory", CACHED_PAGE)],
        ["1,000 new sessions a second", traffic(SESSION_TRAFFIC, 8 * 1_000 / 1e6)],
        ["100 pages of 100 KB a second", traffic(PAGE_TRAFFIC, 8 * 100 * 1_000 / 1e6)],
    ]
    return table(["for", "provide"], rows)


def noise(results: Results) -> str:
    repeated = {name: it for name, it in results.items() if len(it["runs"]) > 1 and it["runs"][0]}
    rounds = [len(values) for it in repeated.values() for row in figures.pooled(it).values() for values in row.values()]
    shares = {name: 100 * figures.disagreement(it) for name, it in repeated.items()}
    worst = max(shares, key=lambda name: shares[name])
    return paragraph(
        f"A figure has {min(rounds)} to {max(rounds)} rounds. The ratios of two runs differ by up to"
        f" {statistics.median(shares.values()):.0f} % in the median section, and {shares[worst]:.0f} % in `{worst}`."
    )
