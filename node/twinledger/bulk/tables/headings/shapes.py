"""Tells rows of data from rows of names, units and titles, by the forms of their cells."""

import re
from collections.abc import Iterable, Sequence
from functools import cached_property, lru_cache
from typing import Final, NamedTuple

from twinledger.bulk.tables.table import Row, folded
from twinledger.bulk.tables.time_headers import TIME_HEADER, names_time, order_in, part_named
from twinledger.core.inputs.cells import GAPS_AMONG_NUMBERS, written
from twinledger.core.inputs.dates import CLOCK, looks_like_time
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.ledger.patterns import lazy_pattern

# The form of a cell is a letter, so that the shape of a row is a text.
TIME: Final = "T"
NUMERIC_TIME: Final = "E"
TIME_OF_DAY: Final = "C"
NUMBER: Final = "N"
DIGITS: Final = "D"
"""Anything else that begins with a digit, such as 12 bar."""
WORD: Final = "W"
EMPTY: Final = " "

UNIT_HEADER: Final = lazy_pattern(
    r"(?i)(.*[\W_])?(units?|uom|(maß|mess|mengen)?einheit(en)?|unit[eé]s?|unidad(es?)?|unità"
    r"|(meet)?eenheid|(måle|mått)?enhe[td]|(mitta)?yksikkö|unidade"
    r"|jednostka|jednotka|birim|単位|单位)([ _]of[ _]measure(ment)?|[ _]?(label|symbol))?\W*"
)
SUMMARY: Final = lazy_pattern(
    r"(?i)\W*(grand |sub-?|daily |monthly |tages|monats|gesamt|zwischen)?(totals?|totale|totaal"
    r"|sum|summe|somme|suma|toplam|celkem|razem|gesamt|(min|max)(imum|imo)?|avg|average|mean"
    r"|median|mittel(wert)?|durchschnitt|moyenne|count|anzahl|st(d|andard)?\.? ?dev\w*|std)\b"
)
"""Matches the start of a row that sums up others."""

_COLUMNS_EXAMINED: Final = 100
_CHARACTERS_EXAMINED: Final = 100
_NUMERIC_TIME: Final = lazy_pattern(
    r"(19|20)\d\d[01]\d[0-3]\d(\d\d){0,3}|1\d{9}(\d{3}){0,3}([.,]\d+)?"
)
_OTHER_TIME: Final = lazy_pattern(r"\d+([-/._])\w+\1\d+\W{1,3}\d\d?[:.h-]\d\d[^,;\t|]{0,16}")
_UNIT: Final = lazy_pattern(
    r"[(\[].*[)\]]|\S{0,3} ?[°º%³²µ].{0,9}|[-1#]|RN|(?i:unitless|none|counts?|arb|deg.{0,9}|ntu|psu"
    r"|ppt|psi[ag]|dba|dbm)|[kMGmunc]?(W|Wh|VA|var|V|A|S|Pa|bar|Hz|J|g|m|l|L|s|N|Nm|mol|m3|t)"
    r"[/ ][\w/^ -]{1,10}"
)
_TYPE: Final = lazy_pattern(
    r"(?i)avg|average|mean|min|max|minimum|maximum|smp|sample|tot|total|sum|std|wvc|tm[xn]|smm"
    r"|analog|digital|counter|status|(u?int|float)\d*|integer|long|real|double|bool(ean)?|str(ing)?"
    r"|text|number|numeric|decimal|(var)?char(\(\d+\))?|date(time\S*)?|timestamp|\d+[sdn]"
)
_MORE_CELLS: Final = lazy_pattern(r"[;\t|]|:.*,.*[,.]|Z,")
_DATE_LINE: Final = lazy_pattern(r"(?i)(date|datum|day)( ?\([\w/.-]{6,10}\))?[ :=]+[\d/.-]{6,10}")
_READINGS: Final = lazy_pattern(rf"[{NUMBER}{WORD}]?{TIME}{TIME_OF_DAY}?{WORD}?{NUMBER}")
_CLOCK_PATTERN: Final = lazy_pattern(r"(?i)\W*hh?:mm\S*")


@lru_cache(maxsize=4096)
def _form(text: str) -> str:
    if text.lower() in GAPS_AMONG_NUMBERS:
        return EMPTY
    if (numeral := numeral_of(text)) and not numeral.unit:
        return NUMERIC_TIME if _NUMERIC_TIME.fullmatch(text) else NUMBER
    if (looks_like_time(text) or _OTHER_TIME.fullmatch(text)) and not _MORE_CELLS.search(text):
        return TIME
    if CLOCK.fullmatch(text):
        return TIME_OF_DAY
    return DIGITS if numeral or text[0].isdigit() else WORD


