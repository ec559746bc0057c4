"""Formats numbers, tables and paragraphs, and replaces the generated blocks of a page."""

import re
import textwrap
from collections.abc import Iterable, Sequence

END_MARKER = "<!-- /benchmark -->"


def number(value: float) -> str:
    """Three significant digits, or all digits before the point."""
    return f"{value:,.{0 if abs(value) >= 99.95 else 1 if abs(value) >= 9.995 else 2}f}"


def quantity(value: float, unit: str) -> str:
    """A figure without a unit is a count, which has no decimals if it is whole."""
    return f"{value:,.0f}" if not unit and value == round(value) else f"{number(value)} {unit}".strip()


def listing(items: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(items[:-1]), items[-1]]))


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *rest = (f"| {' | '.join(row)} |" for row in (header, *rows))
    return "\n".join([first, "|---" * len(header) + "|", *rest])


def paragraph(text: str) -> str:
    return textwrap.fill(text, 100, break_long_words=False, break_on_hyphens=False)


def blocks(*parts: str) -> str:
    return "\n\n".join(filter(None, parts))


def find_block(page: str, name: str) -> re.Match[str]:
    """Group 1 is the text between a block's markers. Raises ValueError unless the page has them once."""
    start = f"<!-- benchmark: {name} -->"
    # A block without its end marker must not swallow the text up to the end of the next block.
    matches = list(re.finditer(f"{start}((?:(?!<!-- benchmark:).)*?){END_MARKER}", page, flags=re.DOTALL))
    if len(matches) != 1:
        raise ValueError(f"expected one pair of the markers {start} and {END_MARKER}, found {len(matches)}")
    return matches[0]


def replace_block(page: str, name: str, content: str) -> str:
    start, end = find_block(page, name).span(1)
    return blocks(page[:start], content, page[end:])
