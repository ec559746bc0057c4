"""Writes the benchmark page, its charts, and the headline in the README."""

from pathlib import Path

from . import charts, figures, sections, summary
from .charts import Chart
from .figures import Spread
from .markdown import blocks, replace_block
from .results import LOADS, SECTIONS, Costs, Delays, Results

PAGE, README = "docs/reference/performance.md", "README.md"


def cost_chart(costs: Costs) -> Chart:
    panels = {load: {name: figures.cost(costs, name, load) for name in costs["samples"]} for load in LOADS}
    note = "Summed over all server processes. Bars are medians, and lines span the rounds. Each panel has its own scale; a gap marks a cut bar."
    return Chart("CPU time for a request, relative to a bare HTTP handler (less is better)", note, panels)


def visibility_chart(delays: dict[str, list[Delays]]) -> Chart:
    def bars(rank: int) -> dict[str, Spread]:
        return {name: figures.delay(it, rank) for name, it in delays.items()}

    title = "Microseconds from a write's acknowledgement until a peer returns it (less is better)"
    note = "The time includes the read at the peer. Lines span the rounds. Each panel has its own scale; a gap marks a cut bar."
    return Chart(title, note, {"Median": bars(50), "99th percentile": bars(99)})


def render(results: Results, page: str, readme: str) -> dict[str, str]:
    """The new content of each file, by its path in the repository. `results` must have all sections."""
    drawn = {
        "requests": cost_chart(results["requests"]),
        "clusters": cost_chart(results["clusters"]),
        "visibility": visibility_chart(results["visibility"]),
    }

    def image(section: str, docs: str) -> str:
        return f"![{drawn[section].title}]({docs}/images/benchmark-{section}.svg)" if section in drawn else ""

    contents = {section: blocks(image(section, ".."), sections.render(section, results)) for section in SECTIONS}
    contents["targets"] = blocks(summary.targets_table(results), summary.against_webdis(results["requests"]))
    contents["setup"] = summary.setup(results)
    for name, content in contents.items():
        page = replace_block(page, name, content)
    readme = replace_block(readme, "headline", blocks(summary.headline(results["requests"]), image("requests", "docs")))
    images = {f"docs/images/benchmark-{section}.svg": charts.draw(chart) for section, chart in drawn.items()}
    return {PAGE: page, README: readme, **images}


def write(results: Results, repository: Path, destination: Path) -> list[Path]:
    """Fills the repository's pages with the results, and writes them below `destination`."""
    files = render(results, *((repository / name).read_text(encoding="utf-8") for name in (PAGE, README)))
    for name, content in files.items():
        (destination / name).parent.mkdir(parents=True, exist_ok=True)
        (destination / name).write_text(content, encoding="utf-8")
    return [destination / name for name in files]
