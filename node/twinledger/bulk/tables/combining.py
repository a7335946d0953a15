"""Reads the tables of a package or the sheets of a workbook, and keeps their sensors apart."""

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import PurePath
from typing import Final, Literal

from twinledger.bulk.questions import FileAmbiguous, FileAnswer, FileQuestion, ambiguity
from twinledger.bulk.records import Note, Record, SampleRun
from twinledger.bulk.tables.asking.inquiries import Reader
from twinledger.bulk.tables.asking.siblings import only_answers, read_beside_others
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import argument, listed, quoted
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError

_YEAR_US: Final = 31_556_952 * 10**6
_MONTH: Final = (
    r"(?<![a-z])(jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?"
    r"|sep(tember)?|oct(ober)?|nov(ember)?|dec(ember)?)(?![a-z])"
)
_DATE: Final = (
    r"(?i)(?<!\d)(?:YEAR(?:[-_. ]?[CK]?W[0-5]\d|([-_./]?)(?:0[1-9]|1[0-2])(?:\1[0-3]\d)?)?"
    r"|[0-3]\d([-_.])[0-3]\d\2YEAR"
    rf"|(?<![a-z])(?:0[1-9]|1[0-2])[-_.]YEAR(?![-_./ ]?(?:[CKWQ]{{0,2}}\d|{_MONTH})))"
    rf"(?!\d)|{_MONTH}"
)
_ANY_YEAR: Final = r"(?:19|20)\d\d"


class Combination:
    """Tables that share their options. `kind` is also the option that chooses one of them."""

    def __init__(
        self,
        name: str,
        kind: Literal["table", "sheet"],
        readers: Mapping[str, Reader],
        mapping: TableMapping,
    ) -> None:
        self._name = name
        self._kind = kind
        self._readers = readers
        self._mapping = mapping

    def records(self, combine: str | None) -> Iterator[Record]:
        """Yields the records of all tables. Raises FILE_AMBIGUOUS if sensors might be mixed."""
        yield from self._introduction(combine)
        spans: dict[tuple[str, str], dict[str, tuple[int, int]]] = {}
        is_apart = combine == "apart"
        may_mix = is_apart or (not combine and (self._mapping.twin or self._kind == "sheet"))
        for table in self._readers:
            label = None
            for record in self._read(table):
                if isinstance(record, SampleRun) and self._kind == "table":
                    label = self._label(table, record) if label is None else label
                    record.origin = record.origin._replace(label=label)
                if isinstance(record, SampleRun) and record.times_us and may_mix:
                    if is_apart and (prefix := table if label is None else label):
                        record.add_prefix(f"{prefix} ")
                    if not (is_apart and "" in dict(record.sensor)):  # a serial number decides
                        by_table = spans.setdefault((record.twin, record.series), {})
                        times_us = [*record.times_us, *by_table.get(table, ())]
                        by_table[table] = min(times_us), max(times_us)
                        if self._kind == "sheet":  # at once, since a trial reading ends early
                            self._check_one_sensor(record.series, by_table, is_apart=is_apart)
                yield record
        for (_, series), by_table in spans.items():
            self._check_one_sensor(series, by_table, is_apart=is_apart)

    def _introduction(self, combine: str | None) -> Iterator[Note]:
        if combine not in (None, "apart", "join"):
            detail = f"--combine takes apart or join, not {quoted(combine)}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        if (count := len(self._readers)) > 1:
            names = listed(map(argument, self._readers))
            yield Note(f"{self._name}: {count:,} {self._kind}s: {names}")

    def _label(self, table: str, first: SampleRun) -> str:
        """Returns a table's name for --combine apart. No other table and no time changes it."""
        package = PurePath(self._name).name  # packing a folder puts its name before each file's
        table = re.sub(f"^(({re.escape(package)}|{re.escape(_stem(package))})/)+", "", table)
        return table_label(table, has_serial="" in dict(first.sensor))

    def _check_one_sensor(
        self, series: str, by_table: Mapping[str, tuple[int, int]], *, is_apart: bool
    ) -> None:
        """Files continue each other if their times do, and their names differ only in dates."""
        kind = self._kind
        spans = sorted((*span, key) for key, span in by_table.items())
        for earlier, later in pairwise(spans):
            is_one_name = _undated(*earlier).lower() == _undated(*later).lower()
            if kind == "table" and is_one_name and _continues(earlier, later):
                continue
            problem = (
                f"{argument(earlier[2])} and {argument(later[2])} both have {quoted(series)},"
                " perhaps of different sensors"
            )
            if is_apart:
                advice = f"if so, rename one; if not, import each with --{kind} NAME"
                answers = only_answers(kind, ([reader] for reader in self._readers))
            else:
                advice = (
                    f"add --combine apart to name each series after its {kind},"
                    f" --combine join if they are of one sensor, or --{kind} NAME"
                )
                apart = FileAnswer(f"each {kind} has its own series", {"combine": "apart"})
                join = FileAnswer(f"the {kind}s are of the same sensors", {"combine": "join"})
                is_alike = (
                    len({_undated(*earlier[:2], reader).lower() for reader in self._readers}) == 1
                )
                answers = [join, apart] if is_alike else [apart._replace(is_safe=True), join]
            question = FileQuestion.of((self._name, 0), problem, advice, answers)
            raise ambiguity([question._replace(options=("combine", kind))])

    def _read(self, table: str) -> Iterator[Record]:
        """Asks for one table if --start is given or needed, since each run has its own."""
        reason = ", and a start is that of only one"
        if self._mapping.start:
            check_only_one(self._name, self._kind, self._readers, reason)
        try:
            yield from read_beside_others(table, self._readers, self._mapping, self._kind)
        except FileAmbiguous as error:
            if any(
                "start" in answer.options
                for question in error.questions
                for answer in question.answers
            ):
                check_only_one(self._name, self._kind, self._readers, reason)
            raise


