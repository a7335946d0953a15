"""Escapes and shortens text that somebody else chose. Pick the function by where the text goes.

    to a terminal                       `printable`; the words of a node: `from_node`
    into the detail of an error         `excerpt`
    into a technical statement          `quoted`, `exact_ascii`
    into a plain sentence of a proof    `legible_quote`, and `legible` for the finished line

`printable` follows the Unicode tables of the running Python, so text that nodes store must be made
ASCII first. What a proof shows is never shortened here.
"""

import json
import re
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Final

from twinledger.core.ledger.catalogue.fields import FIELDS, FIELDS_MAX, VALUE_LENGTH_MAX
from twinledger.core.ledger.catalogue.steps import without_forged_commands

_EXCERPT_LENGTH: Final = 40
_PLAIN: Final = frozenset(range(0x20, 0x7F)) - frozenset(b"'\\")
# Signs of units, then Latin, Greek, Cyrillic, Japanese, Chinese and Korean letters. All are
# visible and run from left to right. A list, because Unicode's categories also admit blank
# letters, letters that look like quotes, and scripts that reorder the words around them.
_LETTERS: Final = (
    r"\u00a3\u00a7\u00b0-\u00b3\u00b5\u20ac\u00c0-\u017f\u0391-\u03a1\u03a3-\u03ce\u0400-\u045f"
    r"\u3041-\u3096\u30a1-\u30fc\u4e00-\u9fff\uac00-\ud7a3"
)
# These two take milliseconds to compile, which `re` does when they are first used.
_ILLEGIBLE: Final = rf"[^ -~{_LETTERS}]"
# Two apostrophes look like a double quote, and a run of spaces can wrap into a line of its own.
_MISLEADING: Final = rf"""[^ -~{_LETTERS}]|["\\`]|(?<=')'|(?<= ) """


def shortened(text: str, length_max: int, ending: str = "...") -> str:
    """Returns a text of at most `length_max` characters; one that was cut has the ending."""
    return text if len(text) <= length_max else text[: length_max - len(ending)] + ending


def first_few(texts: Sequence[str], most: int = 5) -> str:
    """Returns the first `most` of `texts` as `a, b and 7 more`."""
    more = len(texts) - most
    return ", ".join(texts[:most]) + (f" and {more:,} more" if more > 0 else "")


def shortened_to_bytes(text: str, bytes_max: int) -> str:
    """Returns at most `bytes_max` bytes of a text in UTF-8, followed by a mark if it was cut."""
    raw = text.encode()
    return text if len(raw) <= bytes_max else raw[:bytes_max].decode(errors="ignore") + " [...]"


def printable(text: str, length_max: int | None = None) -> str:
    """Returns a text on one line that cannot control a terminal, escaped as in JSON."""
    if length_max is not None:
        return shortened(printable(text[: length_max + 1]), length_max)
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else json.dumps(character)[1:-1] for character in text
    )


def from_node(text: str, length_max: int) -> str:
    """Returns a node's words so that they cannot pass for a line or a command of this program."""
    # A run of spaces could wrap what follows onto a line of its own.
    return without_forged_commands(re.sub(" +", " ", printable(text, length_max)))


def received_fields(fields: Mapping[str, str]) -> dict[str, str]:
    """Returns those of a node's fields that have their form. A newer node may know more names."""
    return {
        name: from_node(value, VALUE_LENGTH_MAX)
        for name, value in sorted(islice(fields.items(), FIELDS_MAX))
        if len(value) <= VALUE_LENGTH_MAX
        and re.fullmatch(r"[a-z][a-z0-9_]{0,31}", name)
        and (name not in FIELDS or re.fullmatch(FIELDS[name][0], value, re.ASCII))
    }


def excerpt(text: str) -> str:
    """Returns the beginning of a text in ASCII and in quotes. Not for proven content."""
    return ascii(text if len(text) <= _EXCERPT_LENGTH else text[:_EXCERPT_LENGTH] + "...")


def exact_ascii(text: str | bytes) -> str:
    """Returns a whole text or key in printable ASCII. Different ones never look alike."""
    raw = text.encode("utf-8", "surrogatepass") if isinstance(text, str) else text
    return "".join([chr(byte) if byte in _PLAIN else f"\\x{byte:02x}" for byte in raw])


def quoted(text: str | bytes) -> str:
    """Returns `exact_ascii` between single quotes."""
    return f"'{exact_ascii(text)}'"


def legible(line: str) -> str:
    """Returns a line in which no character can control a terminal, hide, or reorder others."""
    return re.sub(_ILLEGIBLE, _escape, line)


def legible_quote(text: str) -> str:
    """Returns a whole text between double quotes. Different ones stay different."""
    return f'"{re.sub(_MISLEADING, _escape, text)}"'


def _escape(match: re.Match[str]) -> str:
    code = ord(match[0])
    return f"\\u{code:04x}" if code < 1 << 16 else f"\\U{code:08x}"
