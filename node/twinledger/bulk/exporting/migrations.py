"""Finds the models under which a twin's samples were recorded, where an import must know them.

That takes the twin's whole history, so it is read only for a series that the twin's model lacks,
or that a model which the twin may have had declares otherwise. Proofs make that slow. So where no
unit is at stake, a node's word is enough that a twin was never migrated.
"""

import asyncio
from bisect import bisect_left
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import aclosing
from itertools import islice
from typing import Any, Final

from twinledger.bulk.archive.earlier_models import ModelTimeline, units_of
from twinledger.bulk.archive.manifest import Source
from twinledger.bulk.exporting.private_samples import end_of
from twinledger.bulk.exporting.snapshot import updates_between, with_needed
from twinledger.bulk.exporting.spool import SpooledTwin
from twinledger.bulk.records import EarlierModels
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.origins import SegmentOrigins
from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.reading.twin_lists import READ_AHEAD
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import sample_changes
from twinledger.client.wire import PAGE_SIZE, batch_values
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.twins.models.describing import Part, all_parts
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.series.corrections import Corrector
from twinledger.system.rpc import cancel_and_wait
from twinledger.v1.model_pb2 import Model
from twinledger.v1.twin_service_pb2 import GetHistoryRequest, GetHistoryResponse

_UNLISTED: Final = (Code.PRUNED, Code.ACCESS_DENIED, Code.CONTENT_UNAVAILABLE, Code.SERIES_ERASED)
"""Why the segments of a series may be unknown. An import then works its models out, and warns."""


