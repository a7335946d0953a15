"""Reads numbers as programs print them. ``numerals`` has the spellings of people."""

import re
from typing import Final, NamedTuple

from twinledger.core.ledger.patterns import lazy_pattern


class Dialect(NamedTuple):
    """The texts that a source means as an int, and those that it means as a double."""

    whole: re.Pattern[str]
    real: re.Pattern[str]


_JSON_INT: Final = lazy_pattern(r"-?(0|[1-9][0-9]{0,639})")
JSON: Final = Dialect(
    _JSON_INT, lazy_pattern(r"(?a)-?(0|[1-9]\d*)(?=[.eE])(\.\d+)?([eE][+-]?\d+)?")
)
"""A property on the command line, where +49 and 0071 are texts."""
LOGGER: Final = Dialect(
    lazy_pattern(r"[+-]?[0-9]{1,19}"),
    lazy_pattern(r"(?ai)[+-]?(?!\d+\Z)((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)"),
)
"""A sample on the command line or in a plain file: also +5, 007, .5 and nan."""
DEVICE: Final = Dialect(_JSON_INT, lazy_pattern(r"(?s)(?!-?[1-9][0-9]*\Z).+"))
"""A bare MQTT payload, where any number beyond JSON's is a double."""
DOUBLES: Final = Dialect(lazy_pattern(r"(?!)"), lazy_pattern(r"(?s).+"))
"""A text that is declared to hold a measurement."""


def read_number(text: str, dialect: Dialect) -> int | float | None:
    """Returns the number that a text is, or None. It may be too long to store, or not finite."""
    if dialect.whole.fullmatch(text):
        return int(text)
    try:
        return float(text) if dialect.real.fullmatch(text) else None
    except ValueError:
        return None
