"""Writes the figures of the performance page, its chart, and the headline in the README."""

import math
import re
import statistics
from pathlib import Path

from . import charts, figures, summaries
from .markdown import (
    blocks,
    find_block,
    listing,
    number,
    paragraph,
    replace_block,
    table,
)
from .results import FIXED_MEMORY, SECTIONS, SESSION_TRAFFIC, Results, Run, Section

PAGE, README, CHART = "docs/reference/performance.md", "README.md", "docs/images/benchmark.svg"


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
        absolute = (f"{number(statistics.median(it[column]))} {unit}".strip() for it in run.values())
        return [column, *absolute, *(ratio(it, column) for it in others)]

    ratio_titles = ["ratio"] if len(others) == 1 else [f"ratio of {it}" for it in others]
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


def chart(deployed: Section) -> charts.Chart:
    run = summaries.headline_run(deployed)
    panels = {
        heading: {name: figures.spread_of_rounds(run, name, column) for name in run}
        for column, (_, heading) in summaries.HEADLINE_ROWS.items()
    }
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


def render(results: Results, page: str, readme: str) -> dict[str, str]:
    """The new content of each file that `results` affect, by its path in the repository."""
    for name, section in results.items():
        page = replace_block(page, name, section_text(section, name))
    # A section lacks the rows whose tools are not installed.
    strings, deployed = (results[it]["units"] if it in results else {} for it in ("strings", "deployed"))
    has_headline = deployed.keys() >= summaries.HEADLINE_ROWS.keys()
    if has_headline and FIXED_MEMORY in deployed and SESSION_TRAFFIC in strings and results.keys() >= summaries.SIZING_SECTIONS:
        page = replace_block(page, "sizing", summaries.sizing(results))
    if results.keys() >= set(SECTIONS):
        page = replace_block(page, "noise", summaries.noise(results))
    files = {PAGE: replace_block(page, "setup", setup_text(results, find_block(page, "setup")[1]))}
    if has_headline:
        drawn = chart(results["deployed"])
        files[CHART] = charts.draw(drawn)
        files[README] = replace_block(readme, "headline", blocks(summaries.headline(results["deployed"]), f"![{drawn.title}]({CHART})"))
    return files


def write(results: Results, repository: Path, destination: Path) -> list[Path]:
    """Fills the repository's pages with the results, and writes them below `destination`."""
    files = render(results, *((repository / name).read_text(encoding="utf-8") for name in (PAGE, README)))
    for name, content in files.items():
        (destination / name).parent.mkdir(parents=True, exist_ok=True)
        (destination / name).write_text(content, encoding="utf-8")
    return [destination / name for name in files]
