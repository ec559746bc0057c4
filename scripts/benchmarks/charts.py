"""Draws horizontal bar charts as SVG.

A chart has an opaque background, because a page's theme need not match the browser's colour scheme.
"""

from dataclasses import dataclass
from html import escape

from .figures import Spread
from .markdown import number

WIDTH, MARGIN, ROW, BAR, TOP = 880, 18, 26, 16, 76
CHARACTER_WIDTH, VALUE_WIDTH = 7.4, 66
STYLE = """
text { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 16px } .title, .strong { font-weight: 600 } .note { font-size: 12px; fill: #59636e }
.card { fill: #fff; stroke: #d1d9e0 } .range { stroke: #1f2328; fill: none }
.ours { fill: #4c9aff } .other { fill: #afb8c1 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .note { fill: #9ea7b3 } .card { fill: #0d1117; stroke: #3d444d }
  .range { stroke: #e6edf3 } .ours { fill: #2f74d8 } .other { fill: #59636e }
}
"""


@dataclass(frozen=True)
class Chart:
    """`panels[heading][subject]` is a bar. All panels have the same subjects, and each its own scale."""

    title: str
    note: str
    panels: dict[str, dict[str, Spread]]


def is_ours(subject: str) -> bool:
    return subject.startswith("causet")


def text(x: float, y: float, content: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text x="{x:.0f}" y="{y:.0f}"{attribute}>{escape(content)}</text>'


def draw_panel(bars: dict[str, Spread], left: float, width: float) -> list[str]:
    scale = width / max(bar.high for bar in bars.values())
    shapes = []
    for row, (subject, bar) in enumerate(bars.items()):
        y, end = TOP + row * ROW, left + scale * bar.high
        style = "ours" if is_ours(subject) else "other"
        shapes.append(f'<rect x="{left:.0f}" y="{y}" width="{scale * bar.median:.1f}" height="{BAR}" rx="2" class="{style}"/>')
        if bar.low < bar.high:
            shapes.append(f'<path d="M{left + scale * bar.low:.1f} {y + BAR // 2 - 3}v6m0 -3H{end:.1f}m0 -3v6" class="range"/>')
        shapes.append(text(end + 5, y + BAR - 3, number(bar.median), "strong" * is_ours(subject)))
    return shapes


def draw(chart: Chart) -> str:
    subjects = list(next(iter(chart.panels.values())))
    left = 2 * MARGIN + CHARACTER_WIDTH * max(map(len, subjects))
    step = (WIDTH - left) / len(chart.panels)
    height = TOP + ROW * len(subjects) + 2 * MARGIN
    shapes = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">',
        f"<title>{escape(chart.title)}</title>",
        f"<style>{STYLE}</style>",
        f'<rect x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6" class="card"/>',
        text(MARGIN, 30, chart.title, "title"),
        text(MARGIN, height - 14, chart.note, "note"),
    ]
    shapes += [text(MARGIN, TOP + row * ROW + BAR - 3, name, "strong" * is_ours(name)) for row, name in enumerate(subjects)]
    for column, (heading, bars) in enumerate(chart.panels.items()):
        shapes.append(text(left + column * step, TOP - 12, heading, "strong"))
        shapes += draw_panel(bars, left + column * step, step - VALUE_WIDTH)
    return "\n".join([*shapes, "</svg>\n"])
