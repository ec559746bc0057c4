"""MkDocs hooks that build the site from Markdown that is written for GitHub.

The site has the repository's layout, so the README is its home page. It contains docs/ and all that
links lead to from there. A source file becomes a page with its text, and a directory without a
README becomes a list of its files.

MkDocs' own parser differs from GitHub's in lists, tables and anchors, so a CommonMark parser
renders the pages. MkDocs then sees no links, and these hooks check them instead.
"""

import logging
import posixpath
import re
from collections.abc import Iterator
from html import escape
from itertools import pairwise
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

import pygments
from markdown_it import MarkdownIt
from markdown_it.token import Token
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page
from mkdocs.structure.toc import AnchorLink, TableOfContents
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound

REPOSITORY = Path(__file__).resolve().parents[2]
IMAGE_SUFFIXES = (".png", ".svg", ".jpg", ".gif")
URL_ATTRIBUTES = {"link_open": "href", "image": "src"}
REDIRECT = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={url}">
<title>This page has moved</title>
<p>This page has <a href="{url}">moved</a>.</p>
</html>
"""

Navigation = list[str | dict[str, "str | Navigation"]]

# A warning fails a strict build.
log = logging.getLogger("mkdocs.hooks.manual")


def highlight(code: str, language: str, _attributes: str) -> str:
    try:
        return pygments.highlight(code, get_lexer_by_name(language), HtmlFormatter(nowrap=True))
    except ClassNotFound:
        return escape(code)


PARSER = MarkdownIt("commonmark", {"highlight": highlight}).enable(["table", "strikethrough"])


class Document:
    """A parsed page, whose headings have the anchors that GitHub gives them."""

    def __init__(self, uri: str, markdown: str) -> None:
        self.uri = uri
        self.tokens = PARSER.parse(markdown)
        self.headings: dict[str, AnchorLink] = {}
        for opening, content in pairwise(self.tokens):
            if opening.type == "heading_open":
                self.add_heading(opening, content.children or [])

    def add_heading(self, opening: Token, parts: list[Token]) -> None:
        title = "".join(it.content for it in parts if it.type in ("text", "code_inline"))
        anchor = slug = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
        repeats = 0
        while anchor in self.headings:
            repeats += 1
            anchor = f"{slug}-{repeats}"
        opening.attrs["id"] = anchor
        self.headings[anchor] = AnchorLink(escape(title), anchor, int(opening.tag[1]))

    def contents(self) -> TableOfContents:
        parents = [AnchorLink("", "", 0)]
        for heading in self.headings.values():
            while parents[-1].level >= heading.level:
                parents.pop()
            parents[-1].children.append(heading)
            parents.append(heading)
        return TableOfContents(parents[0].children)

    def local_links(self) -> Iterator[tuple[Token, str, str]]:
        """Yields each link or image with its target's path in the repository, and its anchor."""
        for token in (child for it in self.tokens for child in it.children or []):
            if token.type not in URL_ATTRIBUTES:
                continue
            url = urlsplit(str(token.attrs[URL_ATTRIBUTES[token.type]]))
            if not url.scheme and not url.netloc:
                path = posixpath.join(posixpath.dirname(self.uri), unquote(url.path))
                target = posixpath.normpath(path) if url.path else self.uri
                yield token, target, unquote(url.fragment)
            elif token.type == "image":
                log.warning("%s loads %s from another host", self.uri, url.geturl())


documents: dict[str, Document] = {}


def site_uri(path: str) -> str:
    """Returns the name under which MkDocs knows a path of the repository."""
    if (REPOSITORY / path).is_dir():
        return posixpath.normpath(f"{path}/README.md")
    return path if path.endswith((".md", *IMAGE_SUFFIXES)) else f"{path}.md"


def listing(path: str) -> str:
    """Returns the Markdown that shows a source file or a directory."""
    source = REPOSITORY / path
    if source.is_dir():
        names = sorted(it.name for it in source.glob("[!._]*"))
        body = "\n".join(f"- [`{name}`]({quote(name)})" for name in names)
    else:
        text = source.read_text(encoding="utf-8").rstrip()
        fence = "```" + max(re.findall("`+", text), default="")
        body = f"{fence}{source.suffix[1:]}\n{text}\n{fence}"
    return f"# `{path}`\n\n{body}\n"


