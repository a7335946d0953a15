"""Reads the possible meanings of a cell's text, and writes values so that each has only one."""

import json
import math
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum, auto
from typing import Any, Final

from twinledger.core.inputs.numerals import PREFIXED, numeral_of
from twinledger.core.inputs.times import parse_time
from twinledger.core.inputs.values import BOOLEANS, is_json, json_value
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

GAPS: Final = frozenset({"", "nan", "-nan", "null", "n/a", "#n/a", "#nv", "<na>", "nat", "\\n"})
"""In lower case. They mark a gap among texts too."""
NAN_OF_WINDOWS: Final = {"1.#qnan", "-1.#qnan", "1.#ind", "-1.#ind", "nan(ind)", "-nan(ind)"}
GAPS_AMONG_NUMBERS: Final = (
    GAPS | NAN_OF_WINDOWS | {"na", "n.a.", "none", "-", "--", "---", "\u2013", "\u2014", "?"}
)
SHEET_ERROR: Final = lazy_pattern(r"#(DIV/0!|VALUE!|WERT!|REF!|BEZUG!|NAME\?|NUM!|NULL!|[A-Z_]+!)")
FORMULA_SIGN: Final = r"[=+\-@\uff1d\uff0b\uff0d\uff20]"
"""A pattern for what begins a formula. The last four are the full-width forms."""
OWN_TIME: Final = lazy_pattern(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", re.ASCII)
LEFT_OUT: Final = lazy_pattern(r"\[left out: [\d,]+ characters\]")
"""What an exported sheet has in place of a value that is too long for a cell."""

_INFINITE: Final = lazy_pattern(r"(?i)[+-]?(inf|infinity|∞)")
_FORMULA_START: Final = rf'(?:[^\S\t\r\n]|")*+{FORMULA_SIGN}'
_FORMULA: Final = lazy_pattern(rf"(?:^|[;\t\r\n]){_FORMULA_START}")
_BEFORE_FORMULA: Final = lazy_pattern(rf";(?={_FORMULA_START})")
_LONG_INTEGER: Final = lazy_pattern(r"-?[1-9]\d{15,18}", re.ASCII)
_WORD: Final = lazy_pattern(r"[A-Za-z][\w -]*\w", re.ASCII)


class Kind(Enum):
    """What a cell holds, judged without its neighbours."""

    NUMBER = auto()
    BOOLEAN = auto()
    JSON = auto()
    """A text in JSON's quotes, a list or an object; or bytes."""
    WORD = auto()


class Unwrapped(str):
    """A cell without what a spreadsheet wrapped around it. `literal` is what the file has."""

    __slots__ = ("literal",)
    literal: str


def is_marked_as_text(cell: object) -> bool:
    """Returns whether a cell was written like ="0071" or '0071."""
    return isinstance(cell, Unwrapped) and cell.literal.lstrip().startswith(("=", "'"))


def is_loose_number(text: str) -> bool:
    """Returns whether a number is spelled so that it may be a text: $5, + 20.5 or 450  ml."""
    text = text if text.isascii() else re.sub(r"\s", " ", text).replace("\u2212", "-")
    return bool(("  " in text or PREFIXED.fullmatch(text)) and numeral_of(text))


def kind_of(cell: object) -> Kind:
    """Returns the kind of a cell that is no gap and has no outer spaces."""
    if isinstance(cell, bool):
        return Kind.BOOLEAN
    if not isinstance(cell, str):
        return Kind.NUMBER if isinstance(cell, int | float) else Kind.JSON
    if numeral_of(cell) or _INFINITE.fullmatch(cell):
        return Kind.NUMBER
    if cell.lower() in BOOLEANS:
        return Kind.BOOLEAN
    return Kind.JSON if _is_document(cell) else Kind.WORD


def _is_document(text: str) -> bool:
    return text.startswith(('"', "[", "{")) and is_json(text)


def written(cell: object) -> str:
    """Returns a cell as a text without outer spaces. A typed 101.0 is 101."""
    if isinstance(cell, str):
        return cell.strip()
    if isinstance(cell, float):
        return "" if math.isnan(cell) else repr(cell).removesuffix(".0")
    if isinstance(cell, bytes):
        return cell.decode(errors="backslashreplace")
    return json.dumps(cell)


def name_in(cell: object) -> str:
    """Returns the name of a twin or a series in a cell, which may be in JSON's quotes."""
    text = written(cell)
    return str(json.loads(text)) if text[:1] == '"' and kind_of(text) is Kind.JSON else text


def may_be_formula(text: str) -> bool:
    """Returns whether a spreadsheet that opens a CSV file could run this cell, or a part of it.

    One that splits at semicolons or tabs begins a cell after each, whatever the quotes say.
    """
    return bool(_FORMULA.search(text))


def sheet_value(text: str) -> Any:
    """Returns what a text in an exported sheet stands for, or raises as `json_value` does.

    A sheet has no types for long integers, times, lists and null, so they are stored as texts.
    """
    if _is_document(text) or text == "null" or _LONG_INTEGER.fullmatch(text):
        return json_value(text)
    if OWN_TIME.fullmatch(text):
        with suppress(ValueError):
            return Timestamp(parse_time(text)[0])
    return text


def cell_text(value: CanonicalValue, among_numbers: bool) -> str:
    """Returns a value in ASCII, as it is read again. The caller adds the quotes of CSV."""
    if type(value) in (int, float):
        return repr(value)
    if isinstance(value, str) and not among_numbers and _is_plain_word(value):
        return value
    # As JSON, another member's text cannot pass for a number or for a spreadsheet's formula.
    return _BEFORE_FORMULA.sub(r"\\u003b", json.dumps(json_form.value_to_json(value)))


def value_label(value: CanonicalValue, length_max: int) -> str:
    """Returns a value for a message. Its letters stay legible, so that a wrong encoding shows."""
    return printable(json.dumps(json_form.value_to_json(value), ensure_ascii=False), length_max)


def _is_plain_word(text: str) -> bool:
    is_word = bool(_WORD.fullmatch(text)) and kind_of(text) is Kind.WORD
    return is_word and text.lower() not in GAPS_AMONG_NUMBERS and "_x000" not in text


def sample_lines(times_us: Sequence[int], values: Sequence[CanonicalValue]) -> Iterator[str]:
    """Yields a header and each sample as a line of ASCII."""
    has_numbers = any(type(value) in (int, float) for value in values)
    yield "time,value"
    for time_us, value in zip(times_us, values, strict=True):
        text = cell_text(value, has_numbers)
        if '"' in text or "," in text:
            text = '"' + text.replace('"', '""') + '"'
        yield f"{Timestamp(time_us).isoformat()},{text}"
