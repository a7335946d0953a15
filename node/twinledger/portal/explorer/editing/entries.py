"""Converts a value to the texts of a form's fields, and edited texts back to a value."""

import json
import math
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import tzinfo
from enum import Enum
from typing import Final, NamedTuple, TypeAlias

from twinledger.core.inputs.fitting import NUMERIC, Target
from twinledger.core.inputs.numerals import ANY_UNIT, numeral_of
from twinledger.core.inputs.times import iso_time
from twinledger.core.inputs.values import ONLY_DOUBLES, json_value, read_number
from twinledger.core.inputs.zones import instants, zone_name
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.explorer.editing.shapes import Shape

TEXT_MAX: Final = 20_000


class Absent(Enum):
    """No value, which differs from null."""

    VALUE = None


ABSENT: Final = Absent.VALUE
Maybe: TypeAlias = "CanonicalValue | Absent"


class Locale(NamedTuple):
    """The viewer's zone, and whether their language writes a decimal point."""

    zone: tzinfo
    has_decimal_point: bool


class Leaf(NamedTuple):
    """One field: its name in the form, its keys within the value, and its text as it was drawn."""

    name: str
    keys: tuple[str, ...]
    shape: Shape
    text: str


class _UnreadableError(Exception):
    """Its text continues a sentence that begins with what was typed."""

    def __init__(self, text: str, code: Code = Code.BAD_VALUE) -> None:
        super().__init__(text)
        self.code = code


@dataclass(frozen=True, slots=True)
class Entry:
    """The fields of one value.

    Attributes:
        name: Begins the name of each field.
        shape: The value's shape.
        locale: How times and numbers are written.
        drawn: The value with which the fields are filled.
    """

    name: str
    shape: Shape
    locale: Locale
    drawn: Maybe = ABSENT

    def leaves(self) -> list[Leaf]:
        """Returns its fields. Raises TOO_LARGE for a value that a form cannot hold."""
        leaves = [
            Leaf(f"{self.name}.{number}", keys, shape, _text(shape, value, self.locale.zone))
            for number, (keys, shape, value) in enumerate(_flat((), self.shape, self.drawn))
        ]
        if sum(len(leaf.text) for leaf in leaves) > TEXT_MAX:
            raise LedgerError(Code.TOO_LARGE, f"{self.shape.label} is too long for a form")
        return leaves

    def read(self, fields: Mapping[str, str], newest: Maybe = ABSENT) -> Maybe:
        """Returns `newest` with the fields that were changed; ABSENT if none was.

        Raises:
            LedgerError: BAD_VALUE, or the code of a misfit. It names the field.
        """
        result, is_touched = newest, False
        for leaf in self.leaves():
            text = _with_plain_newlines(fields.get(leaf.name, leaf.text))
            if text != leaf.text:
                value = self._value(leaf, text, _at(self.drawn, leaf.keys))
                result = _with(result, leaf.keys, value)
                is_touched = True
        return result if is_touched else ABSENT

    def _value(self, leaf: Leaf, text: str, old: Maybe) -> Maybe:
        if leaf.shape.kind == "string" and (text or not leaf.keys):
            return text
        if not text.strip():
            return ABSENT
        try:
            path = "/".join((self.shape.path, *leaf.keys))
            value = _parsed(leaf.shape, path, text.strip(), self.locale)
        except _UnreadableError as error:
            detail = f"{excerpt(text)} in “{leaf.shape.label}” {error}"
            raise LedgerError(error.code, detail) from None
        if isinstance(value, Timestamp) and isinstance(old, str):
            return value.isoformat()  # a model allows both, and programs may expect the one
        return value


def _flat(
    keys: tuple[str, ...], shape: Shape, value: Maybe
) -> Iterator[tuple[tuple[str, ...], Shape, Maybe]]:
    if shape.kind != "object":
        yield keys, shape, value
    for name, inner in shape.fields.items():
        yield from _flat((*keys, name), inner, _at(value, (name,)))


def _at(value: Maybe, keys: tuple[str, ...]) -> Maybe:
    for key in keys:
        value = value.get(key, ABSENT) if isinstance(value, dict) else ABSENT
    return value


def _with(whole: Maybe, keys: tuple[str, ...], part: Maybe) -> Maybe:
    """Returns a copy of a value in which one part is replaced or removed."""
    if not keys:
        return part
    entries = dict(whole) if isinstance(whole, dict) else {}
    inner = _with(entries.pop(keys[0], ABSENT), keys[1:], part)
    return entries if inner is ABSENT else {**entries, keys[0]: inner}


