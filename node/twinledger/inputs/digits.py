"""Finds typed values that lose digits when they are read as numbers, such as 1.10 and 0071."""

import json
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Final

from twinledger.inputs.findings import Finding
from twinledger.inputs.numbers import LOGGER, read_number
from twinledger.ledger.patterns import lazy_pattern
from twinledger.ledger.untrusted import shortened


def _codes(*others: str) -> re.Pattern[str]:
    """Matches the numbers that may be meant as codes: 0071, 4E21, and those of one dialect."""
    return lazy_pattern("|".join((r"0\d+|\d+[Ee]\d+", *others)), re.ASCII)


ARGUMENT_CODE: Final = _codes(r"0\d+\.\d+")
PAYLOAD_CODE: Final = _codes(r"\d+(_\d+)+")
SAMPLE_CODE: Final = _codes(r"\d{16,}")
REGISTER_CODE: Final = _codes(r"0\d[\d.]*", r"\d{12,}", r"\+[\d ]+")
VERSION: Final = lazy_pattern(r"\d+\.\d+0", re.ASCII)
"""Such as 1.10. Among measurements, that is only padding."""
_LONG: Final = lazy_pattern(r"[+-]?(?=\d*[.eE])(?=[\d.]{16})\d*\.?\d*([eE][+-]?\d{1,4})?", re.ASCII)
_ANY_OF_THESE: Final = lazy_pattern(r"\.\d+0\b|\d[Ee]\d|\.\d{8}|\d{8}\.", re.ASCII)


def doubtful_numerals(text: str) -> list[str]:
    """Returns the numbers in JSON that lose digits, as they are written; none if it is no JSON."""
    numerals: list[str] = []
    if _ANY_OF_THESE.search(text):  # most texts need no second parsing
        try:
            json.loads(text, parse_int=str, parse_float=numerals.append)
        except ValueError, RecursionError:
            return []
    return [each for each in numerals if loses_digits(each)]


def numerals_in(text: str, value: object) -> list[str]:
    """Returns a text that was read as a number, or the doubtful numbers in its list or map."""
    if isinstance(value, list | dict):
        return doubtful_numerals(text)
    return [text] if type(value) in (int, float) else []


def loses_digits(numeral: str, *, is_quantity: bool = False) -> bool:
    """Returns whether a number differs from what was written. Zeros that pad a quantity do not."""
    if ARGUMENT_CODE.fullmatch(numeral) or (not is_quantity and VERSION.fullmatch(numeral)):
        return True
    return bool(_LONG.fullmatch(numeral)) and not fits_double(Decimal(numeral))


def digit_warnings(
    numerals: Iterable[str], advice: str, *, is_quantity: bool = False
) -> list[Finding]:
    """Returns a warning for the first numeral that loses digits, if there is one."""
    for each in numerals:
        if loses_digits(each, is_quantity=is_quantity):
            number = read_number(each, LOGGER)
            text = f"{shortened(each, 60, '...')!r} was read as the number {number!r}. {advice}"
            return [Finding("DIGITS_LOST", text)]
    return []


def fits_double(number: Decimal) -> bool:
    """Returns whether a double, printed shortest or with as many digits, gives a number back."""
    double, digits = float(number), len(number.as_tuple().digits)
    return number in (Decimal(repr(double)), Decimal(f"{double:.{digits}g}"))
