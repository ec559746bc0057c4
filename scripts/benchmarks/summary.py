"""Renders the parts that span all sections: the headline, the targets and the setup."""

from . import figures, targets
from .markdown import blocks, listing, number, paragraph, table, with_range
from .results import (
    CAUSET,
    ETCD,
    GET_64,
    LOADS,
    PUT_1,
    PUT_64,
    REDIS,
    WEBDIS,
    Costs,
    Results,
)

IN_A_SENTENCE = {GET_64: "a GET at 64 connections", PUT_64: "a PUT at 64 connections", PUT_1: "a PUT at one connection"}
PEERS = {
    WEBDIS: "Redis with two replicas behind the HTTP gateway webdis",
    REDIS: "Redis by its own protocol",
    ETCD: "etcd, which also syncs each write to disk,",
}


def headline(costs: Costs) -> str:
    """States only figures, so that the sentences hold whichever subject is ahead."""
    ours = [f"{number(figures.cost(costs, CAUSET, load).median)} for {IN_A_SENTENCE[load]}" for load in LOADS]
    sentences = [f"If a bare HTTP handler needs one unit of CPU time for a request, three replicas in memory together need {listing(ours)}."]
    for name, words in PEERS.items():
        if name in costs["samples"]:
            sentences.append(f"{words} needs {listing([number(figures.cost(costs, name, load).median) for load in LOADS])}.")
    return paragraph(" ".join(sentences))


def targets_table(results: Results) -> str:
    words = {True: "Yes", False: "**No**", None: "Unknown"}
    rows = [[it.what, it.causet, it.redis, it.target, words[it.is_met]] for it in targets.verdicts(results)]
    return table(["measurement", CAUSET, WEBDIS, "target: at most", "met"], rows)


def against_webdis(costs: Costs) -> str:
    if WEBDIS not in costs["samples"]:
        return ""
    rows = []
    for load in LOADS:
        ratio = figures.cpu_ratio(costs["samples"][CAUSET][load], costs["samples"][WEBDIS][load])
        rows.append(f"{with_range(ratio)} for {IN_A_SENTENCE[load]}")
    return paragraph(f"The CPU time of causet, divided by that of Redis with webdis in the same round, is {listing(rows)}.")


def setup(results: Results) -> str:
    """Names the sections of each run if the results come from several."""
    runs: dict[str, list[str]] = {}
    settings: dict[str, str] = {}
    for section, it in results["setups"].items():
        runs.setdefault(f"on {it['date']} with {listing(it['versions'])}. The machine has {it['machine']}.", []).append(f"`{section}`")
        settings |= it["settings"]
    origins = [paragraph(f"Measured {f'({listing(names)}) ' * (len(runs) > 1)}{run}") for run, names in runs.items()]
    ours = "causet", "Default settings. The subjects with “sync” have `--data-dir` and that value of `--sync`"
    return blocks(*origins, table(["subject", "settings"], [ours, *settings.items()]))
