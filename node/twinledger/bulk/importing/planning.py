"""Compares staged data with the ledger, and describes the outcome as a plan."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from twinledger.bulk.importing.answers import answers_for
from twinledger.bulk.importing.comparison import Comparison, Write, label_advice
from twinledger.bulk.importing.designs.attachment import Attachment, plan_attachment
from twinledger.bulk.importing.designs.steps import Revisions
from twinledger.bulk.importing.format_planner import Client, FormatPlanner
from twinledger.bulk.importing.graph.relationships import RelationshipComparison
from twinledger.bulk.importing.graph.twins import TwinComparison, bare_entry
from twinledger.bulk.importing.lookups import ModelLibrary, existing_twins
from twinledger.bulk.importing.new_twins import doubtful_twins
from twinledger.bulk.importing.plan import (
    Choices,
    ImportCounts,
    ImportPlan,
    OnConflict,
    ProgressCallback,
)
from twinledger.bulk.importing.private_content import ContentComparison, PrivateWrite
from twinledger.bulk.importing.refused_file import write_refusals
from twinledger.bulk.importing.rights import RightsComparison
from twinledger.bulk.importing.samples.comparison import SampleComparison
from twinledger.bulk.importing.samples.first_samples import first_samples
from twinledger.bulk.importing.samples.recorded_hours import RecordedHours
from twinledger.bulk.importing.samples.routing import Router
from twinledger.bulk.importing.samples.second_names import find_second_names
from twinledger.bulk.importing.simulations import Simulations
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.properties import is_label
from twinledger.bulk.records import Fate, Item, Position, TwinEntry, advising
from twinledger.client.connection.session import Session
from twinledger.client.models import packed, parse_documents
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.twin_lists import model_parents
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.sending.packing import Cost
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.namespaces import require_namespaces
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.twins.models.describing import difference
from twinledger.core.twins.models.naming import AmbiguousModel, ModelNames, is_free_label
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.system.warning import redirected
from twinledger.v1.model_pb2 import Model

if TYPE_CHECKING:
    from twinledger.bulk.importing.samples import private as private_module
    from twinledger.client.rule_text import coverage
else:
    private_module = deferred("twinledger.bulk.importing.samples.private")
    coverage = deferred("twinledger.client.rule_text.coverage")


_NAMED_MODELS_MAX: Final = 50
_TURN: Final = 100
"""The twins between two turns of the event loop, which serve Ctrl-C and a mirror's requests."""
_UNTYPED: Final = " (a free label cannot be added later; for a type such as Pump, add --model)"
_PROPERTIES: Final = "readers are for samples; every member would see the properties in the files"
_PUBLISH: Final = "Leave them out, or add --public: the samples stay private. Nothing was recorded."
_OTHER_MODEL: Final = "the model is registered with other content, and models never change"


@dataclass(frozen=True, slots=True)
class Request:
    """The data of an import, and the choices that were made for it.

    Attributes:
        model: The model of the twins that only samples name.
        labels: The types that stand for no model, whatever their names; `*` for all.
        format_planner: The planner of a format's own entries. `staging` then has only remarks.
    """

    staging: Staging
    model: str
    choices: Choices
    labels: tuple[str, ...] = ()
    format_planner: FormatPlanner | None = None


@dataclass(frozen=True, slots=True)
class Work:
    """The private part of a plan: its data and its prepared writes.

    Attributes:
        chain_id: The ledger that it was made for.
        change_token: The journal's `change_token` from before the ledger was read.
        height: The ledger's height at that time.
        models: The operations that register models, for each transaction.
    """

    request: Request
    chain_id: bytes
    change_token: str
    height: int
    models: list[list[Write]]
    comparison: Comparison
    attachments: list[Attachment]
    private_writes: list[PrivateWrite]

    def write_refused(self, path: Path) -> None:
        """See `ImportPlan.write_refused`."""
        staging = self.comparison.staging
        refusals = staging.spool.refusals()
        if staging.private or self.request.choices.privacy.is_asked:  # no erasure reaches the file
            refusals = (refusal._replace(detail="", cells=()) for refusal in refusals)
        write_refusals(path, refusals)


