"""Finds among a file's records what would stop its import: refused and contradicting rows."""

import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final

from twinledger.bulk.questions import FileQuestion
from twinledger.bulk.records import (
    Note,
    Position,
    Record,
    Refusal,
    RelationshipEntry,
    SampleRun,
    TwinEntry,
    advised_options,
)
from twinledger.bulk.tables.asking.remedies import CAUSES_MAX, DROP_BOTH, KEEP_BOTH, Remedies
from twinledger.bulk.tables.table import quoted
from twinledger.core.ledger.limits import HOUR_US

_NAMED_MAX: Final = 4
_COMPARED_MAX: Final = 300_000
_LEAD_US: Final = 24 * HOUR_US
"""The zone may be a stand-in, and only the plan knows the ledger's clock."""


class Foresight:
    """Takes in the records of one source.

    Attributes:
        item_count: How many samples and other records it has seen.
        is_table: Whether any came from a table.
        hints: The first notes about numbers that may mark gaps.
    """

    def __init__(self) -> None:
        self.item_count = 0
        self.is_table = False
        self._latest_us = time.time_ns() // 1000 + _LEAD_US
        self.hints: list[str] = []
        self._kept = 0
        self._refused = Counter[str]()
        self._examples: dict[str, Refusal] = {}
        self._remedies = Remedies()
        self._values = defaultdict[tuple[str, str], dict[int, Any]](dict)
        self._conflict: tuple[Position, str] | None = None

    def add(self, record: Record) -> None:
        """Takes in one record."""
        self.item_count += 1
        match record:
            case SampleRun():
                self.is_table = True
                if self.item_count < _COMPARED_MAX and not record.is_from_ledger:
                    self._conflict = self._conflict or self._conflict_in(record)
                self.item_count += len(record.values)
                self._check_times(record)
            case TwinEntry() | RelationshipEntry():
                self.is_table |= record.is_from_table
                self._kept += 1
            case Note(text) if "gap" in advised_options(text) and len(self.hints) < _NAMED_MAX:
                self.hints.append(text)
            case Refusal():
                self.is_table |= bool(record.cells)
                self._refuse(record)

    def _refuse(self, refusal: Refusal) -> None:
        if refusal.cause in self._refused or len(self._refused) < CAUSES_MAX:
            self._refused[refusal.cause] += 1
            self._examples.setdefault(refusal.cause, refusal)
            self._remedies.add(refusal)

    def _check_times(self, run: SampleRun) -> None:
        for time_us, line in zip(run.times_us, run.lines, strict=True):
            if 0 <= time_us <= self._latest_us:
                self._kept += 1
            else:
                cause = "times before 1970" if time_us < 0 else "times in the future"
                self._refuse(Refusal(Position(run.file, line), cause))

    def _conflict_in(self, run: SampleRun) -> tuple[Position, str] | None:
        known = self._values[run.twin, run.series]
        for time_us, value, line in zip(run.times_us, run.values, run.lines, strict=True):
            if known.setdefault(time_us, value) != value:
                return Position(run.file, line), run.series
        return None

    def questions(self, options: Mapping[str, Any], *, knows_times: bool) -> Iterator[FileQuestion]:
        """Yields the questions that these options of an import leave open."""
        if self._refused and not options.get("skip_refused"):
            yield self._about_refusals()
        if self._conflict and knows_times and options.get("on_conflict", "stop") == "stop":
            position, series = self._conflict
            yield FileQuestion.of(
                position,
                f"{quoted(series)} has a second value for one time (is the zone right?)",
                "name a column of sensors with --series-column, or add --on-conflict",
                [KEEP_BOTH, DROP_BOTH],
            )

    def _about_refusals(self) -> FileQuestion:
        answers = self._remedies.answers(self._refused, self._kept)
        if answers and answers[0].options.keys() <= {"gap", "skip_refused"}:
            del answers[1:]  # skipping the marks of gaps would keep no more
        firsts = [self._examples[cause] for cause, _ in self._refused.most_common(_NAMED_MAX)]
        file = firsts[0].position.file
        causes = []
        for position, cause, detail, *_ in firsts:
            where = f"line {position.line}" if position.file == file and position.line else position
            causes.append(f"{self._refused[cause]:,} x {cause} ({where}{detail and ', '}{detail})")
        if len(self._refused) > _NAMED_MAX:
            causes.append("more of other causes")
        problem = (
            f"{'some' if self._kept else 'all'} of it will be refused: {', and '.join(causes)}"
        )
        flags = [f"--{key.replace('_', '-')}" for answer in answers[:1] for key in answer.options]
        advice = "correct the file" + (f", or add {' and '.join(flags)}" if flags else "")
        return FileQuestion.of(Position(file), problem, advice, answers)