def _with_plain_newlines(text: str) -> str:
    return re.sub(r"\r\n?", "\n", text)


def _text(shape: Shape, value: Maybe, zone: tzinfo) -> str:
    """Returns a text that a browser sends back unchanged; empty if the field cannot show it."""
    if value is ABSENT:
        return ""
    match shape.kind:
        case "json":
            return json.dumps(json_form.value_to_json(value), ensure_ascii=False)
        case "choice":
            typed = [(type(choice), choice) for _, choice in shape.choices]
            return str(typed.index((type(value), value))) if (type(value), value) in typed else ""
        case "dateTime":
            return _clock_text(value, zone)
        case kind if kind in NUMERIC:
            return repr(value).removesuffix(".0") if type(value) in (int, float) else ""
        case kind:
            text = _with_plain_newlines(value) if isinstance(value, str) else ""
            return text if kind != "date" or iso_time(text) else ""


def _clock_text(value: CanonicalValue, zone: tzinfo) -> str:
    try:
        time = value.to_datetime() if isinstance(value, Timestamp) else iso_time(str(value).upper())
        local = time and time.astimezone(zone).replace(tzinfo=None)
    except OverflowError:
        return ""
    return local.isoformat(timespec="seconds" if local.second else "minutes") if local else ""


def _parsed(shape: Shape, path: str, text: str, locale: Locale) -> CanonicalValue:
    match shape.kind:
        case "json":
            try:
                return json_value(text)
            except LedgerError as error:
                code = error.code if error.code is Code.NOT_FINITE else Code.BAD_VALUE
                raise _UnreadableError(
                    f"is no JSON that can be stored: {error.detail}", code
                ) from None
        case "choice":
            options = {str(number): choice for number, (_, choice) in enumerate(shape.choices)}
            if text not in options:
                raise _UnreadableError("is none of its options")
            return options[text]
        case "dateTime":
            return _instant(text, locale.zone)
    value, unit = _measure(text, shape, locale) if shape.kind in NUMERIC else (text, "")
    try:
        return Target.standard(shape.kind, path, shape.unit, shape.misfit).fit(
            value, unit, quotes=True
        )
    except LedgerError as error:
        raise _UnreadableError(f"does not fit: {error.detail}", error.code) from None


def _measure(text: str, shape: Shape, locale: Locale) -> tuple[CanonicalValue, str]:
    """Returns a number as the viewer's language writes it, and the unit that follows it."""
    numeral = numeral_of(text, ANY_UNIT)
    is_whole = shape.kind in ("integer", "long")
    if not math.isfinite(read_number(text, ONLY_DOUBLES) or 0):
        raise _UnreadableError("is too large, or not a number", Code.NOT_FINITE)
    if numeral is None or (numeral.unit and not shape.unit):
        raise _UnreadableError("is not a number like 12.5, without a unit", shape.misfit)
    readings = [numeral.value(mark) for mark in numeral.marks]
    # Nobody writes 1.000 for one, whatever their browser's language.
    is_decimal = locale.has_decimal_point and re.search(r"\.\d\d[1-9]$", numeral.digits)
    if readings[0] != readings[-1] and not is_decimal:
        rest = f"{numeral.exponent} {numeral.unit}".rstrip()
        thousands = re.sub("[.,]", "", numeral.digits) + rest
        decimals = f"{numeral.digits}0{rest}"
        may_be_decimal = numeral.unit or not is_whole
        advice = f"{thousands}, or {decimals} for decimals" if may_be_decimal else thousands
        raise _UnreadableError(f"may have thousands or decimals: write {advice}")
    if not math.isfinite(double := float(str(readings[0]))):
        raise _UnreadableError("is too large", Code.NOT_FINITE)
    number = readings[0] if is_whole else double
    if isinstance(number, int) and not INT_MIN <= number <= INT_MAX:
        raise _UnreadableError("is not a whole number of at most 18 digits")
    return number, numeral.unit


def _instant(text: str, zone: tzinfo) -> Timestamp:
    time = iso_time(text)
    if time is None or time.tzinfo is not None:
        raise _UnreadableError("is not a date and time like 2026-11-22T08:30")
    before_us, after_us = instants(time, zone)
    if before_us != after_us:
        raise _UnreadableError(f"is a time that the clocks of {zone_name(zone)} skip or repeat")
    return Timestamp(before_us)