def counter(progress: ProgressCallback | None, stage: str, total: int) -> Callable[[int], None]:
    """Begins a stage, and returns the function that counts its items."""
    done = 0

    def note(count: int) -> None:
        nonlocal done
        done += count
        if progress is not None:
            progress(stage, done, total)

    note(0)
    return note


class Planner:
    """Makes one plan."""

    def __init__(
        self,
        session: Session,
        writer: Writer,
        reads: Reads,
        request: Request,
        timeout_seconds: float | None,
    ) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads
        self._request = request
        self._staging = request.staging
        self._timeout_seconds = timeout_seconds
        self._client = Client(session, writer, reads)
        self._simulations = Simulations(session, writer, timeout_seconds)
        self._files: list[Attachment] = []
        self._private_writes: list[PrivateWrite] = []

    async def plan(self, change_token: str, progress: ProgressCallback | None) -> ImportPlan:
        """Returns the plan. What the SDK would warn of becomes a part of it."""
        warnings: list[Finding] = []
        with redirected(warnings.append):
            # The comparison must see the writes that other nodes have acknowledged.
            height = await self._session.linearize(self._timeout_seconds)
            client, format_planner = self._client, self._request.format_planner
            if format_planner:
                self._staging = self._request.staging.remarks_only(self._session.time.now_us)
                await format_planner.stage(client, self._staging)
            models, comparison = await self._compare(progress)
            if format_planner:
                await format_planner.compare(client, comparison)
            await self._simulations.run(comparison, [write for model in models for write in model])
        request, staging = self._request, self._staging
        accounts = comparison.accounts
        accounts.add(Item.READINGS, Fate.NEW, comparison.new["samples"])
        accounts.add(Item.READINGS, Fate.PRESENT, comparison.present["samples"])
        accounts.add(Item.READINGS, Fate.CORRECTIONS, comparison.corrections.count)
        plan = ImportPlan(
            notes=(
                *staging.notes,
                *first_samples(comparison),
                *comparison.notes,
                *comparison.unit_notes(),
            ),
            new=ImportCounts(**comparison.new + Counter(corrections=comparison.corrections.count)),
            present=ImportCounts(**comparison.present),
            series=comparison.series_count,
            gaps=staging.gaps,
            repeats=comparison.repeats,
            conflicts=comparison.conflicts.grouped(),
            refusals=comparison.refusals.grouped(),
            losses=dict(comparison.losses),
            warnings=tuple(dict.fromkeys([*comparison.warnings, *warnings])),
            on_conflict=request.choices.on_conflict,
            skip_refused=request.choices.skip_refused,
            _work=Work(
                request,
                self._session.chain_id,
                change_token,
                height,
                models,
                comparison,
                self._files,
                self._private_writes,
            ),
            corrections=comparison.corrections.examples(),
            allow_commands=request.choices.allow_commands,
            accounts=accounts.totals(),
            merged=accounts.listed(Fate.MERGED),
            left_out=accounts.listed(Fate.LEFT_OUT),
            shortened=dict(staging.naming.shortened),
            revisions=tuple(comparison.revisions),
        )
        return replace(plan, answers=answers_for(plan, comparison.remedies))

    async def _compare(
        self, progress: ProgressCallback | None
    ) -> tuple[list[list[Write]], Comparison]:
        """Returns the transactions that register models, and the comparison of all the rest."""
        staging, reads, choices = self._staging, self._reads, self._request.choices
        state = await reads.consortium(self._timeout_seconds, allow_uncertified=False)
        agreed, now_us = state.consortium, self._session.time.now_us
        requires_models = bool(agreed.rules.require_models)
        changed, named = _changed_and_named_twins(staging)
        total = len(named) + len(staging.twins) + len(staging.relationships) + staging.sample_count
        note = counter(progress, "Comparing", total)

        # 1. Read what the ledger has.
        models: Sequence[Model] = ()
        if staging.documents:
            models = await parse_documents(reads, staging.documents, self._timeout_seconds)
        existing = await existing_twins(reads, named, changed, note)
        designs = Revisions(self._client, staging, existing, self._timeout_seconds)
        await designs.read(choices.design, agreed.limits.max_relationships)
        comparison = Comparison(
            staging, agreed.limits, choices.on_conflict, existing, ModelLibrary(reads)
        )
        comparison.protocol = state.protocol_in_force
        comparison.compared_at_us = now_us
        comparison.is_public = choices.public

        # 2. Settle which twins there are, their models, and which series are private.
        new_models = await self._new_models(comparison, models, agreed)
        implied = self._implied_twins(comparison)
        entries = staging.twins | implied
        designs.fit_entries(comparison, entries)
        model_ids = await self._load_models(comparison, entries, models)
        router = await self._find_routes(comparison, new_models, requires_models=requires_models)
        new_twins = {twin_id: entries[twin_id] for twin_id in entries.keys() - existing.keys()}
        private = await self._find_private(comparison, _models_of(new_twins, model_ids))
        doubts = await doubtful_twins(
            self._session, comparison, new_twins, choices, self._timeout_seconds
        )
        self._note_implied(comparison, [twin_id for twin_id in implied if twin_id not in doubts])

        # 3. Plan the writes.
        twins = TwinComparison(comparison, model_ids, doubts, requires_models=requires_models)
        await self._compare_twins(twins, entries, note)
        await self._compare_relationships(designs, comparison, note)
        await self._compare_samples(comparison, state, private, note)
        router.plan_writes()
        await self._compare_rights_and_content(comparison, agreed)
        return [*_model_writes(new_models, comparison)], comparison

    async def _load_models(
        self, comparison: Comparison, entries: dict[str, list[TwinEntry]], models: Sequence[Model]
    ) -> dict[str, str]:
        """Loads the models of all twins into the comparison's library, and returns `_model_ids`."""
        labels = {entry.model for of_twin in entries.values() for entry in of_twin}
        model_ids = await self._model_ids(comparison, entries, models)
        needed = {*labels, *model_ids.values(), *comparison.models.values()}
        await comparison.library.load(needed, self._timeout_seconds)
        return model_ids

    async def _find_routes(
        self, comparison: Comparison, new_models: Sequence[Model], *, requires_models: bool
    ) -> Router:
        """Finds the earlier models that exported twins must pass through to take their samples."""
        router = Router(comparison, self._simulations.is_denied, requires_models=requires_models)
        if router.has_work:
            registered = await model_parents(PlainReads(self._session))
            await router.find(
                [*registered, *(model.id for model in new_models)], self._timeout_seconds
            )
        return router

    async def _compare_twins(
        self,
        twins: TwinComparison,
        entries: dict[str, list[TwinEntry]],
        note: Callable[[int], None],
    ) -> None:
        """Plans the creations and updates of all twins, and then their retirements."""
        async for twin_id, of_twin in _in_turns(entries.items(), note, len(self._staging.twins)):
            twins.add(twin_id, of_twin)
        for twin_id, of_twin in entries.items():
            if retired := next((entry for entry in of_twin if entry.retired), None):
                twins.add_retirement(twin_id, retired)

    async def _compare_relationships(
        self, designs: Revisions, comparison: Comparison, note: Callable[[int], None]
    ) -> None:
        """Plans the relationships, concludes the building models, and warns of crowded targets."""
        relationships = RelationshipComparison(comparison)
        steps = designs.relationships(comparison, relationships)
        async for step in _in_turns(steps, note, len(self._staging.relationships)):
            step()
        await self._conclude(designs, comparison)
        await relationships.warn_of_hubs(self._session, self._timeout_seconds)

    async def _compare_rights_and_content(self, comparison: Comparison, agreed: Consortium) -> None:
        client, choices = self._client, self._request.choices
        if self._staging.private_entries:
            self._session.check_private_write()
            content = ContentComparison(client, comparison, choices, self._timeout_seconds)
            self._private_writes = await content.run()
        if self._staging.rights:
            members = [member.name for member in agreed.members]
            await RightsComparison(client, comparison, members, self._timeout_seconds).run()

    async def _conclude(self, designs: Revisions, comparison: Comparison) -> None:
        designs.conclude(comparison)
        for revision in designs.revisions:
            if file := await plan_attachment(
                self._client,
                comparison,
                revision,
                self._request.choices.attach_for,
                self._timeout_seconds,
            ):
                self._files.append(file)

    async def _find_private(
        self, comparison: Comparison, new_models: Mapping[str, str]
    ) -> private_module.PrivatePlan | None:
        """Returns the plan of the private series, or None if the ledger's protocol has none."""
        asked = self._request.choices.privacy
        if Feature.PRIVATE_SERIES.is_in(comparison.protocol):
            private = private_module.PrivatePlan(self._writer, comparison, self._timeout_seconds)
            await private.find(asked, new_models)
            return private
        if asked.is_asked or any(series.was_private for series in self._staging.series.values()):
            raise Feature.PRIVATE_SERIES.missing()
        return None

    async def _compare_samples(
        self,
        comparison: Comparison,
        state: ConsortiumState,
        private: private_module.PrivatePlan | None,
        note: Callable[[int], None],
    ) -> None:
        staging, choices = self._staging, self._request.choices
        if choices.privacy.is_asked and _has_properties(comparison) and not choices.public:
            comparison.stop = LedgerError(
                Code.BAD_REQUEST, _PROPERTIES, fields={"options": "public"}, next_step=_PUBLISH
            )
        comparison.corrections.reason = choices.reason
        recorded = RecordedHours(
            comparison,
            self._session,
            self._reads,
            Feature.CORRECTIONS.is_in(state.protocol_in_force),
        )
        second_names = await find_second_names(comparison, recorded, private)
        samples = SampleComparison(comparison, recorded, note, second_names, private)
        for series in staging.series.values():
            await samples.add(series)
        if private:
            await private.conclude([member.name for member in state.consortium.members])

    async def _new_models(
        self, comparison: Comparison, models: Sequence[Model], agreed: Consortium
    ) -> list[Model]:
        """Returns the models to register. Where an id is taken, the ledger's model counts."""
        if not models:
            return []
        registered = await self._reads.models([model.id for model in models], self._timeout_seconds)
        new = [model for model in models if model.id not in registered]
        comparison.library.add(new)
        comparison.new["models"] = len(new)
        for model in (model for model in models if model.id in registered):
            if (known := registered[model.id].model) == model:
                comparison.present["models"] += 1
                continue
            detail = f"yours {difference(known, model)}"
            if comparison.on_conflict is OnConflict.WRITE:
                comparison.refuse(Position(model.id), _OTHER_MODEL, detail)
            else:
                comparison.conflict(Position(model.id), _OTHER_MODEL, detail)
        if comparison.present["models"] < len(registered):
            await comparison.library.load((), self._timeout_seconds)
            for model in new:  # it raises for one that does not fit the ledger's version
                comparison.library.get(model.id)
        if new:
            member = names.member_of(self._writer.sender.signer().identity)
            try:
                require_namespaces(agreed, member, [model.id for model in new])
            except LedgerError as error:  # the rest of the plan is worth seeing before a vote
                comparison.denial = error.detail
        return new

    def _implied_twins(self, comparison: Comparison) -> dict[str, list[TwinEntry]]:
        """Returns entries for the twins that are to be created although no file describes them."""
        staging, model = self._staging, self._request.model
        wanted = [(series.twin_id, series.position, model) for series in staging.series.values()]
        creates = self._request.choices.create_missing
        for (source, _, target), position in staging.relationships.items():
            ends = (
                twin_id for twin_id in (source, target) if creates or twin_id in staging.stand_ins
            )
            wanted += ((end, position, "") for end in ends)
        implied: dict[str, list[TwinEntry]] = {}
        for twin_id, position, its_model in wanted:
            is_known = twin_id in staging.twins or twin_id in comparison.existing
            if not (is_known or twin_id in staging.refused_twins):
                entry = staging.stand_ins.get(twin_id) or bare_entry(position, twin_id, its_model)
                implied.setdefault(twin_id, [entry])
        return implied

    def _note_implied(self, comparison: Comparison, twin_ids: Sequence[str]) -> None:
        if not twin_ids:
            return
        with_samples = {twin_id for twin_id, _ in self._staging.series}
        is_untyped = not self._request.model and not with_samples.isdisjoint(twin_ids)
        listed = abbreviated_list([*map(twin_name, twin_ids)])
        hint = _UNTYPED if is_untyped else ""
        comparison.notes.insert(0, f"not in the ledger yet, and created empty: {listed}{hint}")

    async def _model_ids(
        self, comparison: Comparison, entries: dict[str, list[TwinEntry]], models: Sequence[Model]
    ) -> dict[str, str]:
        """Returns what to write for each model that a file names otherwise than the ledger does."""
        labels = {
            entry.model
            for twin_id, of_twin in entries.items()
            for entry in of_twin
            if is_free_label(entry.model) and entry.model != comparison.models.get(twin_id)
        }
        stored = {
            twin_entry.model
            for of_twin in entries.values()
            for twin_entry in of_twin
            if twin_entry.has_stored_model
        }
        free = labels if "*" in self._request.labels else {*self._request.labels, *stored}
        new_ids = [model.id for model in models]
        names = await self._writer.planner.resolver.names(labels - free, new_ids=new_ids)
        model_ids = {}
        for label in sorted(labels):
            model = label if label in free else _resolve_label(names, label)
            if not is_label(model):
                with suppress_codes(Code.BAD_TWIN_ID):  # the twin is then refused for its model
                    model = self._staging.naming.twin_id(model)
            if model != label:
                model_ids[label] = model
        for label, model_id in islice(model_ids.items(), _NAMED_MODELS_MAX):
            note = f"the model {label} is written as {model_id}"
            if model_id.startswith(CHECKED_PREFIX):
                note = advising(f"{note}; {label_advice(label)}", "label", weight=Weight.NOTE)
            comparison.notes.append(note)
        return model_ids


