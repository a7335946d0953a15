"""Problems in a rule's text, each with its line, its column and a caret under it."""

import textwrap
from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from heapq import nsmallest
from itertools import pairwise
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import legible, legible_quote, shortened

_CONTEXT_LENGTH: Final = 48
"""The characters of a line that an excerpt has on each side of the caret."""
_CITED_LENGTH_MAX: Final = 64
_COMPARED_MAX: Final = 8


@frozen
class Problem:
    """An error or a warning about a rule's text. Its texts are safe for a terminal.

    Attributes:
        line: Its line, from 1.
        column: Its column in characters, from 1.
        message: Says what is wrong and what to write instead.
        excerpt: Two lines: that part of the text, and a caret under the column.
        feature: The name of the feature of CEL that rules leave out, if that is the problem.
    """

    line: int
    column: int
    message: str
    excerpt: str
    feature: str = ""

    def __str__(self) -> str:
        return f"{self.line}:{self.column}: {self.message}"

    def in_file(self, file_name: str) -> str:
        """Returns it as a compiler would print it, with the excerpt below."""
        return f"{file_name}:{self}\n{textwrap.indent(self.excerpt, '    ')}"


class InvalidRule(LedgerError):  # noqa: N818 - it is a finding about the text
    """A rule's text has errors, and nothing was sent.

    Attributes:
        problems: Each with its line and column, as `rule check` prints them.
    """

    def __init__(self, problems: Sequence[Problem]) -> None:
        first = problems[0]
        more = len(problems) - 1
        detail = f"line {first.line}, column {first.column}: {first.message}"
        super().__init__(Code.INVALID_RULE, f"{detail} (and {more} more)" if more else detail)
        self.problems: tuple[Problem, ...] = tuple(problems)


class TextError(Exception):
    """An error at an offset of the text, raised by code that does not have the whole text."""

    def __init__(self, offset: int, message: str, feature: str = "") -> None:
        super().__init__(offset, message, feature)
        self.offset = offset
        self.message = message
        self.feature = feature


def left_out(offset: int, feature: str, advice: str) -> TextError:
    """Returns the error for a feature of CEL that rules do not have."""
    return TextError(offset, f"rules leave out CEL's {feature}; {advice}", feature)


def problem_at(text: str, offset: int, message: str, feature: str = "") -> Problem:
    """Returns a problem at an offset of a text."""
    start = text.rfind("\n", 0, offset) + 1
    before = text[start:offset]
    after = text[offset : offset + _CONTEXT_LENGTH + 1].partition("\n")[0].rstrip("\r")
    left = _escape_untrusted(shortened(before[::-1], _CONTEXT_LENGTH)[::-1])
    excerpt = f"{left}{_escape_untrusted(shortened(after, _CONTEXT_LENGTH))}\n{' ' * len(left)}^"
    line = text.count("\n", 0, offset) + 1
    return Problem(line, len(before) + 1, legible(message), excerpt, feature)


def _escape_untrusted(text: str) -> str:
    """Replaces backticks too, because our own output puts commands to run between them."""
    return legible(text.replace("\t", " ").replace("`", "'"))


def cite(text: str) -> str:
    """Returns a part of a rule's text in quotes, short and harmless."""
    return legible_quote(shortened(text, _CITED_LENGTH_MAX))


def suggestion(name: str, known: Iterable[str]) -> str:
    """Returns the words that propose the nearest known name, or nothing if none is near."""
    by_lower_case = {name.lower(): name for name in known}
    wanted = name[:_CITED_LENGTH_MAX].lower()
    pairs = set(pairwise(wanted))
    # A close comparison can take milliseconds, and a model can have thousands of names.
    alike = nsmallest(_COMPARED_MAX, by_lower_case, lambda name: len(pairs ^ set(pairwise(name))))
    near = get_close_matches(wanted, alike, n=1, cutoff=0.7)
    return f" (did you mean {by_lower_case[near[0]]}?)" if near else ""
