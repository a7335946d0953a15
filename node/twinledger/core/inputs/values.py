"""Reads a value from a text that states no type: a number, a boolean, JSON or the text itself."""

import json
from typing import Final

from twinledger.core.inputs.numbers import JSON, LOGGER, Dialect, read_number
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError

BOOLEANS: Final = {
    **dict.fromkeys(("true", "wahr", "vrai", "verdadero"), True),
    **dict.fromkeys(("false", "falsch", "faux", "falso"), False),
}
"""As programs and spreadsheets write them. Words such as on and yes stay texts."""


def read_value(text: str, numbers: Dialect = JSON) -> CanonicalValue:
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
    return text if as_text else read_value(text, LOGGER)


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
