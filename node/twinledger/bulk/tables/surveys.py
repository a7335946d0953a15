"""Decides by all cells of a series or property its type, its decimal mark and its unit."""

import re
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.table import Table, argument, quoted
from twinledger.core.inputs.cells import (
    Kind,
    is_marked_as_text,
)
from twinledger.core.inputs.digits import CELLS_MIN, PADDED, REGISTER_CODE, SAMPLE_CODE, VERSION
from twinledger.core.inputs.numerals import CURRENCIES, PREFIXED, Numeral, numeral_of
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.inputs.units import SAME, conversion

PHRASES_MIN: Final = 12
"""So many different phrases are remarks, and not a historian's words for faults."""
_UNITS_KEPT: Final = 9
_DIGITS_MAX: Final = 15


class Style(Enum):
    """Who wrote a table, as far as that changes what its cells mean."""

    SAMPLES = auto()
    REGISTER = auto()
    """Codes and texts are common, so a few numbers do not make a column numeric."""
    EXACT = auto()
    """Written by twinledger, or for `twin record`: JSON means what it says, even among numbers."""


class Subject(NamedTuple):
    """A series or a property.

    Attributes:
        name: What stands for it in an option such as --text.
        forced: NUMBER or WORD, if an option says so.
        is_quantity: Whether it has a unit, so that 007 is a number.
        is_state: Whether its header speaks of flags or states, among which 1 may be a text.
        unit: The unit that --convert names.
        takes_loose: Whether cells such as $5 are numbers even without plain ones among them.
    """

    name: str
    forced: Kind | None = None
    is_quantity: bool = False
    is_state: bool = False
    unit: str = ""
    takes_loose: bool = False

    @property
    def label(self) -> str:
        """Its name as it is typed."""
        return self.name and argument(self.name)


@dataclass(slots=True)
class Survey:
    """What the cells of one subject are. An example is a line and its cell."""

    counts: Counter[Kind] = field(default_factory=Counter)
    decimal_marks: dict[str, tuple[int, str]] = field(default_factory=dict)
    """An example for each decimal mark that some number needs."""
    doubtful_marks: dict[str, tuple[int, str]] = field(default_factory=dict)
    """An example for each mark that may separate thousands or decimals."""
    units: dict[str, tuple[int, str]] = field(default_factory=dict)
    with_unit: int = 0
    loose: int = 0
    """How many of its numbers are like $5 or + 20.5."""
    has_long_code: bool = False
    begins_as_text: bool = False
    spellings: set[str] = field(default_factory=set)
    """Up to two of its numbers."""
    phrases: set[str] = field(default_factory=set)
    """Some of its texts that have several words and no digit."""
    code: tuple[int, str] | None = None
    version: tuple[int, str] | None = None

    @property
    def likely_code(self) -> tuple[int, str] | None:
        """A cell that would lose digits as a number, such as 0071 or the version 1.10.

        Beside a decimal comma, a point separates thousands and does not make a version.
        """
        return self.code or (None if "," in self.decimal_marks else self.version)


