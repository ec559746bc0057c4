"""Writes the figures of the manual: the performance page, the benchmarks, and the README's headline.

Each figure stands on one of the two pages. Only the chart and the README repeat some.
"""

import math
import re
import statistics
from collections.abc import Mapping
from pathlib import Path

from . import charts, figures, summaries
from .markdown import (
    blocks,
    find_block,
    listing,
    number,
    paragraph,
    quantity,
    replace_block,
    table,
)
from .results import (
    PAGE_CPU,
    PAGE_MEMORY,
    SECTIONS,
    SESSION_CPU,
    SESSION_MEMORY,
    Results,
    Run,
    Section,
)

PERFORMANCE, BENCHMARKS, README = "docs/reference/performance.md", "docs/internals/benchmarks.md", "README.md"
PAGES = PERFORMANCE, BENCHMARKS, README
CHART, CHART_LINK = "docs/images/benchmark.svg", "../images/benchmark.svg"
CHART_PANELS = {
    SESSION_CPU: "Session: CPU of a save",
    SESSION_MEMORY: "Session: memory",
    PAGE_CPU: "Page: CPU of a read",
    PAGE_MEMORY: "Page: memory",
}


def maxima_table(section: Section) -> str:
    """Absolute figures. A column without a unit is a count."""

    def cell(value: float, unit: str) -> str:
        if math.isinf(value):
            return "beyond the histogram"
        return f"{number(value)} {unit}" if unit else f"{value:,.0f}"

    [run], units = section["runs"], section["units"]
    return table(["", *units], ([name, *(cell(max(row[it]), units[it]) for it in units)] for name, row in run.items()))


def transposed_table(run: Run, units: dict[str, str]) -> str:
    """A row for each quantity: every subject's figure, and then the ratios to the first, with their range over the rounds."""
    first, *others = run

    def ratio(subject: str, column: str) -> str:
        each = figures.ratios(run, subject, column)
        digits = 4 if 0 < max(each) < 0.01 else 2
        spread = f" ({min(each):.{digits}f} to {max(each):.{digits}f})" if len(each) > 1 else ""
        return f"× {statistics.median(each):.{digits}f}{spread}"

    def row(column: str, unit: str) -> list[str]:
        absolute = (quantity(statistics.median(it[column]), unit) for it in run.values())
        return [column, *absolute, *(ratio(it, column) for it in others)]

    ratio_titles = [f"{it} ÷ {first}" for it in others]
    return table(["", first, *others, *ratio_titles], (row(*it) for it in units.items()))


def transposed_tables(run: Run, units: dict[str, str]) -> list[str]:
    """A table for each group of quantities that have the same subjects."""
    groups: dict[tuple[str, ...], dict[str, str]] = {}
    for column, unit in units.items():
        groups.setdefault(tuple(it for it in run if column in run[it]), {})[column] = unit
    return [transposed_table({it: run[it] for it in subjects}, group) for subjects, group in groups.items()]


def section_text(section: Section, section_name: str = "") -> str:
    """The first subject has its absolute figures, and each other one its ratios to them."""
    notes = [f"{name} is left out: {reason}." for name, reason in section["setup"]["missing"].items()]
    run, units = figures.pooled(section), section["units"]
    if not run:
        return paragraph(" ".join(notes))
    if section_name in ("sites", "deployed", "scripting", "strings", "collections"):
        return blocks(*transposed_tables(run, units), paragraph(" ".join(notes)))
    if section_name == "pauses":
        return blocks(maxima_table(section), paragraph(" ".join(notes)))
    unit, *others = run
    rows = [[unit, *(f"{number(statistics.median(run[unit][it]))} {units[it]}".strip() for it in units)]]
    rows += [[name, *(f"× {figures.ratio(run, name, it):.2f}" for it in units)] for name in others]
    return blocks(table(["", *units], rows), paragraph(" ".join(notes)))


def summary_text(deployed: Section, labels: dict[str, str]) -> str:
    """The table of these rows of `deployed` under their labels, and a note on the rows that have no figures."""
    pooled, units = figures.pooled(deployed), deployed["units"]
    measured = {column: label for column, label in labels.items() if column in units}
    run = {name: {label: row[column] for column, label in measured.items() if column in row} for name, row in pooled.items()}
    notes = [f"“{label}” was not measured." for column, label in labels.items() if column not in measured]
    return blocks(*transposed_tables(run, {label: units[column] for column, label in measured.items()}), paragraph(" ".join(notes)))


