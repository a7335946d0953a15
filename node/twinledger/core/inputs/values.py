"""Reads a value from a text that states no type: a number, a boolean, JSON or the text itself.

Its numbers are those that programs print. ``numerals`` has the spellings of people.
"""

import json
import re
from typing import Final, NamedTuple

from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

BOOLEANS: Final = {
    **dict.fromkeys(("true", "wahr", "vrai", "verdadero"), True),
    **dict.fromkeys(("false", "falsch", "faux", "falso"), False),
}
"""As programs and spreadsheets write them. Words such as on and yes stay texts."""


class NumberSyntax(NamedTuple):
    """The texts that a source means as an int, and those that it means as a double."""

    whole: re.Pattern[str]
    real: re.Pattern[str]


JSON_NUMBERS: Final = NumberSyntax(
    lazy_pattern(r"-?(0|[1-9][0-9]{0,639})"),
    lazy_pattern(r"(?a)-?(0|[1-9]\d*)(?=[.eE])(\.\d+)?([eE][+-]?\d+)?"),
)
"""For a property on the command line, where +49 and 0071 are texts."""
LOGGER_NUMBERS: Final = NumberSyntax(
    lazy_pattern(r"[+-]?[0-9]{1,19}"),
    lazy_pattern(r"(?ai)[+-]?(?!\d+\Z)((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)"),
)
"""For a sample on the command line or in a plain file: also +5, 007, .5 and nan."""
PAYLOAD_NUMBERS: Final = NumberSyntax(
    lazy_pattern(r"[+-]?(0|[1-9][0-9]{0,639})"), lazy_pattern(r"(?s)(?![+-]?[1-9][0-9]*\Z).+")
)
"""For a device's bare payload. Nobody watches it, so even 1_000 is a number, and then in doubt."""
ONLY_DOUBLES: Final = NumberSyntax(lazy_pattern(r"(?!)"), lazy_pattern(r"(?s).+"))
"""For a text that is declared to hold a measurement."""


def read_number(text: str, syntax: NumberSyntax) -> int | float | None:
    """Returns the number that a text is, or None. It may be too long to store, or not finite."""
    if syntax.whole.fullmatch(text):
        return int(text)
    try:
        return float(text) if syntax.real.fullmatch(text) else None
    except ValueError:
        return None


def read_value(text: str, numbers: NumberSyntax = JSON_NUMBERS) -> CanonicalValue:
    """Returns the number or the JSON that a text is, and otherwise the text itself.

    Raises:
        LedgerError: NOT_FINITE for NaN and Infinity, BAD_VALUE for an int beyond 64 bits or a $
            form that is not ours.
    """
    if (number := read_number(text, numbers)) is not None:
        return json_form.value_from_json(number)
    return json_value(text) if is_json(text) else text


def read_sample(text: str, *, as_text: bool = False) -> CanonicalValue:
    """Parses a sample's value as loggers write it, or takes it `as_text`.

    Raises:
        LedgerError: NOT_FINITE, or BAD_VALUE for an empty text or an int beyond 64 bits.
    """
    if not text:
        raise LedgerError(Code.BAD_VALUE, "the value is missing")
    return text if as_text else read_value(text, LOGGER_NUMBERS)


def is_json(text: str) -> bool:
    """Returns whether a text has the syntax of JSON, whether or not it can be stored."""
    try:
        json.loads(text, parse_int=str)
    except ValueError, RecursionError:
        return False
    return True


def json_value(text: str) -> CanonicalValue:
    """Returns the value of a text of JSON, or raises as ``json_form`` does."""
    return json_form.value_from_json(json_form.parse(text))
