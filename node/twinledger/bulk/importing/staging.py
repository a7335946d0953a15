"""Takes in the records of an import's files, and makes every check that needs no ledger."""

import re
import shutil
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from operator import le
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.importing.accounts import Accounts
from twinledger.bulk.importing.design_versions import Version, version_of
from twinledger.bulk.importing.findings import Problems, cause_of, value_text
from twinledger.bulk.importing.naming import Naming
from twinledger.bulk.importing.routes import Route
from twinledger.bulk.importing.spool import Hour, Spool
from twinledger.bulk.records import (
    ENTRIES_MAX,
    NO_AFFIXES,
    Affixes,
    Design,
    EarlierModels,
    Fate,
    FormatEntry,
    Gaps,
    Item,
    Loss,
    ModelDocument,
    Note,
    Position,
    PrivateEntry,
    Record,
    Refusal,
    RefusedTwin,
    RelationshipEntry,
    RightEntry,
    SampleRun,
    ShortName,
    Tally,
    TwinEntry,
    advising,
)
from twinledger.bulk.tables.asking.remedies import Remedies
from twinledger.bulk.temporary import TemporaryFolder
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.reading.series.corrected_hours import FormerSamples, former_samples
from twinledger.client.samples import are_plain, sample_of
from twinledger.client.sending.guards import check_samples
from twinledger.client.wire import to_message
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.inputs.times import SECONDS_OR_MILLISECONDS, UNSET_CLOCK_US
from twinledger.core.ledger import escapes
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, Limits
from twinledger.core.ledger.values import from_wire
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.core.twins.series.corrections import Correction
from twinledger.system.files.user_files import errors_naming

_NOTES_MAX: Final = 40
_FIRST_RUNS_MAX: Final = 8
_FIRST_VALUES: Final = 3
_UNITS_MAX: Final = 100
_FULLER_NAMES_MAX: Final = 32
_LOSSES_MAX: Final = 100
_ENTRIES: Final = (
    TwinEntry,
    RelationshipEntry,
    RefusedTwin,
    FormatEntry,
    RightEntry,
    PrivateEntry,
)
_FUTURE: Final = Finding(
    Code.BAD_SAMPLE_TIME, "the time is in the future; is the zone right?", Weight.STOP
)


@dataclass(slots=True)
class StagedSeries:
    """A series whose samples are in the spool, under its `number`. See `SampleRun`."""

    number: int
    twin_id: str
    path: str
    position: Position
    is_from_ledger: bool = False
    has_typed_id: bool = False
    units: tuple[str, ...] = ()
    lacks_unit: bool = False
    column: str = ""
    affixes: Affixes = NO_AFFIXES
    former_affixes: tuple[Affixes, ...] = ()
    sensor_affixes: Affixes | None = None
    sensor: str = ""
    needs_sensor_choice: bool = False
    """Whether a doubt about its sensor stops the import. See `Origin.names_sensor`."""
    name: str = ""
    fuller_names: dict[str, Affixes] = field(default_factory=dict)
    was_private: bool = False
    retentions: frozenset[int | None] = frozenset()
    """The retentions of its exported private samples, as in `SampleRun.keep_days`."""
    keep_days: int | None = None
    """The retention that the import asks for, if any."""

    def __str__(self) -> str:
        return f"{escapes.path_name(self.path)} of {escapes.twin_name(self.twin_id)}"