def without_summary(deployed: Section) -> Section:
    units = {column: unit for column, unit in deployed["units"].items() if column not in summaries.HEADLINE_ROWS}
    return Section(setup=deployed["setup"], units=units, runs=deployed["runs"])


def chart(deployed: Section) -> charts.Chart | None:
    """Returns `None` if a row is missing."""
    if not deployed["units"].keys() >= CHART_PANELS.keys():
        return None
    # The rows on throughput have other subjects.
    run = {name: it for name, it in figures.pooled(deployed).items() if it.keys() >= CHART_PANELS.keys()}
    panels = {heading: {name: figures.spread_of_rounds(run, name, column) for name in run} for column, heading in CHART_PANELS.items()}
    note = "Each store has three servers with disks. Lines span the rounds. Each panel has its own scale."
    return charts.Chart(f"A session and a cached page, relative to {next(iter(run))} (less is better)", note, panels)


def parse_setup(text: str) -> tuple[dict[str, str], dict[str, str]]:
    """Reads what `setup_text` has written: the origin of each section, and the settings of each subject."""
    origins: dict[str, str] = {}
    for part in text.split("\n\n"):
        if match := re.fullmatch(r"Measured (?:\((.*?)\) )?(on .*)", " ".join(part.split())):
            origins |= dict.fromkeys(re.findall(r"`(.*?)`", match[1]) if match[1] else SECTIONS, match[2])
    rows = re.findall(r"^\| (.*?) \| (.*) \|$", text, flags=re.MULTILINE)
    return origins, dict(rows[1:])


def setup_text(results: Results, previous: str) -> str:
    """Keeps what `previous` says about sections without results. Names the sections if their origins differ."""
    origins, settings = parse_setup("" if results.keys() >= set(SECTIONS) else previous)
    settings["causet"] = "Default settings. “On disk” adds `--data-dir`, which syncs every 100 ms"
    for name, section in results.items():
        it = section["setup"]
        origins[name] = f"on {it['date']} with {listing(it['versions'])}. The machine has {it['machine']}."
        settings |= it["settings"]
    sections: dict[str, list[str]] = {}
    for name, origin in origins.items():
        sections.setdefault(origin, []).append(f"`{name}`")
    is_uniform = len(sections) == 1 and len(origins) == len(SECTIONS)
    texts = [paragraph(f"Measured {'' if is_uniform else f'({listing(names)}) '}{origin}") for origin, names in sections.items()]
    return blocks(*texts, table(["subject", "settings"], settings.items()))


def benchmarks_page(results: Results, page: str) -> str:
    for name, section in results.items():
        page = replace_block(page, name, section_text(without_summary(section) if name == "deployed" else section, name))
    if results.keys() >= set(SECTIONS):
        page = replace_block(page, "noise", summaries.noise(results))
    return replace_block(page, "setup", setup_text(results, find_block(page, "setup")[1]))


def performance_files(results: Results, page: str) -> dict[str, str]:
    """The performance page and its chart. `results` must have `deployed`."""
    deployed = results["deployed"]
    for name, labels in summaries.SUMMARY_BLOCKS.items():
        page = replace_block(page, name, summary_text(deployed, labels))
    page = replace_block(page, "machine", paragraph(f"The machine has {deployed['setup']['machine']}."))
    if sizing := summaries.sizing(results):
        page = replace_block(page, "sizing", sizing)
    if drawn := chart(deployed):
        return {PERFORMANCE: replace_block(page, "chart", f"![{drawn.title}]({CHART_LINK})"), CHART: charts.draw(drawn)}
    return {PERFORMANCE: replace_block(page, "chart", "")}


def render(results: Results, pages: Mapping[str, str]) -> dict[str, str]:
    """The new content of each file that `results` affect. It and `pages` are indexed by the path in the repository."""
    files = {BENCHMARKS: benchmarks_page(results, pages[BENCHMARKS])}
    if "deployed" in results:
        files |= performance_files(results, pages[PERFORMANCE])
        if headline := summaries.headline(results["deployed"]):
            files[README] = replace_block(pages[README], "headline", headline)
    return files


def read(repository: Path) -> dict[str, str]:
    return {name: (repository / name).read_text(encoding="utf-8") for name in PAGES}


def write(results: Results, repository: Path, destination: Path) -> list[Path]:
    """Fills the repository's pages with the results, and writes them below `destination`."""
    files = render(results, read(repository))
    for name, content in files.items():
        (destination / name).parent.mkdir(parents=True, exist_ok=True)
        (destination / name).write_text(content, encoding="utf-8")
    return [destination / name for name in files]
