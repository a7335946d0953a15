"""Draws QR codes and labels: on the terminal, or as single files, a sheet or a printer's table."""

import csv
import html
import io
import textwrap
import unicodedata
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import click
import segno

from twinledger.core.inputs.cells import may_be_formula

_WIDTH: Final = 400
"""In tenths of a millimetre, like all sizes of a label."""
_TEXT_WIDTH: Final = 370
_ADVANCE: Final = 0.62
"""The width of a letter in a monospaced font, as a part of its size."""
_LINE_LENGTH_MAX: Final = 37
_PNG_SCALE: Final = 12
"""Pixels to a module: about 40 mm at 300 dpi."""
_SHEET: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Labels</title>
<style>
@page { margin: 10mm }
body { margin: 0 }
body > svg { margin: 2mm; outline: 0.1mm dashed #999; vertical-align: top; break-inside: avoid }
</style>
"""


@dataclass(frozen=True, slots=True)
class Label:
    """The content of a label.

    Attributes:
        twin: The twin's id.
        name: Its own name, which is the id unless that is an escape.
        model_name: The display name of its model.
        address: The address of its page.
        chain_id: In hex. A visitor compares it with the one on the page.
    """

    twin: str
    name: str
    model_name: str
    address: str
    chain_id: str


@dataclass(frozen=True, slots=True)
class Format:
    """A kind of file, and the most labels that it takes."""

    labels_max: int
    write: Callable[[Sequence[Label]], bytes]


def terminal_code(label: Label) -> str:
    """Returns the code in block characters. They stand for its light part, so it sets colours."""
    text = io.StringIO()
    _code(label).terminal(text, compact=True)
    lines = text.getvalue().splitlines()
    return "\n".join(click.style(line, fg="bright_white", bg="black") for line in lines)


def lacks_names_in_table(label: Label) -> bool:
    """Returns whether a table leaves out a name, because a spreadsheet might run it."""
    return may_be_formula(label.name) or may_be_formula(label.model_name)


def _code(label: Label) -> segno.QRCode:
    return segno.make_qr(label.address, error="M")  # it survives the loss of 15 %


def _drawing(label: Label) -> str:
    code = _code(label)
    scale = _WIDTH / code.symbol_size()[0]
    elements = [code.svg_inline(scale=scale, omitsize=True, svgclass=None, lineclass=None)]
    # Without a size of its own, the inner drawing would stretch over the whole label.
    elements[0] = elements[0].replace("<svg ", f'<svg width="{_WIDTH}" height="{_WIDTH}" ', 1)
    texts = [(label.model_name, 30), (label.name, 26)]
    texts += [(label.twin, 16)] if label.twin != label.name else []
    texts += [("Chain id", 16), (label.chain_id[:32], 16), (label.chain_id[32:], 16)]
    bottom = float(_WIDTH)
    for text, size_max in texts:
        for line in textwrap.wrap(text, _LINE_LENGTH_MAX):
            size = min(size_max, _TEXT_WIDTH / (_ADVANCE * _columns(text[:_LINE_LENGTH_MAX], line)))
            bottom += 1.25 * size
            position = f'x="{_WIDTH // 2}" y="{bottom - 0.3 * size:.0f}" font-size="{size:.1f}"'
            elements.append(f"<text {position}>{html.escape(line)}</text>")
    height = round(bottom) + 15
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH / 10}mm" height="{height / 10}mm"'
        f' viewBox="0 0 {_WIDTH} {height}" font-family="monospace" text-anchor="middle">'
        f'<rect width="100%" height="100%" fill="#fff"/>{"".join(elements)}</svg>\n'
    )


def _columns(*lines: str) -> int:
    """Returns the width of the widest line, in which a Chinese character counts twice."""
    return max(
        sum(1 + (unicodedata.east_asian_width(letter) in "WF") for letter in line) for line in lines
    )


def _svg(labels: Sequence[Label]) -> bytes:
    return _drawing(labels[0]).encode()


def _png(labels: Sequence[Label]) -> bytes:
    image = io.BytesIO()
    _code(labels[0]).save(image, kind="png", scale=_PNG_SCALE, dpi=300)
    return image.getvalue()


def _sheet(labels: Sequence[Label]) -> bytes:
    return "".join([_SHEET, *map(_drawing, labels)]).encode()


def _table(labels: Sequence[Label]) -> bytes:
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(["twin", "name", "model_name", "address", "chain_id"])
    for label in labels:
        name = label.twin if may_be_formula(label.name) else label.name
        model_name = "" if may_be_formula(label.model_name) else label.model_name
        writer.writerow([label.twin, name, model_name, label.address, label.chain_id])
    content = text.getvalue()
    return content.encode("ascii" if content.isascii() else "utf-8-sig")  # Excel needs the mark


FORMATS: Final = {
    ".svg": Format(1, _svg),
    ".png": Format(1, _png),
    ".html": Format(1_000, _sheet),
    ".csv": Format(100_000, _table),
}
"""By the ending of a file's name."""
