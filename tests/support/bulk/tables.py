"""Reads a table for a test, and sorts its records by kind."""

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from twinledger.bulk import records
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import read_table
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError


@dataclass
class Reading:
    series: dict[str, list[tuple[str, Any]]] = field(default_factory=dict)
    """The time in ISO and the value of each sample, by "twin series"."""
    twins: dict[str, records.TwinEntry] = field(default_factory=dict)
    relationships: list[tuple[str, str, str]] = field(default_factory=list)
    refusals: list[records.Refusal] = field(default_factory=list)
    losses: Counter[str] = field(default_factory=Counter)
    notes: list[str] = field(default_factory=list)
    gaps: int = 0

    @classmethod
    def of(cls, source: Iterable[records.Record]) -> "Reading":
        reading = cls()
        for each in source:
            match each:
                case records.SampleRun():
                    times = [Timestamp(us).isoformat() for us in each.times_us]
                    samples = reading.series.setdefault(f"{each.twin} {each.series}", [])
                    samples += zip(times, each.values, strict=True)
                case records.TwinEntry():
                    reading.twins[each.id] = each
                case records.RelationshipEntry():
                    reading.relationships.append(each[1:4])
                case records.Refusal():
                    reading.refusals.append(each)
                case records.Loss():
                    reading.losses[each.what] += each.number
                case records.Note():
                    reading.notes.append(each.text)
                case records.Gaps():
                    reading.gaps += each.number
        return reading

    @property
    def times(self) -> list[str]:
        return [time for samples in self.series.values() for time, _ in samples]

    @property
    def values(self) -> list[Any]:
        return [value for samples in self.series.values() for _, value in samples]

    @property
    def refused_lines(self) -> list[int]:
        return [each.position.line for each in self.refusals]


def read_file(path: Path, **options: object) -> Reading:
    """Also checks that each message lists the options that it advises, for a form to unfold."""

    def check(text: str, message: str | LedgerError) -> None:
        named = {each.replace("-", "_") for each in re.findall(r" --([a-z-]+)", text)}
        assert named <= {*records.advised_options(message), *options}, text

    try:
        reading = Reading.of(read_table(path, path.name, TableMapping.of(options)))
    except LedgerError as error:
        check(error.detail, error)
        raise
    for each in (*reading.notes, *(it.cause for it in reading.refusals)):
        check(each, each)
    return reading


def read(folder: Path, content: str | bytes, **options: object) -> Reading:
    path = folder / "a.csv"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return read_file(path, **options)