def form_of(cell: object) -> str:
    """Returns the letter for a cell's form."""
    return _form(written(cell)[:_CHARACTERS_EXAMINED])


def is_unit(text: str) -> bool:
    """Returns whether a cell is nothing but a unit, known or not."""
    return len(text) < _CHARACTERS_EXAMINED and bool(read_unit(text) or _UNIT.fullmatch(text))


def is_pattern(text: str) -> bool:
    """Returns whether a cell is nothing but a pattern of times, such as DD.MM.YYYY."""
    is_bare = not re.search(r"(?i)[^\W_ymdhstjaz]", text)
    return bool((is_bare and order_in(text)) or _CLOCK_PATTERN.fullmatch(text))


class Anchor(NamedTuple):
    """The cell that marks a row as data: its first time, or else its first number."""

    form: str
    column: int


class Shape:
    """A row, with what its cells look like. Only its first cells are examined."""

    def __init__(self, row: Row) -> None:
        self.row = row
        self.line = row[0]
        self.width = len(row[1])
        self.texts = [written(cell) for cell in row[1][:_COLUMNS_EXAMINED]]
        self.filled = [text for text in self.texts if text]
        self.label = self.filled[0][:_CHARACTERS_EXAMINED] if self.filled else ""

    def at(self, column: int) -> str:
        """Returns the text in a column; empty if the row is shorter."""
        return self.texts[column] if column < len(self.texts) else ""

    @cached_property
    def forms(self) -> str:
        """The form of each cell."""
        return "".join([_form(text[:_CHARACTERS_EXAMINED]) for text in self.texts])

    @property
    def has_data(self) -> bool:
        """Whether a cell is a number or a time."""
        return bool(self.forms.strip(WORD + DIGITS + EMPTY))

    @cached_property
    def anchor(self) -> Anchor | None:
        """Its anchor, if it may be a row of data."""
        if self.width > 1 and not (self.is_comment and TIME not in self.forms[:1]):
            for form in (TIME, NUMERIC_TIME, TIME_OF_DAY, NUMBER):
                if form in self.forms:
                    return Anchor(form, self.forms.index(form))
        return None

    @property
    def is_comment(self) -> bool:
        """Whether it begins like a comment. A header may do so too."""
        first = self.label if len(self.filled) == 1 else self.at(0)
        return first.startswith(("#", "//", "/*")) and not first[1:2].isdigit()

    @property
    def is_date_line(self) -> bool:
        """Whether it holds nothing but a date, which may be that of the rows below."""
        text = " ".join(self.filled[:5])
        return bool(_DATE_LINE.fullmatch(text)) or self.forms.strip() == TIME

    @property
    def hides_readings(self) -> bool:
        """Whether it is a row of data with another separator than its table's."""
        text = ",".join(self.filled)[: 10 * _CHARACTERS_EXAMINED]
        rows = (
            "".join(form_of(part.strip('" ')) for part in text.split(mark)) for mark in ";\t|, "
        )
        return (TIME not in self.forms or not self.filled[1:]) and any(map(_READINGS.match, rows))

    @property
    def is_rule(self) -> bool:
        """Whether it is a line of dashes or the like."""
        return not "".join(self.texts).strip("-=_*+|#: ")

    def names_times(self, column: int | None = None) -> bool:
        """Returns whether it has a sure header of times, or a likely one in this column."""
        if TIME in self.forms:
            return False
        words = [text for text, form in zip(self.texts, self.forms, strict=True) if form == WORD]
        if any(TIME_HEADER.fullmatch(folded(word)) for word in words):
            return True
        parts = set(map(part_named, words)) - {""}
        is_likely = column is not None and names_time(self.at(column))
        return is_likely or ("year" in parts and len(parts) > 1)

    def unit_share(self, columns: Iterable[int]) -> float:
        """Returns the share of units among its filled cells in some columns."""
        # "1" and "-" may be data as well as units, so they do not count.
        cells = [cell for cell in self._cells(columns) if cell not in ("1", "-")]
        if UNIT_HEADER.fullmatch(self.at(0)) and not self.names_times():
            return 1
        if {"A", "B"} <= {*cells}:  # phases
            return 0
        return sum(map(is_unit, cells)) / len(cells) if cells else 0

    def is_types(self, columns: Iterable[int]) -> bool:
        """Returns whether it says how the values in some columns are made, as Avg and float do."""
        cells = self._cells(columns)
        return cells != ["min"] and 4 * sum(map(bool, map(_TYPE.fullmatch, cells))) > 3 * len(cells)

    def _cells(self, columns: Iterable[int]) -> Sequence[str]:
        return [cell for cell in map(self.at, columns) if cell]
