"""Converts numbers between units. A stated unit is converted to its model's, or refused."""

import math
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from typing import Final, NamedTuple

from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.inputs.headers import (
    OR,
    is_mere_word,
    is_of_title,
    may_be_label,
    unit_like,
    unit_under,
)
from twinledger.core.inputs.temperatures import KELVIN_MIN, Mark, split_mark
from twinledger.core.inputs.unit_names import SIZES, ZEROS, bare_symbol, read_unit
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import printable

_HOMONYMS: Final = {"F": "farad", "C": "coulomb", "g": "gForce", "G": "gForce", "B": "bel"}
"""The units that these symbols mean if the usual one is not of the model's quantity."""
_LOOSE: Final = {
    **dict.fromkeys(
        ("degreeCelsius", "degreeFahrenheit"), ("°", "deg", "Deg", "degrees", "Degrees", "Grad")
    ),
    "pound": ("lb", "lbs"),
    "ton": ("t",),
    "minute": ("m",),
    "nauticalMile": ("nm",),
}
"""Symbols of other units that people also write for a model's own."""
_LABEL_OR_UNIT: Final = "{0} in its heading may be a label or a unit; state the unit with --unit"
_IN_TITLE: Final = "the file names {0}, but does not say for which columns"
_WHICH_TEMPERATURE: Final = (
    "it may be a temperature or a difference of two; give its unit as 'abs {0}' or 'delta {0}'"
)
_GAUGE: Final = lazy_pattern(r"(?i)(?:(?<=psi|bar)|(?<=pa))[(-]?[gadü]$")
_UNMARKED: Final = str.maketrans("", "", Mark.DOUBTFUL + Mark.LABEL + "{}")
_MAGNITUDE_MAX: Final = 2**63


class Conversion(NamedTuple):
    """Turns x into ``x * factor + offset``. The factor is positive, so the order is kept.

    It computes in decimal fractions, so that 68.9 °F is 20.5 °C and not 20.500000000000004.
    A result beyond the doubles raises UNIT_MISMATCH.
    """

    factor: Fraction = Fraction(1)
    offset: Fraction = Fraction(0)

    def exact(self, number: float) -> Fraction:
        """Returns a converted value without rounding."""
        return Fraction(*self.ratio(number))

    def ratio(self, number: float) -> tuple[int, int]:
        """Returns the same as a numerator and a denominator, which is several times faster."""
        top, bottom = Decimal(repr(number)).as_integer_ratio()
        top = top * self.factor.numerator
        bottom = bottom * self.factor.denominator
        offset_top, offset_bottom = self.offset.as_integer_ratio()
        return top * offset_bottom + offset_top * bottom, bottom * offset_bottom

    def value(self, number: float) -> float:
        """Returns a converted value, minimum, maximum or mean."""
        return self.sum(number, 1)

    def difference(self, number: float) -> float:
        """Returns the converted difference of two values, in which the offset cancels out."""
        return self.sum(number, 0)

    def sum(self, total: float, count: int) -> float:
        """Returns the sum of `count` converted values, each of which has the offset."""
        if self == SAME:
            return total
        try:
            return float(Fraction(repr(total)) * self.factor + count * self.offset)
        except OverflowError:
            raise LedgerError(Code.UNIT_MISMATCH, f"{total} is too large to convert") from None


SAME: Final = Conversion()


def conversion(unit: str, wanted: str) -> Conversion | None:
    """Returns the conversion from a unit, or its symbol, to another; None if there is none.

    If either is empty, numbers stay as they are.
    """
    is_difference = Mark.DIFFERENCE in (split_mark(unit)[0], split_mark(wanted)[0])
    unit = read_unit(unit) or unit
    wanted = read_unit(wanted) or wanted
    if not unit or not wanted or unit == wanted:
        return SAME
    source = SIZES.get(unit)
    target = SIZES.get(wanted)
    if not source or not target:
        return None
    source_kind, source_size = source
    target_kind, target_size = target
    if source_kind != target_kind:
        return None
    factor = source_size / target_size
    if is_difference:
        return Conversion(factor)
    return Conversion(factor, ZEROS.get(unit, 0) * factor - ZEROS.get(wanted, 0))


def _stated_conversion(unit: str, model_unit: str) -> Conversion | None:
    if bare_symbol(unit) in _LOOSE.get(model_unit, ()):
        return SAME
    return conversion(unit, model_unit) or conversion(_other_reading(unit, model_unit), model_unit)


def _other_reading(unit: str, model_unit: str) -> str:
    """A model does not say whether a pressure is gauge, so barg is taken only for its own bar."""
    if read_unit(_GAUGE.sub("", bare_symbol(unit))) == model_unit:
        return model_unit
    return unit if unit in ("C", "F") else _HOMONYMS.get(bare_symbol(unit), unit)


def _is_label(unit: str, model_unit: str) -> bool:
    if not may_be_label(unit) or _stated_conversion(unit, model_unit):
        return False
    return not is_same_quantity(unit, model_unit)


@lru_cache(maxsize=1024)
def is_same_quantity(unit: str, other: str) -> bool:
    """Returns whether two units measure the same, even if neither converts to the other."""
    names = unit_like(unit), unit_like(other)
    quantities = units_by_type(extended=True).values()
    return all(names) and bool(conversion(*names) or any(map({*names}.issubset, quantities)))


def _candidates(unit: str, model_unit: str) -> list[str]:
    return [candidate for candidate in unit.split(OR) if not _is_label(candidate, model_unit)]