def expand_patterns(navigation: Navigation) -> Navigation:
    """Replaces each path that contains `*` with the files that match it."""
    expanded: Navigation = []
    for entry in navigation:
        if isinstance(entry, dict):
            [(title, pages)] = entry.items()
            expanded.append({title: pages if isinstance(pages, str) else expand_patterns(pages)})
        elif "*" in entry:
            matches = sorted(REPOSITORY.glob(entry))
            expanded += [it.relative_to(REPOSITORY).as_posix() for it in matches]
        else:
            expanded.append(entry)
    return expanded


def on_config(config: MkDocsConfig) -> None:
    config["nav"] = expand_patterns(config["nav"])


def on_files(files: Files, config: MkDocsConfig) -> Files:
    documents.clear()
    site = Files(it for it in files if it.src_dir != config.docs_dir)
    pending = ["README.md", *(f"docs/{it.src_uri}" for it in files.documentation_pages())]
    while pending:
        path = pending.pop()
        uri = site_uri(path)
        if uri in site.src_uris or path.startswith(("..", "/")) or not (REPOSITORY / path).exists():
            continue
        file = File(uri, str(REPOSITORY), config.site_dir, config.use_directory_urls)
        if not (REPOSITORY / uri).exists():
            file.content_string = listing(path)
        if not uri.startswith("docs/"):
            file.inclusion = InclusionLevel.NOT_IN_NAV  # The navigation may omit it.
        site.append(file)
        if file.is_documentation_page():
            documents[uri] = Document(uri, file.content_string)
            pending += [target for _, target, _ in documents[uri].local_links()]
    return site


def on_page_markdown(_markdown: str, page: Page, **_: object) -> str:
    uri = page.file.src_uri
    if not page.is_homepage and (headings := list(documents[uri].headings.values())):
        page.meta["title"] = headings[0].title
    if page.file.abs_src_path is None:
        page.meta["search"] = {"exclude": True}
    elif uri.startswith("docs/internals/") or uri == "CHANGELOG.md":
        page.meta["search"] = {"boost": 0.3}  # Most searches are for the guides and the reference.
    return ""


def on_page_content(_html: str, page: Page, files: Files, **_: object) -> str:
    document = documents[page.file.src_uri]
    for token, path, anchor in document.local_links():
        target = files.get_file_from_path(site_uri(path))
        if target is None:
            log.warning("%s links to %s, which is not in the repository", document.uri, path)
            continue
        url = target.url_relative_to(page.file)
        if anchor:
            url += f"#{quote(anchor)}"
            linked = documents.get(target.src_uri)
            if linked is None or anchor not in linked.headings:
                log.warning("%s links to %s, which has no heading #%s", document.uri, path, anchor)
        token.attrs[URL_ATTRIBUTES[token.type]] = url
    page.toc = document.contents()
    html: str = PARSER.renderer.render(document.tokens, PARSER.options, {})
    html = re.sub(r"<code>(?=--[\w-]+</code>)", '<code class="flag">', html)
    # The theme colours code only within this class.
    return re.sub(r"(?s)<pre>.*?</pre>", r'<div class="highlight">\g<0></div>', html)


def on_post_build(config: MkDocsConfig) -> None:
    """Writes a page at each old address, which sends the browser on to the new one."""
    for old, new in config.extra["redirects"].items():
        path, _, anchor = new.partition("#")
        if old in documents:
            log.warning("%s exists, but has a redirect", old)
        if path not in documents or (anchor and anchor not in documents[path].headings):
            log.warning("%s redirects to %s, which does not exist", old, new)
        source, target = (File(it, None, config.site_dir, config.use_directory_urls) for it in (old, path))
        url = escape(target.url_relative_to(source) + (f"#{anchor}" if anchor else ""))
        page = Path(source.abs_dest_path)
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text(REDIRECT.format(url=url), encoding="utf-8")
