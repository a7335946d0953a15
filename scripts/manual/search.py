"""The site's search index, made by Pagefind.

Sphinx's own search ranks whole pages, hardly by relevance. Here every section and every call of
the SDK is a document of its own, so a result leads to the passage with the answer.
"""

import subprocess
import sys
from collections.abc import Iterator
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from bs4 import BeautifulSoup, Tag
from bs4.filter import SoupStrainer

_DOCUMENT: Final = """<html lang="en"><body>
<h1>{title}</h1><p data-pagefind-meta="page" data-pagefind-weight="0.5">{page}</p>
<a data-pagefind-meta="link[href]" href="{link}"></a><p>{text}</p>
</body></html>"""


class Passage(NamedTuple):
    """A result of a search."""

    page: str
    title: str
    link: str
    text: str


def write_index(site: Path, pages: list[str]) -> None:
    """Writes the index of these pages into the site's folder `pagefind`."""
    passages = (each for name in pages for each in _passages(site, f"{name}.html"))
    with TemporaryDirectory() as folder:
        for number, passage in enumerate(passages):
            fields = {name: escape(text) for name, text in passage._asdict().items()}
            Path(folder, f"{number}.html").write_text(_DOCUMENT.format(**fields), encoding="utf-8")
        options = ["--silent", "--site", folder, "--output-path", str(site / "pagefind")]
        subprocess.run([sys.executable, "-m", "pagefind", *options], check=True)  # noqa: S603


def _passages(site: Path, file: str) -> Iterator[Passage]:
    """Yields the innermost parts first, and removes each, so that no text is indexed twice."""
    html = (site / file).read_text(encoding="utf-8")
    article = BeautifulSoup(html, "html.parser", parse_only=SoupStrainer("article"))
    for mark in article.select(".headerlink"):
        mark.decompose()
    for cell in article.select("td, th, dt, .row > *"):
        cell.append(" ")
    page = article.select("h1")[0].get_text()
    for part in reversed(article.select("section, dl.py:not(.attribute, .property)")):
        title, anchor = _heading(part)
        if text := " ".join(part.extract().get_text().split()):
            if {"method", "function"} & set(part.get_attribute_list("class")):
                text = f"Python call and arguments: {text}"  # people search with these words
            yield Passage(page, title, f"{file}#{anchor}", text)


def _heading(part: Tag) -> tuple[str, str]:
    """Returns a part's title and anchor. A section loses its heading, which is its title."""
    if part.name == "section":
        return part.select("h1, h2, h3, h4")[0].extract().get_text(), str(part["id"])
    signature = part.select("dt")[0]
    anchor = str(signature["id"])
    if not signature.select(".descclassname"):
        return ".".join(anchor.split(".")[-2 if "method" in part["class"] else -1 :]), anchor
    names = signature.select(".descclassname, .descname")
    return "".join(each.get_text() for each in names), anchor
