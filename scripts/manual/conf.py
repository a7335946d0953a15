"""Sphinx's settings, and the hooks that add to the pages while they are read.

The files in `docs` are plain Markdown, so everything that only Sphinx understands is added here.
"""

import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from sphinx.application import Sphinx
from sphinx.builders.html import StandaloneHTMLBuilder

from scripts.manual import commands, navigation, rest, sdk, search

project = "twinledger"
root_doc = "README"
source_suffix = {".md": "markdown"}
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]
highlight_language = "text"
suppress_warnings = ["misc.highlighting_failure"]  # SQL with the macros of Grafana
smartquotes = False  # they would turn --json into a dash
myst_enable_extensions = ["deflist"]
myst_heading_anchors = 4

default_role = "literal"
add_module_names = False
autodoc_member_order = "bysource"
autodoc_inherit_docstrings = False
python_use_unqualified_type_names = True
python_maximum_signature_line_length = 80
toc_object_entries_show_parents = "hide"
napoleon_use_ivar = True

html_theme = "furo"
html_title = "twinledger"
html_static_path = ["static"]
html_favicon = "static/icon.svg"
templates_path = ["templates"]
html_additional_pages = {"search": "search.html"}
html_css_files = ["manual.css"]
html_show_copyright = False
html_copy_source = False
html_domain_indices = False
html_use_index = False
html_theme_options = {
    "light_css_variables": {"color-brand-primary": "#0f766e", "color-brand-content": "#0f766e"},
    "dark_css_variables": {"color-brand-primary": "#5eead4", "color-brand-content": "#5eead4"},
}


def _page_of_client(language: str) -> str:
    """Returns the README that a client's package ships, with links from `docs/reference`."""
    readme = Path(__file__).resolve().parents[2] / "proto" / "clients" / language / "README.md"
    return readme.read_text().partition("\n")[2].replace("](../../../docs/", "](../")


_REFERENCES: Final[dict[str, Callable[[], str]]] = {
    "reference/go": lambda: _page_of_client("go"),
    "reference/typescript": lambda: _page_of_client("typescript"),
    "reference/commands": commands.reference,
    "reference/sdk": sdk.calls,
    "reference/sdk-types": sdk.types,
    "reference/rest": rest.reference,
}
_PLACEHOLDER: Final = re.compile(r"^The site that `scripts/docs` serves .*$", re.MULTILINE)
"""The line that tells readers of a reference's Markdown file where its content is."""


def _add_to_page(app: Sphinx, name: str, source: list[str]) -> None:
    if name in _REFERENCES:
        source[0] = _PLACEHOLDER.sub("", source[0]) + "\n" + _REFERENCES[name]()
    source[0] += navigation.contents(Path(app.srcdir), name)


def _without_own_search(app: Sphinx) -> None:
    if isinstance(app.builder, StandaloneHTMLBuilder):
        app.builder.search = False


def _finish(app: Sphinx, error: Exception | None) -> None:
    if error is None and app.builder.format == "html":
        shutil.copy(app.outdir / f"{root_doc}.html", app.outdir / "index.html")
        search.write_index(app.outdir, sorted(app.env.found_docs))


def setup(app: Sphinx) -> None:
    """Connects the hooks."""
    app.connect("builder-inited", _without_own_search)
    app.connect("source-read", _add_to_page)
    app.connect("autodoc-skip-member", sdk.is_hidden)
    app.connect("autodoc-process-signature", sdk.signature_as_written)
    app.connect("doctree-read", sdk.add_prefixes)
    app.connect("build-finished", _finish)