def _title_reason(unit: str, model_unit: str) -> str:
    return _IN_TITLE.format(" and ".join(map(bare_symbol, _candidates(unit, model_unit))))


def _without_labels(unit: str, model_unit: str) -> str:
    """Of several mere words, the model's own unit wins, but not among those of titles."""
    units = _candidates(unit, model_unit)
    if units and all(map(is_of_title, units)):
        return min(units, key=lambda candidate: _stated_conversion(candidate, model_unit) is SAME)
    own = (
        candidate
        for candidate in units
        if is_mere_word(candidate) and read_unit(candidate) == model_unit
    )
    return next(own, OR.join(units))


@lru_cache(maxsize=1024)
def is_unstated(unit: str, model_unit: str) -> bool:
    """Returns whether a file has at most mere words for a unit, none of the model's quantity."""
    return not unit or (is_mere_word(unit) and not _without_labels(unit, model_unit))


@lru_cache(maxsize=1024)
def uncertain_unit(unit: str, model_unit: str) -> str:
    """Returns the symbol that would be converted if it were surely meant; none if two may be."""
    mark, bare = split_mark(_without_labels(unit, model_unit))
    is_open = mark is Mark.LABEL and conversion(bare, model_unit) not in (None, SAME)
    return bare_symbol(bare) if is_open and not _candidates(unit, model_unit)[1:] else ""


@lru_cache(maxsize=1024)
def to_model(unit: str, model_unit: str) -> Conversion:
    """Returns the conversion of a stated unit to a model's, or raises UNIT_MISMATCH."""
    if change := _stated_conversion(_without_labels(unit, model_unit), model_unit):
        return change
    detail = f"it is in {quoted_unit(unit)}, and the model has {model_unit}"
    if is_of_title(_without_labels(unit, model_unit)):
        detail = f"{_title_reason(unit, model_unit)}, and the model has {model_unit}"
    raise LedgerError(Code.UNIT_MISMATCH, detail)


@lru_cache(maxsize=1024)
def _doubted_below(unit: str, model_unit: str) -> float:
    """Returns the number below which a conversion would be a guess."""
    mark, bare = split_mark(_without_labels(unit, model_unit))
    if mark is Mark.LABEL:
        return math.inf
    if mark is Mark.ABSOLUTE or not to_model(unit, model_unit).offset:
        return -math.inf
    if mark is Mark.DOUBTFUL:
        return math.inf
    return KELVIN_MIN if read_unit(bare) == "kelvin" else -math.inf


def converted(value: CanonicalValue, unit: str, model_unit: str) -> CanonicalValue:
    """Returns a value in the model's unit; unchanged if the source or the model names none.

    A temperature that may be a difference is refused.

    Raises:
        LedgerError: UNIT_MISMATCH.
    """
    if (change := to_model(unit, model_unit)) is SAME:
        return value
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise LedgerError(Code.UNIT_MISMATCH, f"only a number can be converted to {model_unit}")
    if value < _doubted_below(unit, model_unit):
        stated = _without_labels(unit, model_unit)
        question = _LABEL_OR_UNIT if Mark.LABEL in stated else _WHICH_TEMPERATURE
        reason = question.format(bare_symbol(stated))
        reason = _title_reason(unit, model_unit) if is_of_title(stated) else reason
        raise LedgerError(Code.UNIT_MISMATCH, reason)
    top, bottom = change.ratio(value)
    if abs(top) >= _MAGNITUDE_MAX * bottom:
        raise LedgerError(Code.UNIT_MISMATCH, f"it is too large in {model_unit}")
    return top // bottom if isinstance(value, int) and not top % bottom else top / bottom


def converted_at(path: str, value: CanonicalValue, unit: str, model_unit: str) -> CanonicalValue:
    """Does as `converted` for a path, which may mark a difference, and is named in an error."""
    try:
        return converted(value, unit_under(path, unit), model_unit)
    except LedgerError as error:
        raise LedgerError(
            error.code, f"{printable(path_name(path), 100)}: {error.detail}"
        ) from None


def check_unit(path: str, unit: str, model_unit: str) -> None:
    """Raises UNIT_MISMATCH if `converted_at` would refuse a unit, whatever its number is."""
    converted_at(path, KELVIN_MIN, unit, model_unit)


def unit_note(unit: str, model_unit: str) -> str:
    """Returns what becomes of a stated unit, as the end of a sentence; empty if it is the same."""
    if is_mere_word(unit) and not (model_unit and _without_labels(unit, model_unit)):
        return ""
    if unit and not model_unit:
        return (
            f"is stored as written, without its unit {quoted_unit(unit)}: no model gives it a unit"
        )
    stated = _without_labels(unit, model_unit)
    if unit and not stated:
        return f"is stored as written, in {model_unit}: {quoted_unit(unit)} is taken for a label"
    change = _stated_conversion(stated, model_unit)
    mark, bare = split_mark(stated)
    if change is None or change is SAME or _doubted_below(unit, model_unit) == math.inf:
        return ""  # a refusal speaks for itself
    name = read_unit(stated) if conversion(stated, model_unit) else _other_reading(bare, model_unit)
    how = (
        ", as a difference"
        if mark is Mark.DIFFERENCE
        else ", as a temperature"
        if change.offset
        else ""
    )
    return f"is converted from {name} to {model_unit}{how}"


def quoted_unit(unit: str) -> str:
    """Returns a stated unit for a message."""
    return f"'{printable(unit.translate(_UNMARKED), 40)}'"