class Migrations:
    """The earlier models of the twins of one export.

    Attributes:
        records: What is known of each series in doubt.
        needed: The registered models that an import needs for them.
    """

    def __init__(
        self, session: Session, reads: Reads, models: Mapping[str, Model], source: Source
    ) -> None:
        self._source = source
        self._reads = reads
        self._session = session
        self._models = models
        self._versions = defaultdict[str, list[str]](list)
        for model_id in models:
            self._versions[model_id.partition(";")[0]].append(model_id)
        self._series: dict[str, dict[str, Part]] = {}
        self._rivals: dict[tuple[str, str], set[str]] = {}
        self.records: list[EarlierModels] = []
        self.needed: set[str] = set()

    async def add(self, entries: Iterable[SpooledTwin]) -> AsyncIterator[int]:
        """Examines twins, several at a time, and yields how many are done."""
        unread = iter(entries)
        done = 0
        while tasks := [
            asyncio.create_task(self._records(twin)) for twin in islice(unread, READ_AHEAD)
        ]:
            try:
                for records in await asyncio.gather(*tasks):
                    self.records += records
            finally:
                await cancel_and_wait(*tasks)
            yield (done := done + len(tasks))

    async def _records(self, entry: SpooledTwin) -> list[EarlierModels]:
        """If a twin's history is pruned or withheld, all models in question count as needed."""
        model = entry.twin.model
        if model not in self._models:
            return []
        own = self._series_of(model)
        names = {series.name for series in entry.series} | dict(entry.private_records).keys()
        names = {name for name in names if name not in own or self._rivals_of(model, name)}
        if not names:
            return []
        has_same_units = names <= own.keys() and all(
            units_of(self._series_of(rival)[name]) == units_of(own[name])
            for name in names
            for rival in self._rivals_of(model, name)
        )
        with suppress_codes(Code.PRUNED):
            if has_same_units and not await self._may_be_migrated(entry):
                return []
            if timeline := await self._timeline(entry, names):
                records = [*timeline.records(has_all_times=True)]
                had = {record.models[start[2]] for record in records for start in record.starts}
                self.needed |= had & self._models.keys()
                return records
        self.needed.update(*(self._rivals_of(model, name) for name in names))
        return []

    async def _may_be_migrated(self, entry: SpooledTwin) -> bool:
        request = GetHistoryRequest(twin_id=entry.twin.id)

        async def attempt(node: RemoteNode, seconds: float) -> GetHistoryResponse:
            response: GetHistoryResponse = await node.twins.GetHistory(request, timeout=seconds)
            return response

        while request.after_version < entry.version:
            request.page_size = min(PAGE_SIZE, entry.version - request.after_version)
            page = (await self._session.read(attempt)).updates
            if not page or any(
                update.withheld or update.operation.HasField("migrate_twin") for update in page
            ):
                return True
            request.after_version += len(page)
        return False

    async def _timeline(self, entry: SpooledTwin, names: set[str]) -> ModelTimeline | None:
        timeline = ModelTimeline(entry.twin.id)
        withdrawn = set[tuple[str, int]]()
        migrations = list[tuple[int, int]]()
        history = updates_between(self._reads, entry.twin.id, 1, entry.version)
        async with aclosing(history) as updates:
            async for update in updates:
                if update.withheld:
                    return None
                if update.kind in ("create_twin", "migrate_twin"):
                    timeline.note_model(getattr(update.operation, update.kind).model)
                if update.kind == "migrate_twin":
                    migrations.append((update.origin.height, update.origin.index))
                for batch in update.operation.record.batches:
                    if batch.series in names:
                        timeline.note_samples(batch.series, batch.times_us)
                if (correction := update.operation.correct_samples).series in names:
                    changes = (change for change in correction.changes if change.withdraw)
                    withdrawn.update((correction.series, change.time_us) for change in changes)
        if withdrawn:
            await self._withdraw(entry, withdrawn, timeline)
        for record in (series for series in entry.private if series.name in names):
            await self._add_private(entry, record, migrations, timeline)
        return timeline

    async def _add_private(
        self,
        entry: SpooledTwin,
        record: PrivateSeries,
        migrations: list[tuple[int, int]],
        timeline: ModelTimeline,
    ) -> None:
        """A private sample has the model that its twin had when its segment was committed."""
        if not migrations:
            timeline.note_sample(record.name, 0, 0)
            return
        calls = HolderCalls(self._session, self._reads)
        pages = SeriesPages(calls, entry.twin.id, record, self._source.height)
        origins = SegmentOrigins(calls)
        try:
            async for page in pages.read(0, end_of(self._source), "samples"):
                for sample in page.samples:
                    origin = await origins.of(page.record, sample)
                    model_index = bisect_left(migrations, (origin.height, origin.index))
                    timeline.note_sample(record.name, sample.time_us, model_index)
        except LedgerError as error:
            if error.code not in _UNLISTED:
                raise
            timeline.forget(record.name)
            self.needed |= self._rivals_of(entry.twin.model, record.name)

    async def _withdraw(
        self, entry: SpooledTwin, times: set[tuple[str, int]], timeline: ModelTimeline
    ) -> None:
        """Takes out the withdrawn samples. Only their values tell those of one time apart."""
        samples = {time: list[tuple[int, Any]]() for time in times}
        model = -1
        history = updates_between(self._reads, entry.twin.id, 1, entry.version)
        async with aclosing(history) as updates:
            async for update in updates:
                model += update.kind in ("create_twin", "migrate_twin")
                for batch in update.operation.record.batches:
                    for time_us, value in zip(batch.times_us, batch_values(batch), strict=True):
                        if (batch.series, time_us) in times:
                            samples[batch.series, time_us].append((model, value))
                correction = update.operation.correct_samples
                corrector = Corrector(sample_changes(correction))
                for time_us in {change.time_us for change in correction.changes}:
                    if (key := (correction.series, time_us)) in times:
                        left = []
                        for index, value in samples[key]:
                            _, kept = corrector.apply([time_us], [value])
                            left += [(index, value) for value in kept]
                            if not kept:
                                timeline.note_withdrawal(correction.series, time_us, index)
                        samples[key] = left

    def _rivals_of(self, model_id: str, name: str) -> set[str]:
        """Returns the versions of a model, and of those it needs, that have a series otherwise."""
        if (model_id, name) not in self._rivals:
            stems = {model.id.partition(";")[0] for model in with_needed([model_id], self._models)}
            own = self._series_of(model_id).get(name)
            self._rivals[model_id, name] = {
                other
                for stem in stems
                for other in self._versions[stem]
                if (part := self._series_of(other).get(name))
                and (not own or (part.type_text, units_of(part)) != (own.type_text, units_of(own)))
            }
        return self._rivals[model_id, name]

    def _series_of(self, model_id: str) -> dict[str, Part]:
        if model_id not in self._series:
            parts = all_parts(model_id, self._models)
            self._series[model_id] = {part.path: part for part in parts if part.kind == "telemetry"}
        return self._series[model_id]
