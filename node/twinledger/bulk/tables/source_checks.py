"""Reads sources as an import does: with the checks between tables, and with the final names."""

import os
from collections.abc import Hashable, Iterator
from functools import partial
from pathlib import Path

from twinledger.bulk.questions import FileQuestion
from twinledger.bulk.records import Record
from twinledger.bulk.tables.asking.inquiries import Reader
from twinledger.bulk.tables.asking.sensor_names import ONE_SENSOR, SensorNames
from twinledger.bulk.tables.asking.shared_parts import ONCE, SharedParts
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.sensor_renames import SensorRenames


class CheckedSource:
    """A source that is compared with the others that have the same `sensors` and `parts`."""

    def __init__(
        self, source: object, read: Reader, sensors: SensorNames, parts: SharedParts
    ) -> None:
        key: Hashable = read
        self._path = str(getattr(source, "name", "")) if hasattr(source, "readinto") else ""
        if isinstance(source, str | os.PathLike):
            self._path = str(Path(source))
            key = os.path.realpath(source)
        self._read = partial(sensors.checked, partial(parts.checked, key, read))

    def records(self, mapping: TableMapping, renames: SensorRenames) -> Iterator[Record]:
        """Yields its records. The caller ends `renames` after the last source."""
        return renames.applied(self._path, self._read, mapping)

    def trial(self, mapping: TableMapping) -> Iterator[Record]:
        """Yields its records under options that are only tried."""
        yield from self.records(mapping, renames := SensorRenames())
        yield from renames.end()


def is_between_tables(question: FileQuestion) -> bool:
    """Returns whether a question may vanish if its file is read alone."""
    return ONE_SENSOR in question.answers or ONCE in question.answers
