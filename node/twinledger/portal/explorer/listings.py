"""Highlights the keywords and constants in a rule's text."""

import re
from typing import Final

from twinledger.portal.explorer import elements
from twinledger.portal.explorer.elements import Tag

_MARKED_MAX: Final = 400
"""Each mark is an element, so the rest of a longer text stays plain."""
_TOKENS: Final = re.compile(
    r"""(?P<constant>b?"(?:[^"\\]|\\.)*"?|(?<![\w.-])(?:-?\d[\w.]*|true\b|false\b|null\b))
    |`[^`]*`?
    |(?P<keyword>^\ *(?:rule|for\ (?:model|twin)|require|derive|when|at\ most\ once\ in|then
        |set|send|create|raise|edition|follows\ the\ twin|ends\ only\ with
        |protects|writes\ without\ a\ grant)\b
        |(?<=\ )(?:and\ subtypes$|(?:on\ each|on|within|related\ by|with|for)(?=\ )))""",
    re.VERBOSE,
)


def pieces(line: str) -> list[tuple[str, str]]:
    """Returns the parts of a printed line, each with `keyword`, `constant` or an empty text."""
    parts = []
    end = 0
    for token in _TOKENS.finditer(line):
        if token.lastgroup:
            parts += [(line[end : token.start()], ""), (token[0], token.lastgroup)]
            end = token.end()
    return [piece for piece in (*parts, (line[end:], "")) if piece[0]]


def block(text: str) -> None:
    """Adds a whole rule."""
    room = _MARKED_MAX
    with Tag("pre", "listing"):
        for line in text.splitlines():
            with elements.line():
                room -= _add(line, room)


def inline(expression: str) -> None:
    """Adds an expression within a line."""
    with Tag("code", "listing"):
        _add(expression, _MARKED_MAX)


def _add(line: str, room: int) -> int:
    """Adds a line in at most `room` parts and one for the rest; returns their number."""
    parts = pieces(line)
    for words, kind in parts[:room]:
        elements.text(words, kind)
    if rest := parts[room:]:
        elements.text("".join(words for words, _ in rest))
    return min(room, len(parts))
