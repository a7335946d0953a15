"""Reads numbers as programs print them, and as people write them, with marks and units."""

import re
from typing import Final, NamedTuple

_NUMBER: Final = re.compile(
    r"(?P<digits>[+-]?(?:\d+(?:[.,' ]\d+)*[.,]?|[.,]\d+))(?P<exponent>[eE][+-]?\d{1,4})?"
    r" ?(?P<unit>(?:[^\W\d_]|[%°‰€$£℃])[^\s]{0,11}(?: [A-Z])?)?",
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


class Dialect(NamedTuple):
    """The texts that a source means as an int, and those that it means as a double."""

    whole: re.Pattern[str]
    real: re.Pattern[str]


_JSON_INT: Final = re.compile(r"-?(0|[1-9][0-9]{0,639})")
JSON: Final = Dialect(_JSON_INT, re.compile(r"(?a)-?(0|[1-9]\d*)(?=[.eE])(\.\d+)?([eE][+-]?\d+)?"))
"""A property on the command line, where +49 and 0071 are texts."""
LOGGER: Final = Dialect(
    re.compile(r"[+-]?[0-9]{1,19}"),
    re.compile(r"(?ai)[+-]?(?!\d+\Z)((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)"),
)
"""A sample on the command line or in a plain file: also +5, 007, .5 and nan."""
DEVICE: Final = Dialect(_JSON_INT, re.compile(r"(?s)(?!-?[1-9][0-9]*\Z).+"))
"""A bare MQTT payload, where any number beyond JSON's is a double."""
DOUBLES: Final = Dialect(re.compile(r"(?!)"), re.compile(r"(?s).+"))
"""A text that is declared to hold a measurement."""


def read_number(text: str, dialect: Dialect) -> int | float | None:
    """Returns the number that a text is, or None. It may be too long to store, or not finite."""
    if dialect.whole.fullmatch(text):
        return int(text)
    try:
        return float(text) if dialect.real.fullmatch(text) else None
    except ValueError:
        return None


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
