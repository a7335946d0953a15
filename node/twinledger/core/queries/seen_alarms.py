"""The `seen` token, which identifies the open alarms that a receiver reviewed before accepting."""

import hashlib
import re
from collections.abc import Iterable
from typing import Final, NamedTuple, Self

_SEEN: Final = re.compile(r"([0-9]{1,18})-([0-9a-f]{16}|0)")
_NO_ALARMS: Final = "0"

AlarmKey = tuple[str, str, int, int]
"""A twin, the name of its open alarms in a mirror, their number, and the block of the newest."""


class Seen(NamedTuple):
    """The alarms that were shown: the ledger's up to a block, and a hash of the mirror's."""

    height: int
    digest: str

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Reads what `str` gives; None for any other text."""
        match = _SEEN.fullmatch(text)
        return cls(int(match[1]), match[2]) if match else None

    def __str__(self) -> str:
        return f"{self.height}-{self.digest}"


def digest_of(alarms: Iterable[AlarmKey]) -> str:
    """A height would not do: a private alarm can be found after the alarms of later blocks."""
    ordered = sorted(alarms)
    return hashlib.sha256(repr(ordered).encode()).hexdigest()[:16] if ordered else _NO_ALARMS
