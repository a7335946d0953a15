"""The samples of a file, with the line and the text of each."""

from dataclasses import dataclass, field
from typing import Final

from twinledger.client.wire import PropertyValue

STANDARD_INPUT: Final = "standard input"


@dataclass(slots=True)
class SampleFile:
    """The samples of a file, in its order.

    Attributes:
        name: What errors call the file.
        times_us: The times, microseconds since 1970.
        values: The values.
        texts: The values as they were written.
        lines: The number of each sample's line, from 1.
        zoneless: Whether neither the file nor an option states the zone of some time.
        gaps: The number of rows that are left out for having no reading.
        notes: How the file was read, if it is more than plain CSV with a time and a value.
        has_small_times: Whether a time is a bare number that hardly means microseconds.
        units: The unit that the file states for a line, if any.
        is_private: Whether it is an export of private samples.
    """

    name: str
    times_us: list[int] = field(default_factory=list)
    values: list[PropertyValue] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    zoneless: bool = False
    gaps: int = 0
    notes: list[str] = field(default_factory=list)
    has_small_times: bool = False
    units: dict[int, str] = field(default_factory=dict)
    is_private: bool = False

    @property
    def words(self) -> dict[int, str]:
        """The values that were read as the text that was written, by their lines."""
        rows = zip(self.lines, self.texts, self.values, strict=True)
        return {line: text for line, text, value in rows if value == text}

    @property
    def numerals(self) -> list[str]:
        """The values that were read as numbers, as they were written."""
        return [text for text, v in zip(self.texts, self.values, strict=True) if _is_number(v)]


def _is_number(value: PropertyValue) -> bool:
    return type(value) in (int, float)
