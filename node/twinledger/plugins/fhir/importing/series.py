"""Plans the samples and corrections that make a twin's series agree with its Observations.

The import's own comparison takes a second value at one time for a conflict. Here it is known which
Observation each value is of, so two results may share a time, and a new version is a correction.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import chain
from typing import Any, Final

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.findings import private_cause_of
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.samples.private import PrivatePlan, unseen_periods
from twinledger.bulk.importing.staging import StagedSeries
from twinledger.bulk.records import Fate, Item, Position, SampleRun
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.reading.series.corrected_hours import sample_identity
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.series_reads import SeriesReader
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.series.corrections import Correction, SampleChange
from twinledger.plugins.fhir.documents.reading import Entry
from twinledger.plugins.fhir.documents.results import ABSENT, Result
from twinledger.plugins.fhir.stored.dossiers import REASON, Dossier
from twinledger.plugins.fhir.stored.register import Register
from twinledger.system.warning import redirected

SERIES_MAX: Final = 480
"""For one twin. Each has a legend, and a device may give a twin 512 private values and files."""
_ALL: Final = Position("all files")
"""With a file for each patient, a line for each file would bury the counts."""
_UNSEEN: Final = "the series may have samples of this time that you cannot read now"


@dataclass(slots=True)
class Series:
    """The samples of one series that an import touches.

    Attributes:
        legend: Its meaning for readers.
        wanted: How often each sample must be there, by all Observations of the twin.
        stated: The samples in the files, each with its position.
        former: The samples of the earlier versions of those Observations.
        held: The ledger's samples in their span, as `_as_imported` returns them.
        unseen: The periods in which the ledger may have further samples.
        obstacle: Why it takes no new sample, if so.
    """

    twin_id: str
    name: str
    legend: dict[str, str]
    wanted: Counter[bytes] = field(default_factory=Counter)
    stated: list[tuple[Result, Position]] = field(default_factory=list)
    former: list[tuple[Result, Position]] = field(default_factory=list)
    held: dict[bytes, list[Any]] = field(default_factory=dict)
    unseen: list[range] = field(default_factory=list)
    obstacle: str = ""

    @property
    def is_unsettled(self) -> bool:
        """Whether the sample of an earlier version may still count, where it cannot be read."""
        return any(result.time_us in span for result, _ in self.former for span in self.unseen)


def touched_series(
    comparison: Comparison, register: Register, dossier: Dossier, filed: Mapping[str, Entry]
) -> list[Series]:
    """Returns the series of the filed Observations, and counts the results that are in none."""
    name_of = cache(partial(register.series_of, dossier.twin_id))
    series = dict[str, Series]()
    taken = (
        {private_series.name for private_series in dossier.twin.private_series}
        if dossier.twin
        else set()
    )
    for name, entry in filed.items():
        versions = dossier.versions.get(name, [])
        for version in versions:
            is_present = version is versions[-1]
            for result in version.resource.results if version.resource else ():
                path = name_of(result.measure) if result.measure else ""
                if path and (path in taken or (is_present and len(taken) < SERIES_MAX)):
                    taken.add(path)
                    own = series.setdefault(path, Series(dossier.twin_id, path, _legend(result)))
                    (own.stated if is_present else own.former).append((result, entry.position))
                elif is_present:
                    _count_excluded(comparison, result)
    for result in (
        stored_result for resource in dossier.present() for stored_result in resource.results
    ):
        if result.measure and (known := series.get(name_of(result.measure))):
            known.wanted[_key(result)] += 1
    # The order of corrections is public.
    return [series[series_name] for series_name in sorted(series)]


def _legend(result: Result) -> dict[str, str]:
    values = {"display": result.display} | (result.measure._asdict() if result.measure else {})
    return {key: value for key, value in values.items() if value}


def _key(result: Result) -> bytes:
    return sample_identity(result.time_us, result.value)


def _count_excluded(comparison: Comparison, result: Result) -> None:
    exclusion = result.exclusion or f"are beyond a twin's {SERIES_MAX} series"
    fate = Fate.GAPS if exclusion == ABSENT else Fate.LEFT_OUT
    what = f"results that {exclusion}: stored, but in no series"
    comparison.accounts.add(Item.READINGS, Fate.READ)
    comparison.accounts.add(Item.READINGS, fate, 1, what if fate is Fate.LEFT_OUT else "", _ALL)


class SeriesComparison:
    """Compares series with the ledger, and adds what differs to a comparison."""

    def __init__(
        self, client: Client, comparison: Comparison, timeout_seconds: float | None
    ) -> None:
        self._client = client
        self._comparison = comparison
        self._timeout_seconds = timeout_seconds

    async def compare(self, series: Mapping[str, Sequence[Series]], privacy: Privacy) -> None:
        """Plans the series of each twin."""

        async def read(twin_id: str) -> None:
            twin = as_complete_twin(self._comparison.existing.get(twin_id))
            private_names = (
                {private_series.name for private_series in twin.private_series} if twin else set()
            )
            for planned_series in (
                candidate for candidate in series[twin_id] if candidate.name in private_names
            ):
                await self._read(planned_series)

        await for_each(series, read)
        for touched in chain.from_iterable(series.values()):
            self._add(touched)
        await self._conclude(privacy)

    def _add(self, series: Series) -> None:
        comparison = self._comparison
        held = series.held
        unseen = series.unseen
        spare = defaultdict[int, list[tuple[Any, Position]]](list)
        for result, position in series.former:
            values = held.get(_key(result), [])
            while len(values) > series.wanted[_key(result)]:
                if (value := values.pop()) is not None:
                    spare[result.time_us].append((value, position))
        if series.is_unsettled:
            comparison.accounts.add(Item.READINGS, Fate.READ)
            self._refuse(series.former[0][1], _UNSEEN, f"{series.name} of {series.twin_id}", 1)
        new = []
        changes = []
        for result, position in series.stated:
            values = held.setdefault(_key(result), [])
            if len(values) >= series.wanted[_key(result)]:
                comparison.present["samples"] += 1
                comparison.accounts.add(Item.READINGS, Fate.READ)
                continue
            values.append(result.value)
            if spare[result.time_us]:
                old, _ = spare[result.time_us].pop()
                changes.append((SampleChange(result.time_us, old, result.value), position))
            elif cause := series.obstacle or (
                _UNSEEN if any(result.time_us in span for span in unseen) else ""
            ):
                comparison.accounts.add(Item.READINGS, Fate.READ)
                self._refuse(position, cause, f"{series.name} of {series.twin_id}", 1)
            else:
                new.append((result, position))
        for time_us, olds in spare.items():
            changes += ((SampleChange(time_us, old, None, withdrawn=True), at) for old, at in olds)
        self._stage(series, new, changes)

    async def _read(self, series: Series) -> None:
        """Fills in what the ledger has."""
        times_us = [result.time_us for result, _ in (*series.stated, *series.former)]
        span = range(min(times_us), max(times_us) + 1)
        start_time = Timestamp(span.start)
        end_time = Timestamp(span.stop)
        reader = SeriesReader(self._client.session, self._client.reads, series.twin_id, series.name)
        try:
            with redirected(lambda _: None):
                samples = await reader.samples(start_time, end_time)
                held = _as_imported(samples, ())
                if series.former or any(_key(result) not in held for result, _ in series.stated):
                    held = _as_imported(samples, await reader.corrections(start_time, end_time))
        except LedgerError as error:
            if error.code not in (Code.SERIES_ERASED, Code.SERIES_IS_PRIVATE):
                raise
            series.unseen = [span] if error.code is Code.SERIES_IS_PRIVATE else []
        else:
            series.held, series.unseen = held, unseen_periods(samples)

    def _stage(
        self,
        series: Series,
        new: Sequence[tuple[Result, Position]],
        changes: Sequence[tuple[SampleChange, Position]],
    ) -> None:
        comparison = self._comparison
        key = (series.twin_id, series.name)
        staging = comparison.staging
        runs = dict[str, SampleRun]()
        for result, (file, line) in new:
            empty = SampleRun(file, *key, [], [], [], is_from_ledger=True, has_typed_id=False)
            run = runs.setdefault(file, empty)
            run.times_us.append(result.time_us)
            run.values.append(result.value)
            run.lines.append(line)
        for run in runs.values():
            staging.add(run)
        for change, position in sorted(changes, key=lambda pair: pair[0].time_us):
            if change.withdrawn or change.old != change.new:
                staged = StagedSeries(len(staging.series), *key, position)
                comparison.corrections.add(staging.series.setdefault(key, staged), position, change)
            else:  # somebody has made this correction already
                comparison.present["samples"] += 1
        comparison.accounts.add(Item.READINGS, Fate.READ, len(new) + len(changes))

    async def _conclude(self, privacy: Privacy) -> None:
        """Gives the series their readers, and makes their new samples a part of the plan."""
        comparison, staging = self._comparison, self._comparison.staging
        comparison.corrections.reason = REASON
        private = PrivatePlan(self._client.writer, comparison, self._timeout_seconds)
        await private.find(privacy)
        for series in staging.series.values():
            hours = [*staging.spool.staged(series.number, str(series))]
            count = sum(len(hour.lines) for hour in hours)
            if refusals := private.refusals(series, hours):
                error = refusals[0][1]
                self._refuse(series.position, private_cause_of(error), error.detail, count)
            elif count:
                staging.spool.add_outgoing(series.number, hours)
                comparison.new["samples"] += count
                comparison.series_count += 1
        state = await self._client.reads.consortium(self._timeout_seconds, allow_uncertified=False)
        await private.conclude([member.name for member in state.consortium.members])

    def _refuse(self, position: Position, cause: str, detail: str, count: int) -> None:
        self._comparison.refuse(position, cause, detail, count=count)
        self._comparison.accounts.add(Item.READINGS, Fate.REFUSED, count)


def _as_imported(
    samples: Iterable[tuple[int, Any]], corrections: Sequence[Correction]
) -> dict[bytes, list[Any]]:
    """Returns the present values of samples, by what they were before people corrected them.

    A withdrawn one is None. So an import leaves a person's correction alone.
    """
    held = defaultdict[bytes, list[Any]](list)
    for time_us, value in samples:
        held[sample_identity(time_us, value)].append(value)
    by_people = [
        sample_change
        for correction in corrections
        if correction.reason != REASON
        for sample_change in correction.changes
    ]
    for change in reversed(by_people):
        values = [None] if change.withdrawn else held[sample_identity(change.time_us, change.new)]
        if values:
            held[sample_identity(change.time_us, change.old)].append(values.pop())
    return held
