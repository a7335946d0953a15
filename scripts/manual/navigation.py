"""The site's sidebar, which follows the links of the pages named README.md.

A page that no index links is in no table of contents, and Sphinx warns of it.
"""

import re
from pathlib import Path
from typing import Final

_INDEX: Final = "README"
_LINKED_PAGE: Final = re.compile(r"\]\((\w[\w/-]*)\.md[)#]")


def contents(docs: Path, name: str) -> str:
    """Returns the hidden tables of contents to append to a page; only an index has any."""
    page = docs / f"{name}.md"
    if page.stem != _INDEX:
        return ""
    text = page.read_text()
    if name != _INDEX:
        return _table(_pages(page.parent, text))
    sections = (each.partition("\n") for each in text.split("\n## ")[1:])
    return "".join(_table(_pages(docs, body), caption) for caption, _, body in sections)


def _pages(folder: Path, text: str) -> list[str]:
    """Returns the linked pages below a folder, except those that a nearer index lists."""
    linked = map(Path, dict.fromkeys(_LINKED_PAGE.findall(text)))
    return [str(page) for page in linked if _index_of(folder / page) == folder]


def _index_of(page: Path) -> Path:
    """Returns the nearest folder with an index that can list a page; none lists itself."""
    folders = page.parents[1:] if page.name == _INDEX else page.parents
    return next(folder for folder in folders if (folder / f"{_INDEX}.md").exists())


def _table(pages: list[str], caption: str = "") -> str:
    if not pages:
        return ""
    options = [":hidden:", *([f":caption: {caption}"] if caption else [])]
    return "\n".join(["\n```{toctree}", *options, "", *pages, "```\n"])
