"""Finds the marks and the unit in a number that a person wrote, such as 1.234,5 kW."""

import math
import re
from typing import Final, NamedTuple

from twinledger.core.ledger.patterns import lazy_pattern

_NUMBER: Final = (
    r"([+-]?(?:\d+(?:[.,' ]\d+)*[.,]?|[.,]\d+))([eE][+-]?\d{1,4})?"
    r"(?!T\d{4}) ?"  # 20260301T0700Z is a time
)
SHORT_UNIT: Final = lazy_pattern(
    _NUMBER + r" {0,2}((?:abs °|delta °|[^\W\d_]|[%°‰€$£℃])\S{0,11}(?: [A-Z])?)?"
)
"""For a cell, which may as well be a text that begins with a digit."""
ANY_UNIT: Final = lazy_pattern(
    _NUMBER + r"((?:abs |delta )?(?:[^\W\d_]|[%°‰€$£℃℉∆])\S*(?: [A-Z])?)?"
)
"""For a text that must be a number, such as 212 degreeFahrenheit."""
CURRENCIES: Final = ("$", "€", "£")
PREFIXED: Final = lazy_pattern(r"([+-]?)(?:([%$€£]) ?(?!0\d)|(?<=[+-]) +)([+-]?[\d.,]+)")
"""A cell such as + 20.5, %55 or -$0.09. $0040 is hexadecimal, and + 49 301 a telephone number."""
_WITH_MARK: Final = {
    ".": re.compile(r"[+-]?(\d*|[1-9]\d{0,2}([,' ])\d{3}(\2\d{3})*)(\.\d*)?", re.ASCII),
    ",": re.compile(r"[+-]?(\d*|[1-9]\d{0,2}([.' ])\d{3}(\2\d{3})*)(,\d*)?", re.ASCII),
}
_PLAIN: Final = str.maketrans(
    "\u2212\u2019\u00a0\u202f\u2009" + "".join(map(chr, range(0xFF0D, 0xFF1A))),
    "-'   -./0123456789",
)
_WITH_POINT: Final = {".": str.maketrans("", "", ",' "), ",": str.maketrans(",", ".", ".' ")}
_NUMERAL_CHARACTERS_MAX: Final = 400
_WHOLE_MAX: Final = 2**63


class Numeral(NamedTuple):
    """A number as people write it. A table's other cells, or a viewer's language, tell its mark.

    Attributes:
        digits: Its sign, digits and marks.
        exponent: Such as "e-5", or empty.
        unit: What stands beside it, such as "bar", or empty.
        marks: The decimal marks with which it is a number: ".", "," or both.
    """

    digits: str
    exponent: str
    unit: str
    marks: str

    def value(self, mark: str) -> int | float:
        """Returns the number, given one of its `marks`."""
        text = self.digits.translate(_WITH_POINT[mark]) + self.exponent
        return float(text) if self.exponent or "." in text else int(text)


def numeral_of(text: str, form: re.Pattern[str] = SHORT_UNIT) -> Numeral | None:
    """Returns the number in a text without outer spaces, if it is one."""
    if len(text) > _NUMERAL_CHARACTERS_MAX:
        return None
    text = text if text.isascii() else text.translate(_PLAIN)
    match = form.fullmatch(text)
    if not match and form is SHORT_UNIT and (prefixed := PREFIXED.fullmatch(text)):
        sign, unit, digits = prefixed.groups("")
        match = form.fullmatch(sign + digits + unit)
    if not match:
        return None
    digits, exponent, unit = match.groups("")
    marks = "".join(mark for mark, pattern in _WITH_MARK.items() if pattern.fullmatch(digits))
    return Numeral(digits, exponent, unit, marks) if marks else None


def read_measure(text: str, *, takes_comma: bool = False) -> tuple[float, str] | None:
    """Returns a number whose decimal mark is not in doubt, and what follows it as its unit."""
    numeral = numeral_of(text, ANY_UNIT)
    if numeral is None:
        return None
    if "." in numeral.marks and not numeral.digits.strip("+-.0123456789"):
        mark = "."
    elif takes_comma and numeral.marks == "," and "," in numeral.digits:
        mark = ","
    else:
        return None
    plain = numeral.digits.translate(_WITH_POINT[mark])
    if not math.isfinite(double := float(plain + numeral.exponent)):
        return None
    return numeral.value(mark) if abs(double) <= _WHOLE_MAX else double, numeral.unit
