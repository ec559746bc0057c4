"""Renders the text and the tables of each section."""

from collections.abc import Callable

from . import figures, targets
from .markdown import (
    blocks,
    duration,
    mebibytes,
    number,
    paragraph,
    percent,
    table,
    with_range,
)
from .results import (
    BARE,
    LOADS,
    Costs,
    Delays,
    Keys,
    Overload,
    Results,
    Sample,
    Values,
)


def speed(samples: list[Sample]) -> list[str]:
    """The cells for the CPU time, the throughput and the latency."""
    it = figures.typical(samples)
    return [f"{number(it['cpu_us'])} µs", f"{it['rate']:,.0f}", duration(it["p50_us"]), duration(it["p99_us"])]


SPEED = "CPU", "requests a second", "p50", "p99"


def costs(results: Costs) -> str:
    samples = results["samples"]
    parts = [f"Rounds: {len(samples[BARE][LOADS[0]])}, with {results['seconds']:g} s for each load."]
    for load in LOADS:
        rows = [[name, with_range(figures.cost(results, name, load)), *speed(samples[name][load])] for name in samples]
        parts.append(table([load, "CPU in B", *SPEED], rows))
    return blocks(*parts)


def visibility(results: dict[str, list[Delays]]) -> str:
    def row(name: str, rounds: list[Delays]) -> list[str]:
        from_request = [time for it in rounds for time in it["from_request_us"]]
        times = [with_range(figures.delay(rounds, rank)) for rank in (50, 99)]
        times += [number(figures.percentile(from_request, rank)) for rank in (50, 99)]
        at_once = sum(it["reads"].count(1) for it in rounds)
        return [name, *times, percent(at_once / len(from_request)), f"{len(from_request):,}"]

    header = ["subject", "µs from the acknowledgement, p50", "p99", "µs from the request, p50", "p99", "seen by the first read", "writes"]
    return table(header, [row(*entry) for entry in results.items()])


def keys(results: Keys) -> str:
    count, few = results["count"], results["few_count"]
    sizes = [[name, number(it["writer"]), number(it["peer"])] for name, it in results["resident"].items()]
    ratio = with_range(figures.cpu_ratio(results["many"], results["few"]))
    return blocks(
        paragraph(
            f"The growth of a process's resident memory, {results['settle_seconds']:g} s after {count:,} keys were "
            "written, divided by their number. The figures for Redis leave out webdis."
        ),
        table(["subject", "bytes at the writing node", "bytes at the larger peer"], sizes),
        paragraph(f"A PUT among {count:,} keys takes {ratio} times the CPU of a PUT among {few:,}. Rounds: {len(results['few'])}."),
        table(["keys", *SPEED], [[f"{few:,}", *speed(results["few"])], [f"{count:,}", *speed(results["many"])]]),
    )


def values(results: Values) -> str:
    steps = ["", *map(with_range, figures.growth(results))]
    rows = [[f"{entry['size']:,}", step, *speed(entry["samples"])] for entry, step in zip(results["sizes"], steps)]
    return blocks(
        paragraph(
            f"PUTs of {results['keys']} keys on {results['connections']} connections, with three replicas. The CPU time "
            f"is counted until the replicas agree. Rounds: {len(results['sizes'][0]['samples'])}."
        ),
        table(["bytes in the value", "CPU ÷ that of the row above", *SPEED], rows),
    )


def overload_method(runs: list[Overload]) -> str:
    others = runs[0]["generator_cores"]
    generator = f"has the other {'core' if others == 1 else f'{others} cores'}" if others else "shares it"
    return paragraph(
        f"Three replicas share one core, and the load generator {generator}. PUTs arrive on {runs[0]['connections']:,} connections, "
        "spread over the replicas. The sustainable rate is that of a closed loop on as many connections for a minute. "
        "An open loop then offers a multiple of it, and ignores `Retry-After`. Latency counts from "
        "a request's intended start. A request is never sent if no connection becomes free for it before the end."
    )


def overload_column(run: Overload) -> dict[str, str]:
    def share(count: int) -> str:
        return percent(count / targets.offered(run))

    def times(latency: dict[str, float]) -> str:
        return " / ".join(duration(latency[rank]) for rank in ("p50", "p99")) if latency else ""

    memory = run["bytes_before"], run["peak_bytes_halfway"], run["peak_bytes"]
    return {
        "Duration": f"{run['seconds']:g} s",
        "The generator's use of one core": percent(run["generator_cpu_share"]),
        "Sustainable PUTs a second": f"{run['sustainable_rate']:,.0f}",
        "Accepted PUTs a second": f"{run['succeeded'] / run['seconds']:,.0f}",
        "Accepted": share(run["succeeded"]),
        "Refused with 503": share(run["refused"]),
        "Failed": share(run["failed"]),
        "Never sent": share(run["unsent"]),
        "Latency of accepted PUTs, p50 / p99": times(run["accepted_us"]),
        "Latency of refusals, p50 / p99": times(run["refusals_us"]),
        "Resident memory: before / peak of the first half / peak": " / ".join(map(mebibytes, memory)),
        **{f"Peak of `{name}`; the limit is {it['limit']:,.0f}": f"{it['peak']:,.0f}" for name, it in run["gauges"].items()},
        "Time from the end of the load to equal digests": targets.agreement(run),
    }


def overload(runs: list[Overload]) -> str:
    columns = [overload_column(run) for run in runs]
    heads = [f"{run['factor']:g} ×, {targets.setting(run)}" for run in runs]
    return blocks(
        overload_method(runs),
        table(["offered rate and setting", *heads], [[name, *(it[name] for it in columns)] for name in columns[0]]),
        paragraph(
            "Nodes on disk have `--sync interval`. Memory and gauges are those of the largest node, and the gauges are sampled "
            "about once a second. The target for memory is the [node's estimate](limits.md#memory), with the stored bytes in "
            "place of `--store-max-bytes`."
        ),
    )


RENDERERS: dict[str, Callable[[Results], str]] = {
    "requests": lambda results: costs(results["requests"]),
    "clusters": lambda results: costs(results["clusters"]),
    "visibility": lambda results: visibility(results["visibility"]),
    "keys": lambda results: keys(results["keys"]),
    "values": lambda results: values(results["values"]),
    "overload": lambda results: overload(results["overload"]),
}


def render(section: str, results: Results) -> str:
    missing = results["setups"][section]["missing"]
    notes = [f"{name} is left out: {reason}." for name, reason in missing.items()]
    return blocks(RENDERERS[section](results), paragraph(" ".join(notes)))
