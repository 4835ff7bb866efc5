#!/usr/bin/env python3
"""Builds the manual with `mdbook` in target/manual/book. Fails on a dead link, and on a page that the index lacks.

docs/README.md is the only list of pages: its headings become the parts of the book, and the first link of each item
becomes a chapter. The book keeps the repository's paths and has every file that a page links to, so the same relative
links work in both.
"""

import html
import posixpath
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[3]
INDEX = "docs/README.md"
SOURCES = ROOT / "target/manual/src"  # docs/book.toml names both folders
BOOK = ROOT / "target/manual/book"

ITEM = re.compile(r"( *)- \[(.+?)\]\((.+?)\)")
LINK = re.compile(r"\]\(([^)\s]+)\)")


def resolve(page: str, link: str) -> tuple[str, str] | None:
    """The path from the root and the anchor to which a link leads, or None for another site."""
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return None
    path = posixpath.join(posixpath.dirname(page), unquote(url.path)) if url.path else page
    return posixpath.normpath(path), unquote(url.fragment)


def read_index() -> tuple[list[str], list[str]]:
    """The lines of mdBook's SUMMARY.md, and the pages in them."""
    summary, pages = [], []
    for line in (ROOT / INDEX).read_text().splitlines():
        if line.startswith("## "):
            summary.append(f"\n{line[1:]}\n")
        elif (item := ITEM.match(line)) and (target := resolve(INDEX, item[3])):
            summary.append(f"{item[1]}- [{item[2]}]({target[0]})")
            pages.append(target[0])
            # The first chapter is also the front page, whose links start at the root. So the index comes second.
            if len(pages) == 1:
                summary.append(f"- [All pages]({INDEX})")
                pages.append(INDEX)
    return summary, pages


def collect(pages: list[str]) -> list[str]:
    """Copies these pages and all that they lead to, and returns the pages among the latter."""
    found = list(pages)
    for path in found:  # grows meanwhile
        source, copy = ROOT / path, SOURCES / path
        if source.is_dir():
            copy.mkdir(parents=True, exist_ok=True)
            names = "\n".join(sorted(entry.name for entry in source.iterdir()))
            (copy / "index.html").write_text(f"<!DOCTYPE html><pre>{html.escape(names)}</pre>")
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, copy)
        for link in LINK.findall(source.read_text()) if path.endswith(".md") else []:
            target, _ = resolve(path, link) or (path, "")
            if target not in found and not target.startswith(("..", "/")) and (ROOT / target).exists():
                found.append(target)
    return [path for path in found[len(pages) :] if path.endswith(".md")]


class Page(HTMLParser):
    """The anchors and the links of a built page."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.update(value for name, value in attrs if name == "id" and value)
        self.links.extend(value for name, value in attrs if name in ("href", "src") and value)


def dead_links() -> Iterator[str]:
    pages = {path.relative_to(BOOK).as_posix(): Page(path) for path in sorted(BOOK.rglob("*.html"))}
    del pages["404.html"]  # its links depend on where the book is served
    for path, page in pages.items():
        for link in page.links:
            target, anchor = resolve(path, link) or (path, "")
            is_there = not target.startswith(("..", "/")) and (BOOK / target).exists()
            if not is_there or (target in pages and anchor not in pages[target].anchors):
                yield f"{path} has a dead link: {link}"


def build() -> list[str]:
    """Builds the book, and returns what is wrong with it."""
    summary, pages = read_index()
    if missing := [page for page in pages if not (ROOT / page).is_file()]:
        return [f"{INDEX} lists {page}, which does not exist" for page in missing]
    written = sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "docs").rglob("*.md"))
    if unlisted := [page for page in written if page not in pages]:
        return [f"{INDEX} does not list {page}" for page in unlisted]
    shutil.rmtree(SOURCES, ignore_errors=True)
    summary.append("\n# Elsewhere in the repository\n")
    summary.extend(f"- [{page}]({page})" for page in sorted(collect(pages)))
    (SOURCES / "SUMMARY.md").write_text("\n".join(summary) + "\n")
    if subprocess.run(["mdbook", "build", ROOT / "docs"], check=False).returncode != 0:
        return ["mdbook has failed"]
    return list(dead_links())


def main() -> None:
    if not shutil.which("mdbook"):
        sys.exit("mdbook is missing; install version 0.5 from conda-forge, or with `cargo install --locked mdbook`")
    if faults := build():
        sys.exit("\n".join(faults))
    print(f"the manual is at {BOOK / 'index.html'}")


if __name__ == "__main__":
    main()