class TypeRules:
    """Decides from a survey what its cells are, and adds a doubt where it cannot."""

    def __init__(
        self, table: Table, style: Style, doubts: Doubts, mark: str | None, *, strips_units: bool
    ) -> None:
        self._table = table
        self._style = style
        self._doubts = doubts
        self._mark, self._strips_units = mark, strips_units
        self.padded: dict[str, None] = {}
        """The subjects whose first zeros are taken for padding."""
        self.loose: dict[str, None] = {}
        """The subjects that stay texts although their cells could be numbers."""

    def add_numeral(self, survey: Survey, numeral: Numeral, example: tuple[int, str]) -> None:
        """Adds a number to a survey, with its line and cell."""
        digits = numeral.digits
        survey.spellings.update([digits] if len(survey.spellings) <= 1 else [])
        # 1.100.200 is more often a version or an address than a number, so it shows no mark.
        is_certain = len(numeral.marks) == 1 and ("," in digits or digits.count(".") == 1)
        is_certain |= bool(numeral.exponent) and digits.count(".") + digits.count(",") == 1
        for mark in ".,":
            if is_certain and mark == (numeral.marks if len(numeral.marks) == 1 else digits[-4:-3]):
                survey.decimal_marks[mark] = survey.decimal_marks.get(mark) or example
            elif not is_certain and mark in digits:
                survey.doubtful_marks[mark] = survey.doubtful_marks.get(mark) or example
        if numeral.unit and numeral.unit not in survey.units and len(survey.units) < _UNITS_KEPT:
            survey.units[numeral.unit] = example
        code = REGISTER_CODE if self._style is Style.REGISTER else SAMPLE_CODE
        if not numeral.unit and code.fullmatch(digits + numeral.exponent):
            survey.code = survey.code or example
            survey.has_long_code |= not PADDED.fullmatch(digits + numeral.exponent)
        if self._style is Style.REGISTER and not numeral.unit and VERSION.fullmatch(digits):
            survey.version = survey.version or example

    def kind(self, subject: Subject, survey: Survey) -> Kind:
        """Returns the kind of all values of a subject."""
        numbers = survey.counts[Kind.NUMBER]
        booleans = survey.counts[Kind.BOOLEAN]
        words = survey.counts[Kind.WORD]
        if subject.forced or self._is_meant_as_text(subject, survey):
            return subject.forced or Kind.WORD
        if self._style is Style.REGISTER:
            # A spreadsheet stores 0071 as a text only if somebody meant it to be one.
            if words > numbers + booleans or (survey.likely_code and not self._table.separator):
                return Kind.WORD
        elif (
            (subject.is_state or len(survey.phrases) >= PHRASES_MIN)
            and words > numbers
            and not subject.is_quantity
            and self._style is Style.SAMPLES
        ):
            return Kind.WORD
        elif survey.with_unit == numbers and not self._strips_units:
            # States such as "2nd stage" beside "off" are texts, but not "12 bar" beside a "Bad".
            are_codes = len(survey.units) > 1 and (words or self._style is Style.EXACT)
            are_codes = are_codes or any(
                len(re.findall(r"\d", unit)) > 1 and " " not in cell.strip()
                for unit, (_, cell) in survey.units.items()
            )
            is_measured = all(map(_is_sure_unit, survey.units)) and self._style is Style.SAMPLES
            numbers = 0 if words >= numbers or (are_codes and not is_measured) else numbers
        if numbers:
            return Kind.NUMBER
        if booleans and booleans >= words and not (words and self._style is Style.EXACT):
            return Kind.BOOLEAN
        return Kind.WORD if survey.counts else Kind.NUMBER

    def _is_meant_as_text(self, subject: Subject, survey: Survey) -> bool:
        """Some programs wrap every cell, so ="73.9" is a number. But ="0071" is a code."""
        if self._is_loose(subject, survey):
            self.loose[subject.label] = None
            return True
        code = survey.likely_code
        is_code = bool(code and is_marked_as_text(code[1])) and not subject.is_quantity
        if (
            self._style is Style.SAMPLES
            and not self._strips_units
            and _is_position(subject, survey)
        ):
            return True
        if self._style is Style.SAMPLES and _is_serial(subject, survey):
            return True
        if self._style is Style.REGISTER:
            # A property has no place for the currency of $5.
            has_prefix = any(PREFIXED.fullmatch(cell.strip()) for _, cell in survey.units.values())
            return is_code or (has_prefix and not self._strips_units)
        return is_code and survey.begins_as_text and not survey.decimal_marks

    def _is_loose(self, subject: Subject, survey: Survey) -> bool:
        """Ledgers hold such cells as texts, and a file that grows must agree with them."""
        if not survey.loose or subject.takes_loose:
            return False
        plain = survey.counts[Kind.NUMBER] - survey.loose
        others = survey.loose + survey.counts[Kind.WORD]
        if self._style is Style.REGISTER:
            return others > plain
        has_units = survey.with_unit == survey.counts[Kind.NUMBER] and not self._strips_units
        return not plain or (has_units and others >= plain)

    def check_codes(self, subject: Subject, survey: Survey) -> None:
        """Adds a doubt if a number may be a code, such as 0071."""
        code = survey.code if self._mark == "," else survey.likely_code
        if not code or subject.forced or self._style is Style.EXACT:
            return
        (line, cell), label = code, subject.label
        is_measured = subject.is_quantity or (self._style is Style.SAMPLES and survey.decimal_marks)
        if not is_measured and self._style is Style.SAMPLES and _is_padded(survey):
            self.padded[label] = None
        elif not is_measured or len(cell.strip()) > _DIGITS_MAX:
            self._doubts.add(
                f"{quoted(cell)} may be a code or a number: add --text {label} or --number {label}",
                "text number",
                line=line,
                topic=("code", label),
                answers=[
                    FileAnswer(
                        "a code, kept as written",
                        {"text": subject.name},
                        is_safe=self._style is Style.REGISTER,
                    ),
                    FileAnswer("a number", {"number": subject.name}),
                ],
            )

    def cell_unit(self, subject: Subject, survey: Survey) -> str:
        """Returns the unit of numbers that have one in their cells, or adds a doubt."""
        if not survey.units:
            return ""
        unit, (line, cell) = next(iter(survey.units.items()))
        text = f"--text {subject.label}".strip()
        as_text = FileAnswer("texts, kept as written", {"text": subject.name or "*"})
        changes = {
            cell_unit: conversion(cell_unit, subject.unit or unit) for cell_unit in survey.units
        }
        is_whole = survey.with_unit == survey.counts[Kind.NUMBER]
        can_convert = None not in changes.values() and is_whole and len(changes) < _UNITS_KEPT
        if subject.unit and can_convert:
            return subject.unit
        if others := [
            cell_unit for cell_unit in survey.units if conversion(cell_unit, unit) is not SAME
        ]:
            (line, other), choice = survey.units[others[0]], f"{subject.name or '*'}={unit}"
            advice = f"convert them in the file, or add {text}"
            answers = [as_text]
            if can_convert and self._style is not Style.REGISTER:
                advice = f"add --convert {argument(choice)} or {text}"
                answers.insert(
                    0, FileAnswer(f"convert all to {unit}", {"convert": choice}, is_safe=True)
                )
            sentence = f"{quoted(cell)} and {quoted(other)} have different units: {advice}"
            self._doubts.add(sentence, "text convert", line=line, answers=answers)
            return unit
        is_apart = self._style is not Style.REGISTER and " " in cell.strip() and read_unit(unit)
        is_price = self._style is Style.SAMPLES and unit in CURRENCIES
        is_sure = _is_sure_unit(unit) or is_apart or is_price
        is_sure = is_sure and is_whole and self._style is not Style.EXACT
        if self._strips_units or is_sure:
            return unit
        if not subject.forced:
            self._doubts.add(
                f"{quoted(cell)} may be a number with a unit: add --strip-units or {text}",
                "strip_units text",
                line=line,
                answers=[FileAnswer("a number with a unit", {"strip_units": True}), as_text],
            )
        return ""

    def mark_of(self, survey: Survey, marks_in_table: set[str]) -> str:
        """Returns the decimal mark of one subject, or adds a doubt."""
        advice = "add --decimal point or --decimal comma"
        if len(survey.decimal_marks) > 1:
            (_, first), (line, second) = sorted(survey.decimal_marks.values())
            sentence = f"{quoted(first)} and {quoted(second)} have different decimal marks"
            self._doubts.add(
                f"{sentence}: {advice}",
                "decimal",
                topic="--decimal",
                line=line,
                answers=_mark_answers("", ".,"),
            )
            return "."
        marks = marks_in_table | ({"."} if self._table.separator == "," else set())
        mark = next(iter(survey.decimal_marks), None)
        for doubtful_mark, (line, cell) in survey.doubtful_marks.items():
            # Only a subject's own numbers show that a mark separates thousands.
            is_decimal = (
                mark is None and marks == {doubtful_mark} and cell.count(doubtful_mark) == 1
            )
            is_clear = is_decimal or (mark and (doubtful_mark in (mark, ",") or "." not in marks))
            if not is_clear or (mark is None and len(survey.doubtful_marks) > 1):
                sentence = f"the mark in {quoted(cell)} may separate decimals or thousands"
                self._doubts.add(
                    f"{sentence}: {advice}",
                    "decimal",
                    topic="--decimal",
                    line=line,
                    answers=_mark_answers(
                        cell, ".," if self._table.separator == "," else doubtful_mark + ".,"
                    ),
                )
        return mark or next(iter(survey.doubtful_marks), ".")


