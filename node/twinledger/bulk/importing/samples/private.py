"""Plans the private series of an import: which they are, their readers, and what they have.

Their values stay in this process until they are staged. So no simulation or rehearsal sees them.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import StagedSeries
from twinledger.bulk.records import keep_cell
from twinledger.client.delivery.dividing import Series
from twinledger.client.delivery.loads import Run
from twinledger.client.delivery.private.binding import Binder, bind_operations, notes_of
from twinledger.client.delivery.private.choosing import Chooser
from twinledger.client.delivery.private.sorting import NO_MODELS, Sorter, under_other_terms
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.private_series.reading import latest
from twinledger.client.reading.series.corrected_hours import FormerSamples
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.samples import Samples, checked_samples
from twinledger.client.sending.write_terms import Binding, KnownTerms, SeriesTerms, by_twin
from twinledger.client.series_reads import SeriesReader
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import member_of
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.private.collections import collection_id, named_holders
from twinledger.core.twins.private.defaults import decode_private_models, private_models_key
from twinledger.core.twins.private.retention import audience
from twinledger.system.warning import redirected

_LISTED_MAX: Final = 8


class StoredSamples(NamedTuple):
    """The ledger's samples of a private series, in the hours of an import.

    Attributes:
        by_hour: Its samples, by the start of their hour.
        former: The samples that corrections have taken out.
        unseen: The periods that may have further samples.
    """

    by_hour: dict[int, list[tuple[int, Any]]]
    former: FormerSamples
    unseen: list[range]


def unseen_periods(samples: Samples) -> list[range]:
    """Returns the gaps of a read in which recording a sample again could count it twice."""
    return [
        range(gap.from_us, gap.to_us) for gap in samples.gaps if gap.kind in ("private", "missing")
    ]


def _runs(series: StagedSeries, hours: list[Hour]) -> Iterator[Run]:
    for hour in hours:
        samples = checked_samples(hour.times_us, hour.values)
        yield Run(series.twin_id, series.path, samples, range(len(hour.lines)))


class PrivatePlan:
    """The private series of one comparison. It lists them in `Staging.private`."""

    def __init__(
        self, writer: Writer, comparison: Comparison, timeout_seconds: float | None
    ) -> None:
        self._writer = writer
        self._comparison = comparison
        self._timeout_seconds = timeout_seconds
        self._staging = comparison.staging
        self._member = member_of(writer.sender.signer().identity)
        self._known = KnownTerms(
            writer.session, timeout_seconds, writer.sender.co_authors, binds=True
        )
        self._needed: dict[Series, Binding] = {}
        self._with_new = set[Series]()
        self._with_samples: dict[str, set[str]] = {}
        self._counts = Counter[tuple[tuple[str, ...], int]]()

    async def find(self, asked: Privacy, new_models: Mapping[str, str] | None = None) -> None:
        """Decides which series are private.

        Before the twins are compared, `new_models` must give the model of each new one.
        """
        staging = self._staging
        if asked.is_asked or any(
            staged_series.was_private for staged_series in staging.series.values()
        ):
            self._writer.session.check_private_write()
        await self._known.refresh(by_twin(staging.series))
        staging.seen_height = staging.seen_height or self._known.height
        await self._foresee(self._planned_models() if new_models is None else new_models)
        for key, series in staging.series.items():
            if asked.is_asked or series.was_private or self._terms(series).is_private:
                staging.private.add(key)
                is_named = asked.keep_days is not None or not series.retentions
                series.keep_days = asked.keep_days if is_named else self._carried_days(series)
        staging.privacy = asked.enforced

    def _planned_models(self) -> dict[str, str]:
        """Returns the model of each twin that the comparison has planned to create."""
        models, existing = self._comparison.models, self._comparison.existing
        return {twin_id: model for twin_id, model in models.items() if twin_id not in existing}

    def _carried_days(self, series: StagedSeries) -> int | None:
        """Returns an export's retention, unless the ledger has one. Warns if they differ."""
        terms = self._terms(series)
        carried = None
        binding = terms.latest or terms.next
        days = binding.keep_days if binding else 0
        if not (days or terms.bindings):
            carried = days = min(filter(None, series.retentions), default=0)
        if series.retentions != {days} and len(self._comparison.warnings) < _LISTED_MAX:
            had = sorted(
                "none" if retention is None else keep_cell(retention)
                for retention in series.retentions
            )
            text = f"the retention of {series} is {keep_cell(days)} here, but the export names"
            text += f" {' and '.join(had[:_LISTED_MAX])}."
            self._comparison.warnings.append(
                Finding(Code.READERS_DIFFER, text, twin=series.twin_id)
            )
        return carried or None

    async def _foresee(self, new_models: Mapping[str, str]) -> None:
        """Gives the twins that the import creates the terms that they will have."""
        raw = None
        with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
            raw = new_models and await self._writer.reads.state_record(
                private_models_key(self._member)
            )
        defaults = decode_private_models(raw) if isinstance(raw, bytes) else {}
        for twin_id in self._known.twins.keys() & new_models.keys():
            route = self._staging.routes.get(twin_id)
            series = self._known.twins[twin_id].series
            model = self._comparison.library.get(route.model if route else new_models[twin_id])
            names = [fleet_name(new_models[twin_id])]
            names += [model_id for model_id in defaults if model and model.compiled.is_a(model_id)]
            default = next((defaults[name] for name in names if name in defaults), None)
            readers, days = (default.readers, default.keep_days) if default else ((), 0)
            for name, terms in series.items():
                if terms.next and terms.next.refusal == Code.TWIN_NOT_FOUND:
                    new = terms.next._replace(owner=self._member, readers=readers, keep_days=days)
                    new = new._replace(
                        collection=collection_id(new.owner, readers, days), refusal=""
                    )
                    series[name] = replace(terms, is_private=bool(default), next=new, manages=True)

    def _terms(self, series: StagedSeries) -> SeriesTerms:
        return self._known.twins[series.twin_id].series[series.path]

    @property
    def _chooser(self) -> Chooser:
        staging = self._staging
        return Chooser(staging.privacy, self._member, self._known.subjects, staging.seen_height)

    def _chooser_of(self, series: StagedSeries) -> Chooser:
        privacy = self._staging.privacy._replace(keep_days=series.keep_days)
        return self._chooser._replace(privacy=privacy)

    def may_be_oversight(self, series: StagedSeries) -> bool:
        """Returns whether a file would begin a public series on a twin with private ones."""
        has_private = bool(self._known.twins[series.twin_id].number)
        return has_private and self._terms(series).is_new_and_public

    def is_bound(self, series: StagedSeries) -> bool:
        """Returns whether a series may have private samples."""
        return bool(self._terms(series).bindings)

    async def has_samples(self, series: StagedSeries) -> bool:
        """Returns whether a series has a private sample that this identity can read."""
        twin = as_complete_twin(self._comparison.existing.get(series.twin_id))
        if not (twin and self.is_bound(series)):
            return False
        if twin.id not in self._with_samples:
            with redirected(lambda _: None):
                with_samples = await latest.with_latest(
                    self._writer.session,
                    self._writer.reads,
                    twin,
                    self._timeout_seconds,
                    is_past=False,
                )
                samples = with_samples.private_latest
            self._with_samples[twin.id] = {
                sample.name for sample in samples if sample.time_us is not None
            }
        return series.path in self._with_samples[twin.id]

    async def held(self, series: StagedSeries, hours: list[Hour]) -> StoredSamples:
        """Reads a bound series in the span of `hours`, which are sorted."""
        span = range(hours[0].times_us[0], hours[-1].times_us[-1] + 1)
        reader = SeriesReader(self._writer.session, self._writer.reads, series.twin_id, series.path)
        start_time = Timestamp(span.start)
        end_time = Timestamp(span.stop)
        try:
            with redirected(lambda _: None):
                samples = await reader.samples(start_time, end_time)
                former = self._staging.former(await reader.corrections(start_time, end_time))
        except LedgerError as error:
            if error.code not in (Code.SERIES_ERASED, Code.SERIES_IS_PRIVATE):
                raise
            return StoredSamples(
                {}, FormerSamples(), [span] if error.code is Code.SERIES_IS_PRIVATE else []
            )
        by_hour = defaultdict[int, list[tuple[int, Any]]](list)
        for sample in samples:
            by_hour[hour_of(sample[0])].append(sample)
        return StoredSamples(by_hour, former, unseen_periods(samples))

    def under_other_terms(
        self, series: StagedSeries, hours: list[Hour]
    ) -> list[tuple[Run, LedgerError]]:
        """Returns the samples to which the named terms do not apply, as `refusals` does."""
        return [*under_other_terms(self._known, self._chooser_of(series), _runs(series, hours))]

    def refusals(self, series: StagedSeries, hours: list[Hour]) -> list[tuple[Run, LedgerError]]:
        """Returns the new samples that would not count. Their sources are their indexes."""
        # The comparison has fitted each value, to the model that its twin will have by then.
        sorter = Sorter(self._known, self._chooser_of(series), NO_MODELS)
        sorter.add(_runs(series, hours))
        self._needed |= sorter.needed
        if hours:
            self._with_new.add((series.twin_id, series.path))
        for parcel in sorter.parcels():
            self._counts[parcel.binding.standing_readers, parcel.binding.keep_days] += sum(
                len(run.sources) for run in parcel.runs
            )
        return [*sorter.refused]

    async def conclude(self, members: Collection[str]) -> None:
        """Says who gets the samples, and stops the plan if a series cannot be bound."""
        comparison = self._comparison
        binds = bind_operations(self._needed)
        for terms, count in self._counts.most_common():
            comparison.notes.append(
                f"private, for {audience(*terms)}: {count:,} of the new samples"
            )
        if self._counts:
            comparison.notes.append(
                "every member sees the twins, their relationships and the names of their series"
            )
        comparison.warnings += notes_of(binds, self._known)[:_LISTED_MAX]
        complete = map(self._staging.series.__getitem__, self._staging.private - self._with_new)
        unheeded = (
            self._chooser.unused_reader_warnings(self._terms(series), series.twin_id)
            for series in complete
        )
        comparison.warnings += sorted(finding for findings in unheeded for finding in findings)[
            :_LISTED_MAX
        ]
        binder = Binder(self._writer, self._timeout_seconds, is_strict=True)
        new = self._planned_models()
        await binder.plan(binds, new)
        await binder.check_identities(self._staging.privacy.readers)
        if not binder.failures:  # a twin that is yet to be made or migrated cannot be tried
            await binder.try_out(skipped=new.keys() | self._staging.routes.keys())
        comparison.stop = comparison.stop or next(iter(binder.failures.values()), None)
        readers = {reader for binding in self._needed.values() for reader in binding.readers}
        if unknown := sorted(named_holders(readers).difference(members)):
            step = "Name other readers with --for. Nothing was recorded."
            comparison.stop = LedgerError(Code.MEMBER_NOT_FOUND, unknown[0], next_step=step)
