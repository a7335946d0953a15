"""Reads the values of a series or a property. All cells of one decide together what they are.

Plain numbers are converted at once. The first other cell makes the reader survey the whole table,
so that no result depends on where a block ends.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from twinledger.bulk.questions import Doubts
from twinledger.bulk.records import advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.surveys import PHRASES_MIN, Style, Subject, Survey, TypeRules
from twinledger.bulk.tables.table import Table, listed, quoted
from twinledger.bulk.tables.text.wrappers import with_invisible
from twinledger.core.inputs.cells import (
    GAPS,
    GAPS_AMONG_NUMBERS,
    SHEET_ERROR,
    Kind,
    is_loose_number,
    is_marked_as_text,
    kind_of,
    written,
)
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.headers import is_mere_word, may_be_unit, states_known_unit
from twinledger.core.inputs.numerals import Numeral, numeral_of
from twinledger.core.inputs.units import SAME, conversion, quoted_unit
from twinledger.core.inputs.values import BOOLEANS, json_value
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

NO_NUMBER: Final = advising(
    "words among numbers; --gap TEXT leaves one out, and --text reads all as texts",
    "gap text",
    Code.BAD_VALUE,
)
NO_BOOLEAN: Final = advising(
    "words among booleans; --gap TEXT leaves one out, and --text reads all as texts",
    "gap text",
    Code.BAD_VALUE,
)
NOT_FINITE: Final = advising(
    "numbers that are not finite; --gap TEXT leaves one out", "gap", Code.NOT_FINITE
)
TOO_LONG: Final = advising(
    "whole numbers beyond 64 bits; --text reads them as texts", "text", Code.BAD_VALUE
)
ERROR_CELL: Final = advising(
    "errors of a spreadsheet's formulas; --gap TEXT leaves one out", "gap", Code.BAD_VALUE
)
BAD_JSON: Final = advising(
    "JSON that the ledger cannot store; --text reads it as text", "text", Code.BAD_VALUE
)

_MARKS: Final = {".": ".", ",": ",", "point": ".", "dot": ".", "comma": ","}
_PLAIN_BYTES: Final = {mark: f"0123456789+-eE \n{mark}".encode() for mark in ".,"}
_EXPONENT_CODE: Final = lazy_pattern(r"(?m)^ *\d+[eE]\d")
_DECIMAL_MARK: Final = {
    mark: re.compile(rf"(?m)[{mark}](?!\d{{3}} *$)|^[ -]*(0|\d{{4,}})[{mark}]") for mark in ".,"
}
"""Finds a mark that cannot separate thousands."""
_LIKELY_GAPS: Final = frozenset(
    {-999, -9999, -99999, -999.9, -9999.9, -32768, -999.99, -6999, -7999}
)
_NINES: Final = r"((?:-9{2,9}|9{4,9})(?:\.[09]+)?)(?!\.?\d)"
_STATED_GAP: Final = lazy_pattern(
    rf"(?i)(?:missing|no[ _]?data|fill[ _]?value|fehlwert)\D{{0,130}}?{_NINES}"
    rf"|(?<![\d.-]){_NINES} ?(?:[=:]|means|indicates|denotes) ?(?:a )?(?:missing|no data)"
)
"""Finds in a title the number that marks a gap."""
_MARK_IN_TITLE: Final = lazy_pattern(r"(?<![\w.,:])\d{1,3}([.,])\d{5,}(?![\w.,])")
_NO_READING: Final = lazy_pattern(
    r"(?i)[-*/_.,? ]+|n/[ed]|n\.? ?[vd]\.?|k\. ?a\.|mm?|nil|missing|no ?(data|value)|undefined"
    r"|unavailable|unknown|not available"
)
"""Marks a gap among numbers only."""
_PLAIN_MAX: Final = 10**15
_NOTES_MAX: Final = 20


class Fault(NamedTuple):
    """Stands for a cell that has no value."""

    cause: str


GAP: Final = Fault("")


class _ValueFormat(NamedTuple):
    """How the cells of one subject are read."""

    kind: Kind
    mark: str = "."
    is_verbatim: bool = False
    unit: str = ""
    """The unit of its values, if its cells have theirs written beside the number."""


class ValueReader:
    """Reads cells as values, for any number of subjects."""

    def __init__(
        self,
        table: Table,
        mapping: TableMapping,
        style: Style,
        doubts: Doubts,
        cells: Callable[[], Iterable[tuple[Hashable, Sequence[int], Sequence[Any]]]],
        subject_of: Callable[[Any], Subject],
    ) -> None:
        """`cells` reads all cells from the start: a key, lines and cells at a time."""
        if mapping.decimal is not None and mapping.decimal not in _MARKS:
            detail = f"--decimal takes point or comma, not {quoted(mapping.decimal)}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self._table = table
        self._style = style
        self._doubts = doubts
        self._cells, self._subject_of = cells, subject_of
        self._mark = _MARKS.get(mapping.decimal or "")
        self._is_point_known = table.separator == ","
        self._strips_units = mapping.strip_units
        self._rules = TypeRules(table, style, doubts, self._mark, strips_units=mapping.strip_units)
        self._own_gaps = {gap_mark.strip().lower() for gap_mark in mapping.gap}
        stated = {match[1] or match[2] for match in map(_STATED_GAP.search, table.titles) if match}
        self._own_gaps |= stated
        numerals = [
            numeral for numeral in map(numeral_of, self._own_gaps) if numeral and not numeral.unit
        ]
        self._gap_numbers = {numeral.value(self._mark_for(numeral)) for numeral in numerals}
        self._quick_gaps = {"", "NaN", "nan", "NULL", *mapping.gap}
        self._formats: dict[Hashable, _ValueFormat] | None = None
        self.remarks: list[str] = ["decimal comma"] if self._mark == "," else []
        self.notes: list[str] = [
            f"{gap_mark} marks a gap, as the titles say" for gap_mark in sorted(stated)
        ]
        self.has_nulls = False
        self.cell_units: dict[Hashable, str] = {}

    def _mark_for(self, numeral: Numeral) -> str:
        return self._mark if self._mark and self._mark in numeral.marks else numeral.marks[0]

    def read(self, key: Hashable, cells: Sequence[Any]) -> tuple[list[Any], bool]:
        """Returns the value or the `Fault` of each cell, and whether there may be a fault."""
        if self._formats is None and self._style is not Style.REGISTER:
            subject = self._subject_of(key)
            is_text = subject.forced is Kind.WORD or subject.is_state
            if not is_text and (result := self._numbers(cells, self._mark)):
                return result
        if self._formats is None:
            self._formats = self._survey()
        form = self._formats.get(key, _ValueFormat(Kind.NUMBER))
        if form.kind is Kind.NUMBER and (result := self._numbers(cells, form.mark)):
            return result
        texts = {cell: self._value(cell, form) for cell in set(cells) if type(cell) is str}
        return [
            texts[cell] if type(cell) is str else self._value(cell, form) for cell in cells
        ], True

    def digits(self, key: Hashable, cell: Any) -> str:
        """Returns a cell that was read as it is written, but without a unit that was stripped."""
        text = written(cell)
        numeral = numeral_of(text) if key in self.cell_units else None
        return numeral.digits + numeral.exponent if numeral else text

    def unit(self, key: Hashable, *beside: str) -> str:
        """Returns the unit of cells that were read: their own, or the first one beside them."""
        stated = [
            unit
            for unit in (self.cell_units.get(key), *beside)
            if unit and unit.lower() not in GAPS_AMONG_NUMBERS and may_be_unit(unit)
        ]
        unit = next(iter(stated), "")
        for other in stated[1:]:
            if not is_mere_word(other) and conversion(other, unit) not in (None, SAME):
                first = quoted_unit(unit)
                second = quoted_unit(other)
                self._doubts.add(f"{first} contradicts the unit {second}: remove one")
        # Cells with units cannot be read without the option, so there it is no wish to drop one.
        if (
            unit
            and self._strips_units
            and key not in self.cell_units
            and not states_known_unit(unit)
        ):
            note = f"the unit {quoted(unit)} is not known, and --strip-units removes it"
            if note not in self.notes and len(self.notes) < _NOTES_MAX:
                self.notes.append(note)
            return ""
        return unit

    def read_plain(self, cells: Sequence[Any]) -> list[Any] | None:
        """Returns the numbers of several subjects at once, as long as all cells have been plain."""
        return self._plain(cells, self._mark) if self._formats is None else None

    def _numbers(self, cells: Sequence[Any], mark: str | None) -> tuple[list[Any], bool] | None:
        """Returns what `read` does, if all cells are plain numbers or the commonest gaps."""
        if (values := self._plain(cells, mark)) is not None:
            return values, False
        gaps = self._quick_gaps
        filled = [cell for cell in cells if cell not in gaps]
        if len(filled) == len(cells) or (values := self._plain(filled, mark)) is None:
            return None
        rest = iter(values)
        return [GAP if cell in gaps else next(rest) for cell in cells], True

    def _plain(self, cells: Sequence[Any], mark: str | None) -> list[Any] | None:
        if not cells:
            return []
        if self._formats is None and is_marked_as_text(cells[0]):
            return None  # a later cell may show that all are codes
        if self._table.separator or (types := set(map(type, cells))) == {str}:
            values = self._plain_texts("\n".join(cells), mark)
        else:
            values = list(cells) if types <= {int, float} and not math.isnan(sum(cells)) else None
        if not values or len(values) != len(cells) or max(values) >= _PLAIN_MAX:
            return None
        least = min(values)
        if least <= -_PLAIN_MAX or (self._gap_numbers and self._gap_numbers & set(values)):
            return None
        self._note_likely_gap(least)
        return values

    def _plain_texts(self, text: str, mark: str | None) -> list[Any] | None:
        if not text.isascii() or text.encode().translate(None, _PLAIN_BYTES[mark or "."]):
            return None
        if ("e" in text or "E" in text) and _has_exponent_code(text):
            return None
        if mark is None and not self._is_point_known and "." in text:
            if not _DECIMAL_MARK["."].search(text):
                return None
            self._is_point_known = True
        try:
            # Unlike float(), JSON keeps ints, and refuses 0071, 1_000 and nan.
            values: list[Any] = json.loads(f"[{text.replace(',', '.').replace(chr(10), ',')}]")
        except ValueError:
            return None
        return values

    def _value(self, cell: Any, form: _ValueFormat) -> Any:
        text = written(cell)
        lower = text.lower()
        if not text or lower in self._own_gaps:
            return GAP
        if form.is_verbatim:
            return written(with_invisible(cell))
        if self._style is Style.EXACT and text in ("null", "true", "false"):
            self.has_nulls |= text == "null"
            return json.loads(text)
        gaps_among_texts = () if self._style is Style.EXACT else GAPS
        if lower in (gaps_among_texts if form.kind is Kind.WORD else GAPS_AMONG_NUMBERS):
            return GAP
        if SHEET_ERROR.fullmatch(text):
            return Fault(ERROR_CELL)
        return self._by_kind(text if isinstance(cell, str) else cell, form)

    def _by_kind(self, cell: Any, form: _ValueFormat) -> Any:
        kind = kind_of(cell)
        if kind is Kind.JSON and (form.kind is Kind.WORD or self._style is not Style.SAMPLES):
            try:
                return json_value(cell) if isinstance(cell, str) else cell
            except LedgerError:
                return Fault(BAD_JSON)
        if form.kind is Kind.WORD:
            return written(cell)
        if kind is not form.kind:
            if self._style is Style.SAMPLES and _NO_READING.fullmatch(written(cell)):
                return GAP
            return Fault(NO_NUMBER if form.kind is Kind.NUMBER else NO_BOOLEAN)
        return BOOLEANS[written(cell).lower()] if kind is Kind.BOOLEAN else self._number(cell, form)

    def _number(self, cell: Any, form: _ValueFormat) -> Any:
        if isinstance(cell, str):
            if (numeral := numeral_of(cell)) is None:
                return Fault(NOT_FINITE)
            if form.mark not in numeral.marks or (numeral.unit and not form.unit):
                return Fault(NO_NUMBER)
            cell = numeral.value(form.mark)
            if (
                numeral.unit not in ("", form.unit)
                and cell not in self._gap_numbers
                and math.isfinite(cell)
            ):
                change = conversion(numeral.unit, form.unit)
                cell = change.value(cell) if change else cell  # else a doubt stops the reading
        if cell in self._gap_numbers:
            return GAP
        self._note_likely_gap(cell)
        if isinstance(cell, int):
            return cell if INT_MIN <= cell <= INT_MAX else Fault(TOO_LONG)
        return cell if math.isfinite(cell) else Fault(NOT_FINITE)

    def _note_likely_gap(self, number: float) -> None:
        if number in _LIKELY_GAPS:
            text = written(number)
            note = f"{text} is read as a number; if it marks a gap, add --gap {text}"
            if note not in self.notes:
                self.notes.append(advising(note, "gap", weight=Weight.NOTE))

    def _survey(self) -> dict[Hashable, _ValueFormat]:
        surveys: dict[Hashable, Survey] = {}
        for key, lines, cells in self._cells():
            self._add(surveys.get(key) or surveys.setdefault(key, Survey()), lines, cells)
        subjects = {key: self._subject_of(key) for key in surveys}
        kinds = {key: self._rules.kind(subjects[key], survey) for key, survey in surveys.items()}
        numeric = {key: survey for key, survey in surveys.items() if kinds[key] is Kind.NUMBER}
        marks = {mark for survey in numeric.values() for mark in survey.decimal_marks}
        marks = marks or {*_MARK_IN_TITLE.findall("\n".join(self._table.titles))}
        formats = {
            key: _ValueFormat(kind, is_verbatim=subjects[key].forced is Kind.WORD)
            for key, kind in kinds.items()
        }
        for key, survey in numeric.items():
            self._rules.check_codes(subjects[key], survey)
            if unit := self._rules.cell_unit(subjects[key], survey):
                self.cell_units[key] = unit
            mark = self._mark or self._rules.mark_of(survey, marks)
            formats[key] = _ValueFormat(Kind.NUMBER, mark, unit=unit)
        if not self._mark and any(form.mark == "," for form in formats.values()):
            self.remarks.append("decimal comma")
        if padded := listed(self._rules.padded):
            note = f"read as numbers without their first zeros, which --text keeps: {padded}"
            self.notes.append(advising(note, "text", weight=Weight.NOTE))
        if self._rules.loose:
            labels = listed(self._rules.loose)
            how = f"--number reads {labels}" if labels else "--strip-units reads them"
            note = f"cells such as $5 or + 20.5 stay texts; {how} as numbers"
            self.notes.append(advising(note, "number strip_units", weight=Weight.NOTE))
        texts = dict.fromkeys(subjects[key].label for key in kinds if kinds[key] is Kind.WORD)
        has_units = any(survey.units for key, survey in surveys.items() if kinds[key] is Kind.WORD)
        if texts and (self._style is Style.SAMPLES or has_units):
            self.notes.append(
                f"read as texts, which have no totals: {listed(texts) or 'all values'}"
            )
        return formats

    def _add(self, survey: Survey, lines: Sequence[int], cells: Sequence[Any]) -> None:
        filled = [cell for cell in cells if cell not in self._quick_gaps]
        if filled and not survey.counts:
            survey.begins_as_text = is_marked_as_text(filled[0])
        counts: Iterable[tuple[Any, int]]
        if representative := self._representative(filled):
            counts = [(representative[0], len(filled))]
            line_of = {representative[0]: lines[cells.index(representative[0])]}
        else:
            counts = Counter(filled).items()
            line_of = dict(zip(reversed(cells), reversed(lines), strict=True))
        for cell, count in counts:
            text = written(cell)
            if text.lower() in GAPS_AMONG_NUMBERS or text.lower() in self._own_gaps:
                continue
            if SHEET_ERROR.fullmatch(text):
                continue
            survey.counts[kind_of(text if isinstance(cell, str) else cell)] += count
            if isinstance(cell, str) and (numeral := numeral_of(text)):
                survey.with_unit += count if numeral.unit else 0
                if is_loose_number(text):
                    survey.loose += count
                self._rules.add_numeral(survey, numeral, (line_of[cell], cell))
            elif len(survey.phrases) < PHRASES_MIN and " " in text and not re.search(r"\d", text):
                survey.phrases.add(text)

    def _representative(self, cells: Sequence[Any]) -> list[Any]:
        """Returns the cell that best shows the decimal mark; none unless all are plain numbers."""
        if self._style is Style.REGISTER or not cells:
            return []
        for mark in ".,":
            if self._plain(cells, mark) is None:
                continue
            if not isinstance(cells[0], str):
                return [cells[0]]
            text = "\n".join(cells)
            certain = _DECIMAL_MARK[mark].search(text)
            return [
                cells[text.count("\n", 0, certain.start() if certain else max(0, text.find(mark)))]
            ]
        return []


def _has_exponent_code(text: str) -> bool:
    """Returns whether a line is like 12E3. Programs write a sign after the E."""
    lower = text.lower()
    is_unsigned = lower.count("e") > lower.count("e-") + lower.count("e+")
    return is_unsigned and bool(_EXPONENT_CODE.search(text))
