"""Takes off what spreadsheets, and the programs that write for them, wrap around a value."""

import re
from collections.abc import Callable
from typing import Final

from twinledger.bulk.tables.time_headers import names_time
from twinledger.core.inputs.cells import (
    FORMULA_SIGN,
    GAPS_AMONG_NUMBERS,
    Kind,
    Unwrapped,
    kind_of,
)
from twinledger.core.inputs.dates import CLOCK, looks_like_time
from twinledger.core.inputs.unit_names import read_unit

_INVISIBLE: Final = "\u200b\u200e\u200f\u202a\u202b\u202c\u202d\u2060\ufeff"
_WITHOUT_INVISIBLE: Final = dict.fromkeys(map(ord, _INVISIBLE))
_AROUND: Final = _INVISIBLE + " \t\r\n\xa0\u202f\u200c\u200d"
_TEXT_FORMULA: Final = re.compile(r'="((?:[^"]|"")*+)"')
_OPENING_APOSTROPHE: Final = re.compile(r"'(?<!\w')")
_ESCAPE: Final = re.compile(r"_x000([9ADad])_")
_GUARDED: Final = re.compile(rf"{FORMULA_SIGN}.*|\.?\d[\d.,:/ Ee+-]*", re.DOTALL)
"""Before anything else but a time, an apostrophe is a letter, as in 's-Hertogenbosch."""
_OWN_HEADER: Final = re.compile(
    r"id,model,owner,retired,successor\b|(source,name,target(,properties)?|time,twin,series,value)\s*$"
    r"|time,time_us,value\b"
)


def may_be_wrapped(text: str) -> bool:
    """Returns False if no cell in a text has a wrapper. It is quick for a whole block."""
    if "'" in text and _OPENING_APOSTROPHE.search(text):
        return True
    if ("=" in text and '="' in text) or ("x" in text and "_x000" in text):
        return True
    return not text.isascii() and any(
        character in text for character in _INVISIBLE + "\u200c\u200d"
    )


def is_own_header(line: str) -> bool:
    """Returns whether a first line is that of twinledger's own tables, whose cells are exact."""
    return bool(_OWN_HEADER.match(line))


def unwrapper(first_line: str) -> Callable[[str], str]:
    """Returns what unwraps the cells of a text file. twinledger never writes a formula there."""
    return _without_formula if is_own_header(first_line) else unwrapped


def as_quoted(line: str, separator: str) -> str:
    """Returns a line of CSV in which ="a,b" is quoted as one cell, if it has no other quotes."""
    if '="' not in line:
        return line
    edge = re.escape(separator)
    result, count = re.subn(rf'(?<![^{edge}])=("[^"]+")(?![^{edge}\r\n])', r'"="\1""', line)
    return result if line.count('"') == 2 * count else line


def unwrapped(cell: str) -> str:
    """Returns 0071 for ="0071" and '0071, and a number or time without invisible characters."""
    if not may_be_wrapped(cell) or cell.startswith(('"', '["', '{"')):  # JSON is exact
        return cell
    text = _ESCAPE.sub(lambda match: chr(int(match[1], 16)), cell.replace("_x000D_\n", "\n"))
    text = _without_formula(text.strip(_AROUND))
    if (visible := text.translate(_WITHOUT_INVISIBLE)).isascii():  # some scripts need them
        text = visible
    is_guard = text.startswith("'") and not text.endswith("'")
    is_guard = is_guard and bool(_GUARDED.fullmatch(text, 1) or looks_like_time(text[1:]))
    result = _in_place_of(cell, text[1:] if is_guard else text)
    # Without its invisible characters, a name would mean a second twin or series.
    return cell if with_invisible(result) == cell and _is_mere_text(result) else result


def _is_mere_text(text: str) -> bool:
    if kind_of(text) is not Kind.WORD or text.lower() in GAPS_AMONG_NUMBERS:
        return False
    is_time = looks_like_time(text) or CLOCK.fullmatch(text) or names_time(text)
    return not (is_time or (text[1:] and read_unit(text)))


def with_invisible(cell: object) -> object:
    """Returns a cell as its file has it, if it has lost nothing but invisible characters."""
    if not isinstance(cell, Unwrapped):
        return cell
    before, after = (
        text.translate(_WITHOUT_INVISIBLE).strip(_AROUND) for text in (cell.literal, cell)
    )
    return cell.literal if before == after else cell


def _without_formula(cell: str) -> str:
    match = _TEXT_FORMULA.fullmatch(cell)
    return _in_place_of(cell, match[1].replace('""', '"')) if match else cell


def _in_place_of(cell: str, text: str) -> str:
    if text == cell:
        return cell
    result = Unwrapped(text)
    result.literal = cell
    return result
