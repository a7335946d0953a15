"""The input and the results of a part of the mirror's benchmark."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Setting:
    """The surroundings of one part.

    Attributes:
        database: The address of an empty database.
        folder: An empty folder.
        size: The share of the full size; goals are for 1.
    """

    database: str
    folder: Path
    size: float

    def scaled(self, full: int) -> int:
        """Returns a number of the full size at this size."""
        return max(1, round(full * self.size))


@dataclass(frozen=True, slots=True)
class Figure:
    """One result.

    Attributes:
        name: The thing that was measured, with its size.
        value: The result.
        unit: Its unit.
        goal: The goal in words, if there is one.
    """

    name: str
    value: float
    unit: str
    goal: str = ""