class Staging:
    """All that an import has read, with ids and paths in the ledger's form.

    Attributes:
        documents: The DTDL documents, by name.
        designs: The building models, by file.
        versions: The version of each of those files.
        digests: Their paths that hold digests, each with the word for a change of it.
        is_personal: Whether a file is about people.
        copies: Where their files are kept, if they are to be attached.
        format_entries: The entries that a `FormatPlanner` turns into records.
        twins: The entries of each twin. A twin may stand in several rows or files.
        refused_twins: The twins that have a refused entry.
        stand_ins: The name and model of the twins whose rows a reader has refused.
        relationships: The position of each source, name and target.
        repeated: The further positions of those that stand in several rows.
        described: The entries of those that have properties.
        series: The series, by twin and path.
        earlier_models: The models of their samples, where an archive tells them.
        rights: An archive's rights and sign-offs.
        private_entries: Its private values and files.
        routes: The routes of the latest comparison, by twin.
        private: The series that it found to be private.
        privacy: The readers that it asks for.
        seen_height: The height of the first comparison. No later erasure is undone.
        revocable_reason: Samples may return if the reason of their withdrawal begins with this.
        two_readings: A format's own words for different values of one time in its files.
        files: The names of the files with samples; an `Hour` has their numbers.
        units: The unit that each of them states. A file is listed once for each of its units.
        sample_count: The number of samples in the spool.
        first_runs: The beginning of the first few series that tables have.
        has_only_archives: Whether all sources are archives. A ledger has held their values, so
            implausible times and positions are carried over.
    """

    def __init__(self, limits: Limits, now_us: int, entries_max: int | None) -> None:
        self._limits = limits
        self._entries_max = entries_max or ENTRIES_MAX
        self._latest_us = now_us + SAMPLE_LEAD_US_MAX
        self.naming: Naming = Naming(limits.max_path_depth)
        self.accounts: Accounts = Accounts()
        self.stand_ins: dict[str, TwinEntry] = {}
        self.repeated: dict[tuple[str, str, str], list[Position]] = {}
        self.spool: Spool = Spool()
        self.documents: dict[str, bytes] = {}
        self.designs: dict[str, Design] = {}
        self.digests: dict[str, str] = {}
        self.is_personal = False
        self.versions: dict[str, Version] = {}
        self.copies: TemporaryFolder | None = None
        self.format_entries: list[FormatEntry] = []
        self.twins: dict[str, list[TwinEntry]] = {}
        self.refused_twins: set[str] = set()
        self.relationships: dict[tuple[str, str, str], Position] = {}
        self.described: dict[tuple[str, str, str], list[RelationshipEntry]] = {}
        self.series: dict[tuple[str, str], StagedSeries] = {}
        self.earlier_models: dict[tuple[str, str], EarlierModels] = {}
        self.rights: list[RightEntry] = []
        self.private_entries: list[PrivateEntry] = []
        self.routes: dict[str, Route] = {}
        self.private: set[tuple[str, str]] = set()
        self.privacy: Privacy = Privacy(())
        self.seen_height: int = 0
        self.revocable_reason: str = ""
        self.two_readings: str = ""
        self.files: list[str] = []
        self.units: list[str] = []
        self._file_numbers: dict[tuple[str, str], int] = {}
        self.sample_count: int = 0
        self.gaps: int = 0
        self._entry_count = 0
        self.notes: dict[str, None] = {}
        self.losses: Counter[str] = Counter()
        self.refusals: Problems = Problems()
        self.remedies: Remedies = Remedies()
        self.first_runs: dict[tuple[str, str], SampleRun] = {}
        self.has_only_archives: bool = False

    @property
    def item_count(self) -> int:
        """How much has been read so far."""
        entries = len(self.twins) + len(self.relationships) + len(self.format_entries)
        return self.sample_count + entries + len(self.documents)

    def remarks_only(self, now_us: int) -> "Staging":
        """Returns a new staging that has only this one's notes, counts and refusals."""
        other = Staging(self._limits, now_us, self._entries_max)
        other.accounts = deepcopy(self.accounts)
        other.gaps = self.gaps
        other.notes, other.losses = self.notes.copy(), self.losses.copy()
        for refusal in self.spool.refusals():
            other.add(refusal)
        return other

    def former(self, corrections: Iterable[Correction]) -> FormerSamples:
        """Returns the samples that corrections have taken out, and that must not come back."""
        start = self.revocable_reason
        return former_samples(
            correction
            for correction in corrections
            if not (start and correction.reason.startswith(start))
        )

    def add(self, record: Record) -> None:
        """Takes in one record.

        Raises:
            LedgerError: FILE_TOO_LARGE.
        """
        match record:
            case Tally():
                self.accounts.add(*record)
                return
            case TwinEntry():
                self._add_twin(record)
            case RelationshipEntry():
                self._add_relationship(record)
            case SampleRun():
                self._add_samples(record)
            case EarlierModels():
                self._add_earlier_models(record)
            case ModelDocument(name, content):
                self._add_document(name, content)
            case Design():
                self._add_design(record)
            case FormatEntry() | RightEntry() | PrivateEntry():
                self._keep(record)
            case RefusedTwin(entry):
                with suppress(LedgerError):  # its row is refused already
                    self.stand_ins.setdefault(self.naming.twin_id(entry.id), entry)
            case _:
                self._add_remark(record)
        self._entry_count += type(record) in _ENTRIES
        self._check_size()

    def _keep(self, record: FormatEntry | RightEntry | PrivateEntry) -> None:
        """Keeps a record that only the ledger can be compared with."""
        match record:
            case FormatEntry():
                self.format_entries.append(record)
            case RightEntry():
                self.rights.append(record)
            case PrivateEntry():
                self.private_entries.append(record)

    def _add_remark(self, record: Refusal | Loss | Gaps | Note | ShortName) -> None:
        match record:
            case ShortName(name, short):
                self.naming.shortened[name] = short
            case Refusal():
                self._refuse(record)
            case Loss(what, number):
                is_listed = what in self.losses or len(self.losses) < _LOSSES_MAX
                self.losses[what if is_listed else "things of other kinds"] += number
            case Gaps(number):
                self.gaps += number
                self.accounts.add(Item.READINGS, Fate.GAPS, number)
            case Note(text):
                self.is_personal |= record.is_personal
                self.notes[text if len(self.notes) < _NOTES_MAX else "..."] = None

    def _check_size(self) -> None:
        if self._entry_count + len(self.series) > (most := self._entries_max):
            detail = f"an import takes at most {most:,} twins, relationships and series"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def _add_design(self, design: Design) -> None:
        with errors_naming(Path(design.file), Code.FILE_UNREADABLE):
            self.versions[design.file] = version_of(design.path)
        if self.copies:  # an unpacked file is soon deleted, and any other may change
            name = re.sub(r"[^\w .-]", "_", design.base_name, flags=re.ASCII)[-100:].strip(". ")
            copy = self.copies.path / str(len(self.designs)) / (name or "model")
            with errors_naming(Path(design.file), Code.FILE_UNREADABLE):
                copy.parent.mkdir(exist_ok=True)
                design = design._replace(path=shutil.copyfile(design.path, copy))
        self.designs[design.file] = design
        self.digests.update(design.digests)

    def _add_earlier_models(self, record: EarlierModels) -> None:
        known = self.earlier_models.get(key := (record.twin, record.series))
        if known and known.models == record.models:
            record = record._replace(starts=sorted({*known.starts, *record.starts}))
        self._entry_count += len(record.starts) - len(known.starts if known else [0])
        self.earlier_models[key] = record

    def _add_document(self, name: str, content: bytes) -> None:
        while self.documents.setdefault(name, content) != content:
            name += "'"

    def _refuse(self, refusal: Refusal, count: int = 1) -> None:
        self.refusals.add(refusal.position, refusal.cause, refusal.detail, count)
        self.remedies.add(refusal)
        self.spool.add_refusal(refusal, is_of_file=True)

    def _add_twin(self, entry: TwinEntry) -> None:
        twin_id = ""
        self.accounts.add(Item.TWINS, Fate.READ)
        try:
            twin_id = self.naming.twin_id(entry.id)
            if entry.units or entry.texts:  # a column without values may have any name
                used = entry.units.keys() & {*entry.reported, *entry.desired}
                entry.units = self._by_path({name: entry.units[name] for name in used})
                entry.texts = self._by_path(entry.texts)
            entry.reported, entry.desired = map(self._by_path, (entry.reported, entry.desired))
            entry.successor = entry.successor and self.naming.twin_id(entry.successor)
        except LedgerError as error:
            self.refused_twins.add(twin_id)
            self.accounts.add(Item.TWINS, Fate.REFUSED)
            self._refuse(Refusal(entry.position, _cause_of_name(error), error.detail, [entry.id]))
        else:
            self.twins.setdefault(twin_id, []).append(entry)

    def _by_path(self, values: Mapping[str, Any]) -> dict[str, Any]:
        by_path: dict[str, Any] = {self.naming.path(name): value for name, value in values.items()}
        if len(by_path) < len(values):
            raise LedgerError(Code.BAD_PATH, "two properties have the same name")
        return by_path

    def _add_relationship(self, entry: RelationshipEntry) -> None:
        self.accounts.add(Item.RELATIONSHIPS, Fate.READ)
        try:
            source = self.naming.twin_id(entry.source)
            name = self.naming.relationship(entry.name)
            target = self.naming.twin_id(entry.target)
        except LedgerError as error:
            self._refuse(Refusal(entry.position, cause_of(error), error.detail, entry[1:4]))
            self.accounts.add(Item.RELATIONSHIPS, Fate.REFUSED)
        else:
            if (source, name, target) in self.relationships:
                self.repeated.setdefault((source, name, target), []).append(entry.position)
            self.relationships.setdefault((source, name, target), entry.position)
            if entry.properties:
                self.described.setdefault((source, name, target), []).append(
                    entry._replace(name=name)
                )

    def _add_samples(self, run: SampleRun) -> None:
        if run.is_from_ledger:
            self.accounts.add(Item.READINGS, Fate.READ, len(run.lines))
        try:
            key = self.naming.twin_id(run.twin), self.naming.path(run.series)
        except LedgerError as error:
            if run.lines:
                position = Position(run.file, run.lines[0])
                count = len(run.lines)
                detail = f"{error.detail}; all {count:,} samples from here"
                cells = [run.twin, run.series]
                self._refuse(Refusal(position, _cause_of_name(error), detail, cells), count)
                self.accounts.add(Item.READINGS, Fate.REFUSED, count)
            return
        is_usual = are_plain(run.times_us, run.values) and not degrees_of(run.series)
        if not (
            is_usual and self._is_usual(min(run.times_us)) and self._is_usual(max(run.times_us))
        ):
            run = self._valid_part(run)
        if run.lines:
            self._stage(key, run)

    def _stage(self, key: tuple[str, str], run: SampleRun) -> None:
        if key not in self.series:
            position = Position(run.file, run.lines[0])
            series = self.series[key] = StagedSeries(len(self.series), *key, position)
            series.name, series.affixes = run.series, run.affixes
            series.former_affixes, series.sensor_affixes = run.former_affixes, run.sensor_affixes
            series.sensor = " ".join(name for _, name in run.sensor)
            series.needs_sensor_choice = run.origin.names_sensor
        file = self._file_numbers.setdefault((run.file, run.unit), len(self.files))
        if file == len(self.files):
            self.files.append(run.file)
            self.units.append(run.unit)
        series = self.series[key]
        if run.unit and run.unit not in series.units:
            series.units += (run.unit,)
            if len(series.units) > _UNITS_MAX:
                raise LedgerError(Code.FILE_TOO_LARGE, f"{series} has over {_UNITS_MAX} units")
        if len(series.fuller_names) < _FULLER_NAMES_MAX:
            series.fuller_names.update(run.fuller_names)
        series.is_from_ledger |= run.is_from_ledger
        series.has_typed_id |= run.has_typed_id
        series.was_private |= run.is_private
        if run.is_private and run.keep_days not in series.retentions:
            series.retentions |= {run.keep_days}
        if not run.is_from_ledger:
            series.lacks_unit |= not run.unit
            series.column = series.column or run.column
            if key not in self.first_runs and len(self.first_runs) < _FIRST_RUNS_MAX:
                self.first_runs[key] = _part(run, [*range(len(run.lines))[:_FIRST_VALUES]])
        self.sample_count += len(run.lines)
        self.spool.stage(series.number, _by_hour(run, file))

    def _is_usual(self, time_us: int) -> bool:
        return UNSET_CLOCK_US.stop <= time_us <= self._latest_us

    def _valid_part(self, run: SampleRun) -> SampleRun:
        """Refuses the samples that no ledger takes, and returns the others."""
        valid = []
        texts: set[str] = set()
        for index, (time_us, value) in enumerate(zip(run.times_us, run.values, strict=True)):
            try:
                # A long text series repeats a few words, and checking one takes microseconds.
                if not (type(value) is str and value in texts and self._is_usual(time_us)):
                    self._check_sample(run.series, time_us, value)
            except LedgerError as error:
                self._refuse_sample(run, index, cause_of(error), error.detail)
                continue
            if time_us > self._latest_us:
                self._refuse_sample(run, index, _FUTURE, Timestamp(time_us).isoformat())
                continue
            if type(value) is str:
                texts.add(value)
            valid.append(index)
        return run if len(valid) == len(run.lines) else _part(run, valid)

    def _check_sample(self, series: str, time_us: int, value: Any) -> None:
        # A reader knows the unit of its times, so one of early 1970 is what the file says.
        sample_of(0 if time_us in SECONDS_OR_MILLISECONDS else time_us, value)
        if type(value) in (list, dict):
            from_wire(to_message(value), self._limits)
        check_samples(series, time_us, [value])

    def _refuse_sample(self, run: SampleRun, index: int, cause: str, detail: str) -> None:
        cells = sample_cells(run.twin, run.series, run.times_us[index], run.values[index])
        self._refuse(Refusal(Position(run.file, run.lines[index]), cause, detail, cells))
        self.accounts.add(Item.READINGS, Fate.REFUSED)


