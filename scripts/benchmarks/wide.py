"""Measures the CPU time of every family of commands, beside Redis and another build.

A shape has a name for `--wide`, such as `one/hash/hget`: its layout, its family and its commands.
It has a row for each size of its data and each depth of its pipelines.
"""

# mypy: allow-untyped-calls

import contextlib
import itertools
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from local_cluster import Cluster, Violation

from . import figures, markdown, redis, sites
from .plan import Plan
from .processes import Servers
from .results import REDIS, Run
from .rows import Figures, cpu_rounds, isolated, matching, section_of
from .string_load import await_replicas
from .wide_load import Pipelines, encode
from .wide_shapes import FAMILIES, QUEUES

OWN, OTHER = "causet", "the other build"
DEPTHS = (1, 16, 100)
# A pipeline of commands that visit all of their data is left out if it would visit more than this.
VISITS_MAX = 100_000
WORST = 10


@dataclass(frozen=True)
class Layout:
    nodes: int
    sync: str | None
    redis_flags: str


LAYOUTS = {"one": Layout(1, None, redis.IN_MEMORY), "three": Layout(3, "interval", redis.ON_DISK)}
NAMES = [(layout, family, shape) for layout in LAYOUTS for family in FAMILIES for shape in FAMILIES[family].shapes]


@dataclass(frozen=True)
class Data:
    """The rows with the same data share their servers."""

    layout: str
    family: str
    size: int

    def loads(self, shapes: list[str]) -> dict[str, Pipelines]:
        """The loads by their rows' titles."""
        family = FAMILIES[self.family]
        loads = {}
        for name, depth in itertools.product(shapes, DEPTHS):
            shape = family.shapes[name]
            if depth == 1 or not shape.is_linear or depth * self.size <= VISITS_MAX:
                title = f"`{self.layout}/{self.family}/{name}`, {self.size:,} {family.unit}, depth {depth}"
                loads[title] = Pipelines(shape, self.size, depth)
        return loads


def shape_of(title: str) -> str:
    """The family and the commands in a row's title, such as `hash/hget`."""
    return title.split("`")[1].partition("/")[2]


def select(patterns: list[str]) -> dict[Data, dict[str, Pipelines]]:
    """Without patterns, all shapes."""
    names = matching({"/".join(it): it for it in NAMES}, patterns or ["*"])
    selected = {}
    for (layout, family), group in itertools.groupby(names, lambda it: it[:2]):
        shapes = [it[2] for it in group]
        for size in FAMILIES[family].sizes:
            data = Data(layout, family, size)
            selected[data] = data.loads(shapes)
    return selected


@contextlib.contextmanager
def home(program: Path, layout: Layout) -> Iterator[Servers]:
    cluster = Cluster(program, layout.nodes, sync=layout.sync)
    for replica in cluster.replicas:
        replica.environment |= {"CAUSET_REDIS_SITE": "east", "CAUSET_REDIS_HOME": f"east=redis/0/{QUEUES}"}
    with sites.running(sites.HOME, cluster) as site:
        yield site.entry()


def measure_rows(plan: Plan, builds: dict[str, Path], data: Data, loads: dict[str, Pipelines]) -> Figures:
    layout, fill = LAYOUTS[data.layout], encode(FAMILIES[data.family].fill(data.size))
    with contextlib.ExitStack() as stack:
        started = [(REDIS, stack.enter_context(redis.redis_cluster(layout.redis_flags, size=layout.nodes)))]
        started += [(name, stack.enter_context(home(program, layout))) for name, program in builds.items()]
        for _, servers in started:
            redis.pipe_encoded(servers.addresses[0], encode([["FLUSHDB"]]) + fill)
            await_replicas(servers, layout.nodes - 1)
        for title, load in loads.items():
            yield from isolated(plan, [title], cpu_rounds(plan, started, title, load))


def ratios(run: Run, unit: str, titles: list[str]) -> dict[str, float]:
    """This build's CPU time in each row, as a multiple of the subject `unit`'s."""
    return {it: figures.ratio({unit: run[unit], OWN: run[OWN]}, OWN, it) for it in titles}


def tables(run: Run, titles: list[str]) -> str:
    """All rows, then the worst row of each of the worst shapes, and then the medians."""
    shares = {it: ratios(run, it, titles) for it in run if it != OWN}

    def table(some: list[str]) -> str:
        def cells(title: str) -> list[str]:
            times = (markdown.quantity(statistics.median(it[title]), "µs") for it in run.values())
            return [title, *times, *(f"× {markdown.number(it[title])}" for it in shares.values())]

        return markdown.table(["CPU time of a command", *run, *(f"{OWN} ÷ {it}" for it in shares)], map(cells, some))

    def medians(label: str, some: list[str]) -> list[str]:
        middles = (statistics.median(share[it] for it in some) for share in shares.values())
        return [label, str(len(some)), *(f"× {markdown.number(it)}" for it in middles)]

    worst: dict[str, str] = {}
    for title in sorted(titles, key=shares[REDIS].__getitem__, reverse=True):
        worst.setdefault(shape_of(title), title)
    groups = {f"`{layout}`": [it for it in titles if it.startswith(f"`{layout}/")] for layout in LAYOUTS} | {"all": titles}
    header = ["median", "rows", *(f"{OWN} ÷ {it}" for it in shares)]
    summary = markdown.table(header, (medians(label, some) for label, some in groups.items() if some))
    return markdown.blocks(table(titles), "The worst shapes:", table(list(worst.values())[:WORST]), summary)


def report(plan: Plan, other: Path | None, selected: dict[Data, dict[str, Pipelines]]) -> None:
    """Prints the tables, and fails if a row has no figures."""
    if not plan.has_redis():
        raise Violation("--wide needs redis-server and redis-cli")
    builds = ({OTHER: other} if other else {}) | {OWN: plan.causet}
    units = {title: "µs" for loads in selected.values() for title in loads}
    measured = (isolated(plan, loads, measure_rows(plan, builds, data, loads)) for data, loads in selected.items())
    section = section_of(plan, units, itertools.chain.from_iterable(measured))
    if section["units"]:
        setup = ", ".join([plan.setup["date"], plan.setup["machine"], *plan.setup["versions"][:2]])
        print(markdown.blocks(tables(section["runs"][0], list(section["units"])), setup))
    if plan.setup["missing"]:
        raise Violation(f"these rows have no figures: {', '.join(plan.setup['missing'])}")
