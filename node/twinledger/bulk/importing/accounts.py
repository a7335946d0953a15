"""Adds up what an import has read, and what becomes of it."""

from collections import Counter
from typing import Final

from twinledger.bulk.importing.plan import ImportAccount, ImportLines
from twinledger.bulk.records import Fate, Item, Position

_GROUPS_MAX: Final = 100
_LINES_MAX: Final = 1_000


class Accounts:
    """Counts items by their fate. No number is worked out from the others, so a loss would show."""

    def __init__(self) -> None:
        self._numbers = Counter[tuple[Item, Fate]]()
        self._groups = Counter[tuple[Fate, str, str]]()
        self._lines: dict[tuple[Fate, str, str], set[int]] = {}

    def add(
        self,
        item: Item,
        fate: Fate,
        number: int = 1,
        what: str = "",
        position: Position | None = None,
    ) -> None:
        """Counts `number` items. The arguments are the fields of a `Tally`."""
        self._numbers[item, fate] += number
        if not (what and position):
            return
        key = (fate, what, position.file)
        line = position.line
        if key not in self._groups and len(self._groups) >= _GROUPS_MAX:
            key = (fate, item, "further files")
            line = 0
        self._groups[key] += number
        if len(lines := self._lines.setdefault(key, set())) < _LINES_MAX and line:
            lines.add(line)

    def totals(self) -> dict[str, ImportAccount]:
        """Returns the account of each kind of item that occurred."""
        numbers = {item: {fate.value: self._numbers[item, fate] for fate in Fate} for item in Item}
        return {
            item.value: ImportAccount(**counts)
            for item, counts in numbers.items()
            if any(counts.values())
        }

    def listed(self, fate: Fate) -> tuple[ImportLines, ...]:
        """Returns the lines that were named for one fate."""
        return tuple(
            ImportLines(what, count, file, tuple(sorted(self._lines[fate, what, file])))
            for (group_fate, what, file), count in self._groups.items()
            if group_fate is fate
        )