def check_only_one(name: str, kind: str, tables: Iterable[str], reason: str = "") -> None:
    """Raises FILE_AMBIGUOUS if there are several tables."""
    if len(names := list(tables)) > 1:
        problem = f"it has the {kind}s {listed(map(argument, names))}{reason}"
        answers = only_answers(kind, ([name] for name in names))
        raise ambiguity([FileQuestion.of((name, 0), problem, f"add --{kind} NAME", answers)])


def table_label(table: str, *, has_serial: bool) -> str:
    """Returns a file's name without its dates and its extension."""
    # Alone, a year may be the number of a room.
    keeps_year = not (has_serial or re.search(_MONTH, table.lower()))
    name = re.sub(
        _DATE.replace("YEAR", _ANY_YEAR),
        lambda match: match[0] if keeps_year and re.fullmatch(_ANY_YEAR, match[0]) else "",
        _stem(table),
    ).strip(" -_./")
    return name if name or has_serial else _stem(table)


def _stem(member: str) -> str:
    return re.sub(r"(?i)(\.[a-z]{2,7})?(\.gz|\.bz2|\.xz)?$", "", member)


def _continues(earlier: tuple[int, int, str], later: tuple[int, int, str]) -> bool:
    return later[0] >= earlier[1] and later[0] > earlier[0]


def _undated(first_us: int, last_us: int, member: str) -> str:
    """Returns a name without dates near these times. Other numbers may be those of sensors."""
    years = {
        1970 + time_us // _YEAR_US + step for time_us in (first_us, last_us) for step in (-1, 0, 1)
    }
    pattern = _DATE.replace("YEAR", f"(?:{'|'.join(map(str, sorted(years)))})")
    # A whole date may be that of the export, but a bare year must be one of the data.
    margin_us = _YEAR_US // 100
    own = range(1970 + (first_us - margin_us) // _YEAR_US, 1971 + (last_us + margin_us) // _YEAR_US)
    others = {str(year) for year in years if year not in own}
    # In tank-03-2026, 03 is the tank's number unless the data is of March.
    middle = Timestamp((first_us + last_us) // 2).isoformat()
    others.update(date for date in re.findall(r"\d\d[-_.]\d{4}", member) if date[:2] != middle[5:7])
    return re.sub(pattern, lambda match: match[0] if match[0] in others else "", _stem(member))
