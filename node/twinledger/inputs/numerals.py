"""Finds the marks and the unit in a number that a person wrote, such as 1.234,5 kW."""

import re
from typing import Final, NamedTuple

from twinledger.inputs.numbers import DOUBLES, LOGGER, read_number

_NUMBER: Final = re.compile(
    r"(?P<digits>[+-]?(?:\d+(?:[.,' ]\d+)*[.,]?|[.,]\d+))(?P<exponent>[eE][+-]?\d{1,4})?"
    r"(?!T\d{4})"  # 20260301T0700Z is a time
    r" ?(?P<unit>(?:[^\W\d_]|[%°‰€$£℃])[^\s]{0,11}(?: [A-Z])?)?",
)
_MEASURE: Final = re.compile(
    r"([+-]?+[0-9.]{1,61}+(?:[eE][+-]?[0-9]{1,2})?+) ?((?:[^\W\d_]|[%°℃℉])\S*)?"
)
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


class Numeral(NamedTuple):
    """A number as people write it. A table's other cells, or a viewer's language, tell its mark.

    Attributes:
        digits: Its sign, digits and marks.
        exponent: Such as "e-5", or empty.
        unit: What follows it, such as "bar", or empty.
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


def numeral_of(text: str) -> Numeral | None:
    """Returns the number in a text without outer spaces, if it is one."""
    if len(text) > _NUMERAL_CHARACTERS_MAX:
        return None
    if not (match := _NUMBER.fullmatch(text if text.isascii() else text.translate(_PLAIN))):
        return None
    digits, exponent, unit = match.groups("")
    marks = "".join(mark for mark, form in _WITH_MARK.items() if form.fullmatch(digits))
    return Numeral(digits, exponent, unit, marks) if marks else None


def read_measure(text: str) -> tuple[float, str] | None:
    """Returns a number that has no mark but a decimal point, and what follows it as its unit."""
    if match := _MEASURE.fullmatch(text):
        for dialect in (LOGGER, DOUBLES):
            if (number := read_number(match[1], dialect)) is not None:
                return number, match[2] or ""
    return None
