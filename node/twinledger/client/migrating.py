"""Migrates a twin: lists what it holds, tries again if that changes, and explains a misfit.

The ledger's refusal has room for one part that does not fit, so the others are found here, with the
same checks. Execution knows no units: that none changes under a stored value is checked only here.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.models import Models
from twinledger.client.operations import Change, Operation
from twinledger.client.plans.fitting import may_have_names, with_enum_values
from twinledger.client.plans.objects import reshaped
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import ChangedProperty, Twin
from twinledger.client.sending.sender import Sender
from twinledger.client.wire import PropertyValue
from twinledger.credentials.identity import Identity
from twinledger.inputs.fitting import RelationshipTypes
from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.frozen import frozen
from twinledger.ledger.names import Section
from twinledger.ledger.untrusted import printable
from twinledger.twins.access_rules import RELATIONSHIPS
from twinledger.twins.models import CompiledModel
from twinledger.twins.models.describing import Part, parts_by_path, unit_at
from twinledger.twins.models.records import CHECKED_PREFIX, compiled_key, decode_compiled
from twinledger.twins.records import Action
from twinledger.v1 import operation_pb2

_ATTEMPTS: Final = 5
_SPARE_BYTES: Final = 1_024
"""With an eighth of their size, the room for values to grow until the migration is in a block."""


@frozen
class Misfit:
    """A part of a twin that a model does not allow.

    Attributes:
        key: The part, such as `reported/flow` or `relationship/feeds/tank-1`.
        rule: What the model demands.
    """

    key: str
    rule: str


class DoesNotFit(LedgerError):  # noqa: N818 - named like its code
    """A migration had no effect, or would have none, because parts of the twin do not fit.

    Attributes:
        misfits: All of those parts, each with the first rule that it breaks.
    """

    def __init__(self, misfits: Sequence[Misfit]) -> None:
        lines = "".join(f"\n    {printable(f'{each.key}: {each.rule}')}" for each in misfits)
        super().__init__(Code.TWIN_DOES_NOT_FIT, lines)
        self.misfits: tuple[Misfit, ...] = tuple(misfits)


@dataclass(frozen=True, slots=True, kw_only=True)
class Migration:
    """One call of `twins.migrate`."""

    sender: Sender
    reads: Reads
    twin_id: str
    model: str
    changes: Sequence[Change]
    unrelate: Sequence[tuple[str, str]]
    authors: Sequence[Identity]
    timeout_seconds: float | None

    async def run(self, *, dry_run: bool) -> TransactionReceipt | Simulation:
        """Submits or simulates the migration, again while the twin's lists change under it."""
        attempts_left = _ATTEMPTS
        while True:
            attempts_left -= 1
            twin = await self._twin(self.twin_id)
            if await self._changed_units(twin):
                raise DoesNotFit(await self._misfits())
            transaction = await self._operations(twin)
            try:
                return await (self._simulate if dry_run else self._submit)(transaction)
            except Rejected as rejected:
                if rejected.code is Code.TWIN_DOES_NOT_FIT and (misfits := await self._misfits()):
                    raise DoesNotFit(misfits) from rejected
                is_outdated = rejected.code in (Code.MIGRATION_OUTDATED, Code.VERSION_MISMATCH)
                if not is_outdated or not attempts_left:
                    raise

    async def _simulate(self, transaction: Sequence[Operation]) -> Simulation:
        own = self.sender.signer().identity
        others = [each.name for each in self.authors if each.name != own]
        return await self.sender.simulate(transaction, self.timeout_seconds, others)

    async def _submit(self, transaction: Sequence[Operation]) -> TransactionReceipt:
        return await self.sender.commit_all(transaction, self.timeout_seconds, self.authors)

    async def _twin(self, twin_id: str) -> Twin:
        return await self.reads.twin(twin_id, self.timeout_seconds)

    async def _operations(self, twin: Twin) -> list[Operation]:
        migration = Operation(
            migrate_twin=operation_pb2.MigrateTwin(
                twin_id=self.twin_id, model=self.model, changes=self.changes
            )
        )
        if may_have_names(migration) and self.model.startswith(CHECKED_PREFIX):
            with suppress_codes(Code.MODEL_NOT_FOUND):  # the ledger rejects that
                migration = with_enum_values(migration, await self._parts(self.model))
        removals = [operations.unrelate(self.twin_id, *each) for each in self.unrelate]
        transaction = reshaped([*removals, migration], self.twin_id, twin)
        message = transaction[-1].migrate_twin
        values = self._values_after(twin, message.changes)
        size = sum(len(encode(value)) for value in values.values())
        message.properties.extend(sorted(f"{section}/{path}" for section, path in values))
        message.relationships.extend(sorted(map("/".join, self._relationships_after(twin))))
        message.value_bytes = size + size // 8 + _SPARE_BYTES
        return transaction

    def _values_after(
        self, twin: Twin, changes: Sequence[Change]
    ) -> dict[tuple[Section, str], PropertyValue]:
        values: dict[tuple[Section, str], PropertyValue]
        values = {(each.section, each.path): each.value for each in twin.properties}
        for change in map(ChangedProperty.from_message, changes):
            if change.action is Action.DELETE:
                values.pop((change.section, change.path), None)
            else:
                values[change.section, change.path] = change.value
        return values

    def _relationships_after(self, twin: Twin) -> list[tuple[str, str]]:
        held = [(each.name, each.target_id) for each in twin.relationships]
        return [each for each in held if each not in self.unrelate]

    async def _misfits(self) -> list[Misfit]:
        """Returns all parts of the twin, as it is now, that would not fit after the changes."""
        twin, model = await self._twin(self.twin_id), await self._model_after(self.twin_id)
        if model is None:
            return []
        refusals: dict[str, LedgerError] = {}
        changes = (await self._operations(twin))[-1].migrate_twin.changes
        for (section, path), value in self._values_after(twin, changes).items():
            try:
                model.property_type(section, path).conform(value)
            except LedgerError as error:
                refusals[f"{section}/{path}"] = error
        relationships = self._relationships_after(twin)
        counts = Counter(name for name, _ in relationships)
        described: dict[tuple[str, str], Mapping[str, PropertyValue]] = {
            (it.name, it.target_id): it.properties for it in twin.relationships if it.properties
        }
        types = RelationshipTypes(model, await self._parts(model.id) if described else {})
        for name, target_id in relationships:
            try:
                rule = model.relationship_rule(name)
                for key, value in described.get((name, target_id), {}).items():
                    types.type_of(name, key).conform(value)
                if rule.target is not None:
                    rule.check_target(target_id, await self._model_after(target_id))
                rule.check_count(counts[name])
            except LedgerError as error:
                if error.code is Code.MODEL_VIOLATION:
                    refusals[f"{RELATIONSHIPS}/{name}/{target_id}"] = error
                elif error.code is not Code.TWIN_NOT_FOUND:  # only the ledger sees a hidden target
                    raise
        named = f"in {model.id}, "
        rules = await self._changed_units(twin)
        rules |= {key: error.detail.removeprefix(named) for key, error in refusals.items()}
        return [Misfit(key, rules[key]) for key in sorted(rules)]

    async def _changed_units(self, twin: Twin) -> dict[str, str]:
        """Returns, by key, a rule for each value that stays and would be read in another unit."""
        if not all(each.startswith(CHECKED_PREFIX) for each in (twin.model, self.model)):
            return {}
        old, new = await self._parts(twin.model), await self._parts(self.model)
        changed = {(c.section, c.path) for c in map(ChangedProperty.from_message, self.changes)}
        kept: list[tuple[str, str, PropertyValue, str]] = [
            (f"{each.section}/{each.path}", each.path, each.value, "set it")
            for each in twin.properties
            if (each.section, each.path) not in changed
        ]
        kept += [
            (f"telemetry/{each.name}", each.name, each.value, "rename the series in the new model")
            for each in twin.series
        ]
        kept += [
            (
                f"{RELATIONSHIPS}/{it.name}/{it.target_id}",
                it.name,
                dict(it.properties),
                "unrelate it",
            )
            for it in twin.relationships
            if it.properties and (it.name, it.target_id) not in self.unrelate
        ]
        return {
            key: f"{inner} is in {before}, and would be read as {after}; {advice}"
            for key, path, value, advice in kept
            for inner in _paths_in(path, value)
            if (before := unit_at(old, inner)) and (after := unit_at(new, inner))
            if before != after
        }

    async def _parts(self, model_id: str) -> dict[str, Part]:
        models = Models(self.sender, self.reads)
        records = await models.resolve(model_id, timeout_seconds=self.timeout_seconds)
        return parts_by_path(model_id, records)

    async def _model_after(self, twin_id: str) -> CompiledModel | None:
        """Returns the model that a twin has after the migration; None for a free label."""
        model_id = self.model if twin_id == self.twin_id else (await self._twin(twin_id)).model
        is_checked = model_id.startswith(CHECKED_PREFIX)
        raw = await self.reads.state_record(compiled_key(model_id)) if is_checked else None
        return None if raw is None else decode_compiled(model_id, raw)


def _paths_in(path: str, value: PropertyValue) -> Iterator[str]:
    """Yields the path of a value, and those of the fields and entries inside it."""
    yield path
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _paths_in(f"{path}/{key}", inner)
