"""Stops an import whose files, members or parts would put different sensors into one series."""

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.questions import FileAnswer, FileQuestion, ambiguity
from twinledger.bulk.records import Position, Record, SampleRun
from twinledger.bulk.tables.asking.inquiries import Reader
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import argument, folded, quoted

ONE_SENSOR: Final = FileAnswer("these names mean one sensor", {"combine": "join"})
_NAMES_MAX: Final = 8
_Key: TypeAlias = tuple[str, str, str]
"""A twin, a series, and the header above a sensor's name."""


class _Seen(NamedTuple):
    name: str
    file: str
    source: Reader


class SensorNames:
    """Remembers the sensors of each series. A source may be read many times, with other options.

    Attributes:
        differ: Whether a question was raised.
    """

    def __init__(self) -> None:
        self._seen: dict[_Key, dict[str, _Seen]] = {}
        self.differ = False

    def checked(self, read: Reader, mapping: TableMapping) -> Iterator[Record]:
        """Yields the records of one source, or raises FILE_AMBIGUOUS."""
        own: dict[_Key, _Seen] = {}
        for record in read(mapping):
            if type(record) is SampleRun and record.sensor and mapping.combine != "join":
                if mapping.combine == "apart":
                    serials = [name for header, name in record.sensor if not header]
                    for serial in reversed(serials):
                        record.add_prefix(f"{serial}/")
                self._check(record, read, own)
            yield record

    def _check(self, run: SampleRun, source: Reader, own: dict[_Key, _Seen]) -> None:
        for header in dict(run.sensor):
            name = " ".join(name for above, name in run.sensor if above == header)
            key = (run.twin, run.series, folded(header))
            this = _Seen(name, run.file, source)
            if len(seen := self._seen.setdefault(key, {})) < _NAMES_MAX:
                seen.setdefault(name, this)
            others = (other for other in seen.values() if other.source is not source)
            for other in (own.setdefault(key, this), *others):
                if other.name != name:
                    self.differ = True
                    raise ambiguity([_question(run.series, header, this, other)])


def _question(series: str, header: str, this: _Seen, other: _Seen) -> FileQuestion:
    where = "an earlier part" if other.file == this.file else other.file
    apart = f"add --group-by {argument(header)}"
    options: dict[str, object] = {"group_by": [header]}
    if not header:
        apart = "give each a twin of its own, add --combine apart"
        options = {"combine": "apart"}
    return FileQuestion.of(
        Position(this.file),
        f"{quoted(series)} is of {quoted(this.name)} here, and of {quoted(other.name)} in {where}",
        f"{apart}, or add --combine join if that is one sensor",
        [FileAnswer("each sensor has series of its own", options), ONE_SENSOR],
    )