def _changed_and_named_twins(staging: Staging) -> tuple[set[str], set[str]]:
    """Returns the twins that the files may change, and those with all others that they name."""
    changed = {*staging.twins, *(twin_id for twin_id, _ in staging.series)}
    changed.update(source for source, _, _ in staging.relationships)
    named = changed.union(target for _, _, target in staging.relationships)
    for entries in staging.twins.values():
        named.update(entry.successor for entry in entries if entry.successor)
    return changed, named


def _resolve_label(names: ModelNames, label: str) -> str:
    """Returns what a type in a file stands for, or raises BAD_MODEL with the option that helps."""
    try:
        return names.resolve(label)
    except AmbiguousModel as error:
        step = f"Name the model by its id. Otherwise, {label_advice(label)}."
        raise LedgerError(
            error.code, message=error.message, fields={"options": "label"}, next_step=step
        ) from None


def _models_of(
    twins: Mapping[str, Sequence[TwinEntry]], model_ids: Mapping[str, str]
) -> dict[str, str]:
    """Returns the model of each twin. One whose entries name several is refused later."""
    labels = {twin_id: max(entry.model for entry in entries) for twin_id, entries in twins.items()}
    return {twin_id: model_ids.get(label, label) for twin_id, label in labels.items()}


def _has_properties(comparison: Comparison) -> bool:
    """Returns whether the files have values other than samples."""
    entries = (entry for entries in comparison.staging.twins.values() for entry in entries)
    return bool(comparison.staging.described) or any(
        entry.reported or entry.desired for entry in entries
    )


def _model_writes(models: Sequence[Model], comparison: Comparison) -> Iterator[list[Write]]:
    for transaction in packed(models, comparison.limits):
        yield [
            Write(
                operation.SerializeToString(),
                Cost(0, 0),
                "models",
                1,
                (),
                Position(operation.register_model.model.id),
            )
            for operation in transaction
        ]


async def _in_turns[Each](
    items: Iterable[Each], note: Callable[[int], None], count: int
) -> AsyncIterator[Each]:
    """Yields items, and counts the first `count` of them."""
    noted = 0
    for number, item in enumerate(items, start=1):
        yield item
        if number % _TURN == 0 and number <= count:
            note(number - noted)
            noted = number
            await asyncio.sleep(0)
    note(count - noted)
