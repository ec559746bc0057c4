"""Values that compress like an application's own. Filler would flatter a store that compresses."""

import functools
import html
import json
import pickle
import random
import re

from local_cluster import REPOSITORY

HEAD = """<!DOCTYPE html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="csrf-token" content="{token}">
    <link rel="stylesheet" href="/static/site.css">
  </head>
  <body>
    <main class="container">
"""
POST = """      <article id="post-{id}" class="post card shadow-sm">
        <h2 class="card-title"><a href="/posts/{id}/{slug}/" rel="bookmark">{title}</a></h2>
        <div class="card-body">
          <p>{text}</p>
        </div>
        <footer class="card-footer text-muted"><a href="/posts/{id}/#comments">{comments} comments</a></footer>
      </article>
"""


@functools.cache
def paragraphs() -> list[str]:
    """The prose of the manual, without its headings, tables and examples."""
    pages = (path.read_text(encoding="utf-8") for path in sorted(REPOSITORY.glob("docs/**/*.md")))
    return [it for text in pages for it in text.split("\n\n") if it[:1].isupper() and len(it) > 150]


def markup(paragraph: str) -> str:
    text = re.sub(r"`(.+?)`", r"<code>\1</code>", html.escape(paragraph))
    text = re.sub(r"\*\*(.+?)\*\*", r"<strong>\1</strong>", text)
    return re.sub(r"\[(.+?)\]\((.+?)\)", r'<a href="\2">\1</a>', text)


def page(generator: random.Random, size: int) -> bytes:
    """A blog's list of posts in UTF-8. No paragraph occurs twice."""
    content = HEAD.format(token=generator.randbytes(32).hex()).encode()
    for paragraph in generator.sample(paragraphs(), len(paragraphs())):
        words = re.findall(r"\w+", paragraph)[:4]
        numbers = {"id": generator.randrange(10**5), "comments": generator.randrange(100)}
        content += POST.format(slug="-".join(words).lower(), title=" ".join(words), text=markup(paragraph), **numbers).encode()
        if len(content) >= size:
            return content[:size].decode(errors="ignore").encode().ljust(size)
    raise ValueError(f"the manual is too short for a page of {size} bytes")


def pickled_page(generator: random.Random, size: int) -> bytes:
    """A response in a Python cache: a page with about 120 bytes around it, which make it invalid UTF-8."""
    response = {"status_code": 200, "headers": {"Content-Type": "text/html; charset=utf-8"}, "content": page(generator, size)}
    return pickle.dumps(response, protocol=5)


def session(generator: random.Random, size: int) -> bytes:
    """The start of a JSON text with a token and a shopping cart."""

    def item() -> dict[str, object]:
        name = " ".join(generator.choice(paragraphs()).split()[:4])
        return {"key": generator.randbytes(8).hex(), "name": name, "quantity": generator.randint(1, 5), "cents": generator.randrange(10**4)}

    return json.dumps({"token": generator.randbytes(20).hex(), "cart": [item() for _ in range(size // 60)]}).encode()[:size]


def noise(generator: random.Random, size: int) -> bytes:
    """Random bytes other than zero, at which `redis-benchmark` 7.0 would cut the value."""
    return generator.randbytes(size).replace(b"\0", b"\1")
