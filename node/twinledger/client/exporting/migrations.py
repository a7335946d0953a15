"""Finds the models under which a twin's samples were recorded, where an import must know them.

That takes the twin's whole history, so it is read only for a series that the twin's model lacks,
or that a model which the twin may have had declares otherwise.
"""

from collections import defaultdict
from collections.abc import Mapping
from contextlib import aclosing

from twinledger.client.exporting.snapshot import updates_between, with_needed
from twinledger.client.exporting.spool import SpooledTwin
from twinledger.client.reading.verified_reads import Reads
from twinledger.exchange.archive.earlier_models import ModelTimeline, units_of
from twinledger.exchange.records import EarlierModels
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.twins.models.describing import Part, all_parts
from twinledger.v1.model_pb2 import Model


class Migrations:
    """The earlier models of the twins of one export.

    Attributes:
        records: What is known of each series in doubt.
        needed: The registered models that an import needs for them.
    """

    def __init__(self, reads: Reads, models: Mapping[str, Model]) -> None:
        self._reads = reads
        self._models = models
        self._versions = defaultdict[str, list[str]](list)
        for model_id in models:
            self._versions[model_id.partition(";")[0]].append(model_id)
        self._series: dict[str, dict[str, Part]] = {}
        self._rivals: dict[tuple[str, str], set[str]] = {}
        self.records: list[EarlierModels] = []
        self.needed: set[str] = set()

    async def add(self, entry: SpooledTwin) -> None:
        """Examines a twin. If its history is pruned or withheld, all models in question count."""
        model = entry.twin.model
        if model not in self._models:
            return
        names = {
            it.name
            for it in entry.series
            if it.name not in self._series_of(model) or self._rivals_of(model, it.name)
        }
        if not names:
            return
        if (timeline := await self._timeline(entry, names)) is None:
            self.needed.update(*(self._rivals_of(model, name) for name in names))
            return
        for record in timeline.records(has_all_times=True):
            self.records.append(record)
            self.needed |= {record.models[it[2]] for it in record.starts} & self._models.keys()

    async def _timeline(self, entry: SpooledTwin, names: set[str]) -> ModelTimeline | None:
        timeline = ModelTimeline(entry.twin.id)
        with suppress_codes(Code.PRUNED):
            history = updates_between(self._reads, entry.twin.id, 1, entry.version)
            async with aclosing(history) as updates:
                async for update in updates:
                    if update.withheld:
                        return None
                    if update.kind in ("create_twin", "migrate_twin"):
                        timeline.note_model(getattr(update.operation, update.kind).model)
                    for batch in update.operation.record.batches:
                        if batch.series in names:
                            timeline.note_samples(batch.series, batch.times_us)
            return timeline
        return None

    def _rivals_of(self, model_id: str, name: str) -> set[str]:
        """Returns the versions of a model, and of those it needs, that have a series otherwise."""
        if (model_id, name) not in self._rivals:
            stems = {each.id.partition(";")[0] for each in with_needed([model_id], self._models)}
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
            self._series[model_id] = {it.path: it for it in parts if it.kind == "telemetry"}
        return self._series[model_id]