def _is_padded(survey: Survey) -> bool:
    """Loggers pad short numbers, such as a direction of 045."""
    may_be_codes = survey.has_long_code or survey.counts[Kind.WORD] or survey.units  # as 07 and AB
    return not may_be_codes and survey.counts[Kind.NUMBER] >= CELLS_MIN


def _is_serial(subject: Subject, survey: Survey) -> bool:
    is_constant = len(survey.spellings) == 1 and survey.counts.total() >= CELLS_MIN
    return is_constant and survey.has_long_code and not subject.is_quantity


def _is_position(subject: Subject, survey: Survey) -> bool:
    """The W after a longitude is no watt, and a bare number would lose its sign."""
    is_named = re.search(r"(?i)\b(lat|lon|breite|länge)", subject.name.replace("_", " "))
    return bool(survey.units and is_named) and {unit.lstrip("°") for unit in survey.units} <= {
        *"NSEWO"
    }


def _mark_answers(cell: str, marks: str) -> list[FileAnswer]:
    """Returns an answer for each decimal mark, with what it makes of a cell."""
    numeral = numeral_of(cell.strip())
    answers = []
    for mark in dict.fromkeys(marks):
        name = "point" if mark == "." else "comma"
        result = f", which gives {numeral.value(mark)}" if numeral and mark in numeral.marks else ""
        answers.append(FileAnswer(f"the {name} is the decimal mark{result}", {"decimal": name}))
    return answers


def _is_sure_unit(unit: str) -> bool:
    """The letter in 2A may be a room's, and 3rd is no unit at all."""
    return bool(read_unit(unit)) and (len(unit) > 1 or not unit.isalpha())
