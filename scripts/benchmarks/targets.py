"""The project's targets for speed, and whether the results meet them."""

from collections.abc import Iterator
from dataclasses import dataclass

from . import figures
from .markdown import duration, mebibytes, number, percent
from .results import (
    CAUSET,
    GET_64,
    PUT_1,
    PUT_64,
    WEBDIS,
    Costs,
    Delays,
    Keys,
    Overload,
    Results,
    Values,
)

CPU = {GET_64: 1.35, PUT_64: 1.9, PUT_1: 3.0}
MEMORY_RATIO = 1.3
MANY_KEYS_RATIO = 1.15
VALUE_GROWTH = 10
OVERLOAD_FACTOR = 2
# A refusal should come sooner than the retry that it suggests.
REFUSAL_P99_US = 1_000_000
UNANSWERED_SHARE = 0.01
AGREEMENT_SECONDS = 5


@dataclass(frozen=True)
class Verdict:
    """`is_met` is None if the run cannot tell, for example because Redis was left out."""

    what: str
    causet: str
    redis: str
    target: str
    is_met: bool | None


def of_requests(costs: Costs) -> Iterator[Verdict]:
    for load, target in CPU.items():
        ours = figures.cost(costs, CAUSET, load).median
        theirs = f"{number(figures.cost(costs, WEBDIS, load).median)} B" if WEBDIS in costs["samples"] else ""
        yield Verdict(f"CPU, {load}", f"{number(ours)} B", theirs, f"{target:g} B", ours <= target)


def of_visibility(delays: dict[str, list[Delays]]) -> Iterator[Verdict]:
    for rank in (50, 99):
        times = {name: figures.delay(it, rank).median for name, it in delays.items()}
        ours, theirs = times[CAUSET], times.get(WEBDIS)
        shown, is_met = ("", None) if theirs is None else (duration(theirs), ours <= theirs)
        yield Verdict(f"Acknowledged to visible at a peer, p{rank}", duration(ours), shown, "Redis'", is_met)


def of_keys(keys: Keys) -> Iterator[Verdict]:
    sizes = {name: (it["writer"], it["peer"]) for name, it in keys["resident"].items()}
    for index, place in enumerate(("the writing node", "a peer")):
        ours, theirs = sizes[CAUSET][index], sizes[WEBDIS][index] if WEBDIS in sizes else None
        shown, is_met = ("", None) if theirs is None else (number(theirs), ours <= MEMORY_RATIO * theirs)
        yield Verdict(f"Resident bytes a key, at {place}", number(ours), shown, f"{MEMORY_RATIO} × Redis'", is_met)
    ratio = figures.cpu_ratio(keys["many"], keys["few"]).median
    what = f"CPU of a PUT with {keys['count']:,} keys ÷ with {keys['few_count']:,}"
    yield Verdict(what, number(ratio), "", str(MANY_KEYS_RATIO), ratio <= MANY_KEYS_RATIO)


def of_values(values: Values) -> Iterator[Verdict]:
    steepest = max(step.median for step in figures.growth(values))
    what = "CPU of a PUT with ten times the value, steepest step"
    yield Verdict(what, f"{number(steepest)} ×", "", f"{VALUE_GROWTH} ×", steepest <= VALUE_GROWTH)


def offered(overload: Overload) -> int:
    return overload["succeeded"] + overload["refused"] + overload["failed"] + overload["unsent"]


def agreement(overload: Overload) -> str:
    seconds = overload["agreement_seconds"]
    return f"over {overload['patience_seconds']:g} s" if seconds is None else f"{number(seconds)} s"


def setting(overload: Overload) -> str:
    storage = "on disk" if overload["on_disk"] else "in memory"
    return f"{storage}, `--queue-max-ms 100`" if overload["sheds"] else storage


def of_overload(overload: Overload) -> Iterator[Verdict]:
    name = f"Twice the sustainable rate, {setting(overload)}"
    peak, allowed = overload["peak_bytes"], overload["allowed_bytes"]
    yield Verdict(f"{name}: peak memory of a node", mebibytes(peak), "", f"{mebibytes(allowed)}, by its limits", peak <= allowed)
    unanswered = (overload["failed"] + overload["unsent"]) / offered(overload)
    p99 = overload["refusals_us"].get("p99")
    refusals = "none refused" if p99 is None else f"p99 of refusals {duration(p99)}"
    target = f"p99 {duration(REFUSAL_P99_US)}; {percent(UNANSWERED_SHARE)} unanswered"
    is_met: bool | None = p99 is not None and p99 <= REFUSAL_P99_US and unanswered <= UNANSWERED_SHARE
    if p99 is None and unanswered <= UNANSWERED_SHARE:
        # The nodes kept up, so there was no excess to refuse.
        is_met = None
    yield Verdict(f"{name}: the excess is refused quickly", f"{refusals}; {percent(unanswered)} unanswered", "", target, is_met)
    seconds = overload["agreement_seconds"]
    is_met = seconds is not None and seconds <= AGREEMENT_SECONDS
    yield Verdict(f"{name}: time until the replicas agree", agreement(overload), "", f"{AGREEMENT_SECONDS} s", is_met)


def verdicts(results: Results) -> Iterator[Verdict]:
    """The verdicts on the sections that have been measured."""
    if "requests" in results:
        yield from of_requests(results["requests"])
    if "visibility" in results:
        yield from of_visibility(results["visibility"])
    if "keys" in results:
        yield from of_keys(results["keys"])
    if "values" in results:
        yield from of_values(results["values"])
    if "overload" in results:
        for overload in results["overload"]:
            if overload["factor"] == OVERLOAD_FACTOR and overload["sheds"]:
                yield from of_overload(overload)
