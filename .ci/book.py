#!/usr/bin/env python3
"""The manual's mdBook preprocessor. With the argument `check`, it checks the links of the built book instead."""

import json
import re
import sys
from collections.abc import Iterator
from functools import partial
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
BOOK = ROOT / "target/book"
RELATIVE_LINK = re.compile(r"\[([^\[\]]+)\]\(([\w./-]+)(#[^)\s]*)?\)")


def adapt_link(page: Path, link: re.Match[str]) -> str:
    """Links are written for the repository, of which the book has only a part."""
    text, path, fragment = link.groups("")
    target = (page.parent / path).resolve()
    if not target.exists():
        sys.exit(f"{page.relative_to(ROOT)}: broken link to {path}")
    if target == DOCS / "SUMMARY.md":
        return text
    if target.is_relative_to(DOCS):
        return f"[{text}]({path.replace('README.md', 'index.md')}{fragment})"
    name = str(target.relative_to(ROOT))
    return f"`{name}`" if name.startswith(text.strip("`")) and re.search("[./]", text) else f"{text} (`{name}`)"


def adapt_chapters(items: list[Any]) -> None:
    for item in items:
        if isinstance(item, dict) and (chapter := item.get("Chapter")):
            adapt = partial(adapt_link, DOCS / chapter["source_path"])
            chapter["content"] = RELATIVE_LINK.sub(adapt, chapter["content"])
            adapt_chapters(chapter["sub_items"])


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if value and name == "id")
        self.links.update(value for name, value in attrs if value and name in ("href", "src") and tag != "base")


def built(source: Path) -> Path:
    path = BOOK / source.relative_to(DOCS)
    return path.with_name("index.html") if path.name == "README.md" else path.with_suffix(".html")


def problems() -> Iterator[str]:
    pages = {path: Page(path) for path in sorted(BOOK.rglob("*.html"))}

    def resolves(target: Path, fragment: str) -> bool:
        return target.exists() and (not fragment or target not in pages or unquote(fragment) in pages[target].anchors)

    for source in sorted(DOCS.rglob("*.md")):
        if source.name != "SUMMARY.md" and built(source) not in pages:
            yield f"{source.relative_to(ROOT)} is not in docs/SUMMARY.md"
    for path, page in pages.items():
        for url in map(urlsplit, sorted(page.links)):
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            if not url.scheme and not resolves(target, url.fragment):
                yield f"{path.relative_to(ROOT)}: broken link to {url.geturl()}"


def main() -> None:
    match sys.argv[1:]:
        case []:
            _, book = json.load(sys.stdin)
            adapt_chapters(book["items"])
            json.dump(book, sys.stdout)
        case ["supports", _]:
            pass
        case ["check"]:
            sys.exit("\n".join(problems()) or None)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
