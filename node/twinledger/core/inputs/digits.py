"""Finds the untyped texts that may be a number or a text, such as 0071, 1.10 and 12,5.

Only a model, or another spelling, can settle them.
"""

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.values import LOGGER_NUMBERS, ONLY_DOUBLES, read_number
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import shortened


def _codes(*others: str) -> re.Pattern[str]:
    """Matches the numbers that may be meant as codes: 0071, 4E21, and those that `others` match."""
    return lazy_pattern("|".join((r"0\d+|\d+[Ee]\d+", *others)), re.ASCII)


_CODE: Final = _codes(r"\d+(_\d+)+")
SAMPLE_CODE: Final = _codes(r"\d{16,}")
REGISTER_CODE: Final = _codes(r"0\d[\d.]*", r"\d{12,}", r"\+[\d ]+")
VERSION: Final = lazy_pattern(r"\d+\.\d+0", re.ASCII)
"""Such as 1.10. Among measurements, that is only padding."""
PADDED: Final = lazy_pattern(r"0\d\d?|0+")
"""Loggers pad short numbers, such as a direction of 045."""
CELLS_MIN: Final = 4
"""Fewer cells do not show what a column holds."""
_OTHER_VERSION: Final = lazy_pattern(r"0\d+\.\d+|\d+\.(?!00$)\d+0", re.ASCII)
"""As numbers, 1.10 and 01.5 are other versions. 20.00 stays what it is."""
_LONG: Final = lazy_pattern(r"[+-]?(?=\d*[.eE])(?=[\d.]{16})\d*\.?\d*([eE][+-]?\d{1,4})?", re.ASCII)
_NOT_JSON: Final = lazy_pattern(r"[+-]?[\d.,]*,[\d.]+|-?\.\d+|\+\d*\.\d+|\+\d{1,6}", re.ASCII)
"""12,5 and .5 and +5. With more digits, a plus begins a telephone number."""


def is_in_doubt(text: str, value: object, *, is_measured: bool) -> bool:
    """Returns whether a text may mean something else than the value that it was read as.

    A number that `is_measured`, as a sample is, may be padded, or longer than a double.
    """
    if isinstance(value, str):
        return value == text and bool(_NOT_JSON.fullmatch(text) and numeral_of(text))
    if type(value) not in (int, float):
        return False
    if _CODE.fullmatch(text):
        return True
    if is_measured:
        return False
    is_too_long = bool(_LONG.fullmatch(text)) and not fits_double(Decimal(text))
    return is_too_long or bool(_OTHER_VERSION.fullmatch(text))


def may_be_padding(numerals: Sequence[str]) -> bool:
    """Returns whether the leading zeros in a column's `numerals` may be a logger's padding."""
    if any("." in numeral or "," in numeral for numeral in numerals):
        return True
    codes = filter(_CODE.fullmatch, numerals)
    return len(numerals) >= CELLS_MIN and all(map(PADDED.fullmatch, codes))


def number_in(text: str) -> int | float | None:
    """Returns the number in a text that must be one, as in 0071 or 12,5; None for 1,234."""
    numbers = _numbers(text)
    return numbers[0] if len(numbers) == 1 else None


def question(text: str, as_text: str) -> str:
    """Returns the words that refuse a text which `is_in_doubt`. `as_text` says how it stays one."""
    numbers = " or ".join(map(repr, _numbers(text)))
    return f"{shortened(text, 60, '...')}: write {numbers} for a number, or {as_text}"


def _numbers(text: str) -> list[int | float]:
    for syntax in (LOGGER_NUMBERS, ONLY_DOUBLES):
        if (number := read_number(text, syntax)) is not None:
            return [number]
    if (numeral := numeral_of(text)) is None or numeral.unit:
        return []
    return [*dict.fromkeys(map(numeral.value, numeral.marks))]


def fits_double(number: Decimal) -> bool:
    """Returns whether a double, printed shortest or with as many digits, gives a number back."""
    double = float(number)
    digits = len(number.as_tuple().digits)
    return number in (Decimal(repr(double)), Decimal(f"{double:.{digits}g}"))
