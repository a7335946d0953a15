"""Reads the twins that events are about, with their facts, and what the importer may write."""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.lookups import ModelLibrary, as_complete_twin, existing_twins
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.records import Series
from twinledger.core.twins.series.totals import PeriodRecord, TotalsKey, chain_samples, periods_at
from twinledger.plugins.epcis.documents.facts import SERIES, Fact, is_fact, paths_of
from twinledger.plugins.epcis.documents.identifiers import label_of
from twinledger.plugins.epcis.importing.log import read_samples

FOREIGN: Final = "effects on twins that you may not change; their owner can grant that"
ELSEWHERE: Final = "effects on twins that come from another member, and that you cannot read now"
_UNORDERED: Final = "effects on twins whose earlier facts are pruned or private to others"
_RETIRED: Final = "effects on retired twins"
_HOURS_AT_ONCE: Final = 200


@dataclass(slots=True)
class Thing:
    """A twin that the ledger has, or that the import creates.

    Attributes:
        twin: None if it is new.
        model: Its registered model, if it has one.
        recorded: Its facts in the ledger.
        obstacle: Why it takes nothing, as a loss for the plan; else empty.
        fact_obstacle: Why it takes no facts, without which it gets no state; else empty.
    """

    id: str
    twin: Twin | None = None
    model: ResolvedModel | None = None
    recorded: list[Fact] = field(default_factory=list)
    obstacle: str = ""
    fact_obstacle: str = ""

    @property
    def fact_series(self) -> Series | None:
        """The series of its public facts."""
        series = self.twin.series if self.twin else ()
        return next((stored for stored in series if stored.name == SERIES), None)

    def lacks(self, slot: Slot, path: str) -> str:
        """Returns a loss for the plan if its model has no such path."""
        if self.model is None:
            return ""
        with suppress_codes(Code.MODEL_VIOLATION):
            if slot is Slot.RELATIONSHIP:
                self.model.compiled.relationship_rule(path)
            else:
                self.model.type_of(slot, path)
            return ""
        return f"values and relationships that their twin's model lacks: {path}"


class Things(dict[str, Thing]):
    """The twins of one comparison, by id."""

    def __init__(
        self, client: Client, member: str, new_model: str, timeout_seconds: float | None
    ) -> None:
        """`new_model` is that of the twins that the import creates."""
        super().__init__()
        self._client, self._timeout_seconds = client, timeout_seconds
        self.member: str = member
        self.new_model = new_model
        self._library = ModelLibrary(client.reads)
        self._with_facts: set[str] = set()
        self._denied: dict[tuple[str, str], bool] = {}

    def label(self, twin_id: str) -> str:
        """Returns the model or the free label of a twin that the import creates."""
        return self.new_model or label_of(twin_id)

    async def read(self, twin_ids: Collection[str], with_facts: Collection[str]) -> None:
        """Reads the twins of `twin_ids` that are not read yet, and the facts of `with_facts`."""
        ids = {twin_id for twin_id in twin_ids if twin_id not in self}
        twins = await existing_twins(self._client.reads, ids, ids, lambda _: None)
        models = {self.new_model, *(summary.model for summary in twins.values())}
        await self._library.load(models, self._timeout_seconds)
        for twin_id in sorted(ids):
            twin = as_complete_twin(twins.get(twin_id))
            model = self._library.get(twin.model if twin else self.new_model)
            thing = self[twin_id] = Thing(twin_id, twin, model)
            thing.obstacle = _RETIRED if twin and twin.retired else ""
            if thing.lacks(Slot.SERIES, SERIES):
                thing.fact_obstacle = f"effects on twins whose model lacks the telemetry {SERIES}"
        unread = {twin_id for twin_id in with_facts if twin_id in self} - self._with_facts
        self._with_facts |= unread
        await for_each(unread, self._read_facts)

    async def recognize(self, stated: Mapping[str, Collection[Fact]]) -> None:
        """Notes the twins that have just these facts, as in a repeat, without reading the samples.

        The digests of their hours prove that, and one call has those of many twins.
        """
        hours = defaultdict[TotalsKey, list[Fact]](list)
        for twin_id, own in stated.items():
            if (series := self[twin_id].fact_series) and series.count == len(own):
                for fact in sorted(own, key=lambda fact: fact.time_us):
                    hour = periods_at(fact.time_us)[-1]
                    hours[TotalsKey(TwinId(twin_id), SERIES, hour)].append(fact)
        keys = [*hours]
        equal = Counter[str]()
        for start in range(0, len(keys), _HOURS_AT_ONCE):
            group = {
                totals_key.encode(): totals_key
                for totals_key in keys[start : start + _HOURS_AT_ONCE]
            }
            with suppress_codes(Code.ACCESS_DENIED, Code.PROOF_TOO_LARGE):
                for key, raw in (await self._client.reads.state_records([*group])).items():
                    facts = hours[group[key]]
                    columns = (
                        [fact.time_us for fact in facts],
                        [dict(fact.entries) for fact in facts],
                    )
                    if raw and PeriodRecord.decode(raw).digest == chain_samples(
                        ZERO_HASH, *columns
                    ):
                        equal[group[key].twin_id] += len(facts)
        for twin_id in (
            twin_id for twin_id, count in equal.items() if count == len(stated[twin_id])
        ):
            self[twin_id].recorded = [*stated[twin_id]]

    async def _read_facts(self, twin_id: str) -> None:
        thing = self[twin_id]
        if not thing.twin:
            return
        if await self.is_denied(thing, f"telemetry/{SERIES}"):
            thing.fact_obstacle = FOREIGN
        if not any(private_series.name == SERIES for private_series in thing.twin.private_series):
            if not (series := thing.fact_series) or len(thing.recorded) == series.count:
                return
            if series.count == 1 and is_fact(series.value):  # the twin has its latest sample
                thing.recorded = [Fact.of(series.latest_us, series.value)]
                return
        try:
            samples = await read_samples(self._client, twin_id, SERIES)
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            samples = None
        if samples is None or any(gap.kind in ("private", "missing") for gap in samples.gaps):
            thing.fact_obstacle = thing.fact_obstacle or _UNORDERED
        thing.recorded = [Fact.of(us, value) for us, value in samples or () if is_fact(value)]

    async def may_state(self, thing: Thing, fact: Fact) -> bool:
        """Returns whether this identity may make the change that a fact stands for."""
        paths = () if fact.get("parent") else paths_of(fact)  # that changes the parents
        return not any([await self.is_denied(thing, path) for path in paths])

    async def is_denied(self, thing: Thing, path: str) -> bool:
        """Returns whether a path of another member's twin is closed to this identity."""
        if thing.twin is None or thing.twin.owner == self.member:
            return False  # if that is denied, the import should stop
        if (key := (thing.id, path)) not in self._denied:
            rights = await self._client.reads.explanation(thing.id, path, "", self._timeout_seconds)
            self._denied[key] = not any(
                decision.allowed
                for decision in rights.decisions
                if decision.permission is needed_for(path)
            )
        return self._denied[key]


def needed_for(path: str) -> Permission:
    """Returns the permission to change a path."""
    return Permission.RELATE if path.startswith("relationship/") else Permission.WRITE