def _cause_of_name(error: LedgerError) -> str:
    text = f"{cause_of(error)}; in a table, --rename COL=NAME renames a column"
    return advising(text, "rename", error.code) if error.code is Code.BAD_PATH else cause_of(error)


def sample_cells(twin: str, series: str, time_us: int, value: Any) -> list[str]:
    """Returns the cells that stand for a refused sample."""
    text = value if isinstance(value, str) else value_text(value)
    time = Timestamp(time_us)
    return [time.isoformat() if time.in_calendar() else str(time_us), twin, series, text]


def in_order_of_time(hour: Hour) -> Hour:
    """Sorts samples by time. Samples with the same time keep their order."""
    times_us = hour.times_us
    if all(map(le, times_us, times_us[1:], strict=False)):
        return hour
    return samples_at(hour, sorted(range(len(times_us)), key=times_us.__getitem__))


def samples_at(hour: Hour, indexes: list[int]) -> Hour:
    """Returns the samples at `indexes`."""
    return Hour._make([column[index] for index in indexes] for column in hour)


def _part(run: SampleRun, indexes: list[int]) -> SampleRun:
    columns: list[Any] = [run.times_us, run.values, run.lines, run.texts]
    times_us, values, lines, texts = (
        column and [column[index] for index in indexes] for column in columns
    )
    return replace(run, times_us=times_us, values=values, lines=lines, texts=texts)


def _by_hour(run: SampleRun, file: int) -> Iterator[tuple[int, Hour, Sequence[str]]]:
    if not all(map(le, run.times_us, run.times_us[1:], strict=False)):
        run = _part(run, sorted(range(len(run.lines)), key=run.times_us.__getitem__))
    samples = Hour(run.times_us, run.values, run.lines, [file] * len(run.lines))
    times_us, start = samples.times_us, 0
    while start < len(times_us):
        number = times_us[start] // HOUR_US
        end = bisect_left(times_us, (number + 1) * HOUR_US, start)
        yield number, Hour._make([column[start:end] for column in samples]), run.texts[start:end]
        start = end
