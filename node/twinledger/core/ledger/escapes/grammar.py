"""Escapes a name so that it fits one grammar of names, and restores the original.

Unicode's tables decide only what is refused. Composition (NFC) never changes for an assigned
character, and unassigned ones are refused, so every version gives the same result or none.
"""

import hashlib
import re
import unicodedata
from bisect import bisect
from collections.abc import Callable
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import excerpt

_LEAD: Final = "x"
"""Stands before an escape at the beginning, where a grammar wants a letter."""
_SHORT: Final = str.maketrans("0123456789ABCDEF", "ghijklmnopqrstuv")
_LONG: Final = {letter: digit for digit, letter in _SHORT.items()}
_JOINERS: Final = "\u200c\u200d"
"""Invisible, but part of the spelling in Persian and in Indian scripts."""
_INVISIBLE: Final = lazy_pattern(
    r"[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0"
    r"\U000e0100-\U000e01ef]"
)
"""Fillers and variation selectors, which count as printable although they show nothing."""
_TYPED_LENGTH_MAX: Final = 4096
"""More than the longest path has. It bounds the work on a text that cannot be a name."""
_DIGEST_DIGITS: Final = 10


class Grammar:
    """The escape into one grammar."""

    def __init__(
        self, code: Code, legal: str, first: str, others: str, marker: str, length_max: int
    ) -> None:
        self.is_legal = lazy_pattern(legal).fullmatch
        self._code = code
        self._marker = marker
        self._length_max = length_max
        mark = re.escape(marker)
        forbidden = rf"[^{others}]|(?<=_){re.escape(marker[1])}"
        # Also in a segment, which needs no lead: a text then has one reading, whatever it names.
        at_start = rf"^[^{first or others}]|^{_LEAD}(?=[^{others}])"
        self._forbidden = lazy_pattern(rf"([^\x00-\xff]+)|{at_start}|{forbidden}")
        self._escape = lazy_pattern(
            rf"{mark}(?:([0-9A-F]{{2}})|u([0-9A-F]{{4}}(?:[0-9A-F]{{4}}|[g-v]{{2}})*)_)"
        )
        self._has_lead = bool(first)

    def escape(self, name: str, *, is_prefix: bool = False) -> str:
        """Returns the legal form of a name, or the beginning of those that begin with it."""
        if self.is_legal(name):
            return name
        if flaw := flaw_of(name, is_prefix=is_prefix):
            raise LedgerError(self._code, f"{excerpt(name)} {flaw}")
        composed = unicodedata.normalize("NFC", name)
        if self.is_legal(composed):
            return composed
        text = self._escaped(composed)
        if is_prefix and composed[-1] > "\xff":
            text = text[:-1]  # the run may go on
        if len(text) > self._length_max:
            size = f"{len(text)} characters{'' if text == name else ' once it is escaped'}"
            problem = f"has {size}, at most {self._length_max}"
            raise self.misfit(name, problem)
        return text

    def _escaped(self, name: str) -> str:
        text = self._forbidden.sub(self._encode, name)
        return _LEAD + text if self._has_lead and text.startswith(self._marker) else text

    def misfit(self, name: str, problem: str) -> LedgerError:
        """Returns the error for a name that only an import takes, which says what that calls it."""
        detail = f"{excerpt(name)} {problem}; an import shortens it to '{self.short_name(name)}'"
        return LedgerError(self._code, detail)

    def short_name(self, name: str) -> str:
        """Returns a name that fits: the words of this one, or its two ends, and a digest of it.

        The result must never change. Otherwise a file that is imported again would begin new
        series.
        """
        if flaw := flaw_of(name, is_prefix=False):
            raise LedgerError(self._code, f"{excerpt(name)} {flaw}")
        name = unicodedata.normalize("NFC", name)
        digest = hashlib.sha256(name.encode()).hexdigest()[:_DIGEST_DIGITS]
        kept = (
            character if unicodedata.category(character)[0] in "LMN" or character in "°%" else " "
            for character in name
        )
        words = "_".join("".join(kept).split())

        def cut(length: int) -> str:
            start = words[: length - length // 3]
            end = words[len(words) - length // 3 :]
            return f"{start.rstrip('_')}-{end.lstrip('_')}_{digest}"

        if len(self._escaped(whole := f"{words}_{digest}")) <= self._length_max:
            return whole
        lengths = range(min(len(words), self._length_max))
        return cut(bisect(lengths, self._length_max, key=lambda n: len(self._escaped(cut(n)))) - 1)

    def name(self, text: str) -> str:
        """Returns the name whose escape is exactly this text, or else the text."""
        if self._marker not in text or not self.is_legal(text):
            return text
        is_led = self._has_lead and text[0] == _LEAD and self._escape.match(text, 1)
        name = self._escape.sub(_decode, text[1:] if is_led else text)
        return name if gives(self.escape, name, text) else text

    def _encode(self, match: re.Match[str]) -> str:
        if not match[1]:
            return f"{self._marker}{ord(match[0]):02X}"
        units = match[1].encode("utf-16-be").hex(" ", 2).upper().split()
        written = (
            unit[2:].translate(_SHORT) if unit[:2] == previous[:2] else unit
            for previous, unit in zip(["", *units], units, strict=False)
        )
        return f"{self._marker}u{''.join(written)}_"


def _decode(match: re.Match[str]) -> str:
    if match[1]:
        return chr(int(match[1], 16))
    units: list[str] = []
    for unit in re.findall(r"[g-v]{2}|.{4}", match[2]):
        units.append(units[-1][:2] + unit.translate(_LONG) if unit.islower() else unit)
    return bytes.fromhex("".join(units)).decode("utf-16-be", "surrogatepass")


def flaw_of(name: str, *, is_prefix: bool) -> str:
    """Returns why a text cannot be a name, or nothing."""
    if not name:
        return "is empty"
    if len(name) > _TYPED_LENGTH_MAX:
        return f"is too long, with {len(name)} characters"
    if name[0].isspace() or (name[-1].isspace() and not is_prefix):
        return "begins or ends with white space"
    if blank := _INVISIBLE.search(name):
        return f"has the invisible character U+{ord(blank[0]):04X}"
    for character in "" if name.isprintable() else name:
        if not (
            character.isprintable()
            or character in _JOINERS
            or unicodedata.category(character) == "Zs"
        ):
            return f"has the unprintable character U+{ord(character):04X}"
    return ""


def gives(escape: Callable[[str], str], name: str, text: str) -> bool:
    """Returns whether a name can be escaped, and then becomes this text."""
    try:
        return escape(name) == text
    except LedgerError:
        return False
