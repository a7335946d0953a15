"""The text of a cell in the tables that twinledger writes."""

import json
import re
from typing import Final

from twinledger.ledger import json_form
from twinledger.ledger.canonical import CanonicalValue

_DOUBLE: Final = re.compile(r"(?ai)[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)")
_BEFORE_FORMULA: Final = re.compile(r";(?= *[=+\-@])")
"""A spreadsheet that splits at semicolons would begin a cell here, whatever the quotes say."""
_WORD: Final = re.compile(r"[A-Za-z][\w -]*\w", re.ASCII)


def cell_text(value: CanonicalValue, among_numbers: bool) -> str:
    """Returns a value in ASCII, as it is read again. The caller adds the quotes of CSV."""
    if type(value) in (int, float):
        return repr(value)
    is_word = isinstance(value, str) and _WORD.fullmatch(value) and not _DOUBLE.fullmatch(value)
    if is_word and not among_numbers and value not in ("true", "false", "null"):
        return str(value)
    # As JSON, another member's text cannot pass for a number or for a spreadsheet's formula.
    return _BEFORE_FORMULA.sub(r"\\u003b", json.dumps(json_form.value_to_json(value)))
