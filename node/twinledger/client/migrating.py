"""Migrates a twin: lists what it holds, tries again if that changes, and explains a misfit.

The ledger's refusal has room for one part that does not fit, so the others are found here, with the
same checks. That no stored value changes its meaning is checked only here.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, cast

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.operations import Change, Operation
from twinledger.client.plans.fitting import fitted
from twinledger.client.plans.meanings import is_reinterpreted, misread
from twinledger.client.plans.objects import reshaped
from twinledger.client.plans.rereading import until_current
from twinledger.client.plans.writer import Attempt, Writer
from twinledger.client.records.twins import ChangedProperty, Twin
from twinledger.client.wire import PropertyValue
from twinledger.core.inputs.findings import Finding
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_relationship, escape_twin_id
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.access_rules import RELATIONSHIPS
from twinledger.core.twins.models import ValueType
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.records import Action
from twinledger.system.warning import warn
from twinledger.v1 import operation_pb2

_PRIVATE: Final = "it is private, and its unit or enum changes; rename it in the new model"
_NAMED_MAX: Final = 100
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
        lines = "".join(f"\n    {printable(f'{misfit.key}: {misfit.rule}')}" for misfit in misfits)
        super().__init__(Code.TWIN_DOES_NOT_FIT, lines)
        self.misfits: tuple[Misfit, ...] = tuple(misfits)


@dataclass(frozen=True, slots=True)
class Migration:
    """One call of `twins.migrate`."""

    writer: Writer
    twin_id: str
    model: str
    changes: Sequence[Change]
    unrelate: Sequence[tuple[str, str]]
    timeout_seconds: float | None

    @classmethod
    def of(
        cls,
        writer: Writer,
        update: Operation,
        model: str,
        unrelate: Iterable[str],
        timeout_seconds: float | None,
    ) -> "Migration":
        """Takes the twin and the changes from an update. `unrelate` has each NAME/TARGET."""
        ends = (text.partition("/") for text in unrelate)
        links = [(escape_relationship(name), escape_twin_id(target)) for name, _, target in ends]
        twin_id, changes = update.update_twin.twin_id, update.update_twin.changes
        return cls(writer, twin_id, model, changes, links, timeout_seconds)

    async def run[Result](self, attempt: Attempt[Result]) -> Result:
        """Attempts the migration, again while the twin's lists change under it."""

        async def planned() -> tuple[Twin, list[Operation]]:
            if await self._misread(twin := await self._twin(self.twin_id)):
                raise DoesNotFit(await self._misfits())
            return twin, await self._operations(twin)

        async def renew(_: object, rejected: Rejected) -> list[Operation]:
            if rejected.code is Code.TWIN_DOES_NOT_FIT and (misfits := await self._misfits()):
                raise DoesNotFit(misfits) from rejected
            if rejected.code not in (Code.MIGRATION_OUTDATED, Code.VERSION_MISMATCH):
                raise rejected
            return (await planned())[1]

        twin, transaction = await planned()
        await self._warn_of_writers(twin)
        return await until_current(transaction, attempt, renew, "Pause the twin's writers")

    async def for_approval(self) -> list[Operation]:
        """Returns the migration's transaction, or raises DoesNotFit without asking the ledger."""
        twin = await self._twin(self.twin_id)
        with suppress_codes(Code.MODEL_NOT_FOUND):  # the ledger rejects that
            if misfits := await self._misfits():
                raise DoesNotFit(misfits)
        await self._warn_of_writers(twin)
        return await self._operations(twin)

    async def _warn_of_writers(self, twin: Twin) -> None:
        """No operation can expect a model, so a value that was made for the old one may follow."""
        old = await self.writer.planner.models.get(twin.model)
        new = old and await self._model_after(self.twin_id)
        if not (old and new):
            return
        if paths := [part for part in old.parts if is_reinterpreted(old.parts, new.parts, part)][
            :_NAMED_MAX
        ]:
            text = (
                f"The new model changes the unit or the enum values of {', '.join(paths)}. Update"
                " writers that send bare values, and check any that arrive during the migration."
            )
            finding = Finding("MEANING_CHANGES", text, twin=self.twin_id, path=" ".join(paths))
            warn([finding], may_raise=False)

    async def _twin(self, twin_id: str) -> Twin:
        return await self.writer.reads.twin(twin_id, self.timeout_seconds)

    async def _operations(self, twin: Twin) -> list[Operation]:
        migration = Operation(
            migrate_twin=operation_pb2.MigrateTwin(
                twin_id=self.twin_id, model=self.model, changes=self.changes
            )
        )
        with suppress_codes(Code.MODEL_NOT_FOUND):  # the ledger rejects that
            if self.changes and (model := await self._model_after(self.twin_id)):
                migration = fitted(migration, model)
        removals = [
            operations.unrelate(self.twin_id, *relationship) for relationship in self.unrelate
        ]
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
        values = {(prop.section, prop.path): prop.value for prop in twin.properties}
        for change in map(ChangedProperty.from_message, changes):
            if change.action is Action.DELETE:
                values.pop((change.section, change.path), None)
            else:
                values[change.section, change.path] = change.value
        return values

    def _relationships_after(self, twin: Twin) -> list[tuple[str, str]]:
        held = [(relationship.name, relationship.target_id) for relationship in twin.relationships]
        return [relationship for relationship in held if relationship not in self.unrelate]

    async def _misfits(self) -> list[Misfit]:
        """Returns all parts of the twin, as it is now, that would not fit after the changes."""
        twin = await self._twin(self.twin_id)
        model = await self._model_after(self.twin_id)
        if model is None:
            return []
        refusals: dict[str, LedgerError] = {}
        changes = (await self._operations(twin))[-1].migrate_twin.changes
        for (section, path), value in self._values_after(twin, changes).items():
            try:
                model.compiled.property_type(section, path).conform(value)
            except LedgerError as error:
                refusals[f"{section}/{path}"] = error
        relationships = self._relationships_after(twin)
        counts = Counter(name for name, _ in relationships)
        described: dict[tuple[str, str], Mapping[str, PropertyValue]] = {
            (relationship.name, relationship.target_id): relationship.properties
            for relationship in twin.relationships
            if relationship.properties
        }
        for name, target_id in relationships:
            try:
                rule = model.compiled.relationship_rule(name)
                for key, value in described.get((name, target_id), {}).items():
                    cast("ValueType", model.type_of(Slot.RELATIONSHIP, f"{name}/{key}")).conform(
                        value
                    )
                if rule.target is not None:
                    target = await self._model_after(target_id)
                    rule.check_target(target_id, target.compiled if target else None)
                rule.check_count(counts[name])
            except LedgerError as error:
                if error.code is Code.MODEL_VIOLATION:
                    refusals[f"{RELATIONSHIPS}/{name}/{target_id}"] = error
                elif error.code is not Code.TWIN_NOT_FOUND:  # only the ledger sees a hidden target
                    raise
        rules = await self._misread(twin)
        rules |= {
            key: "{path} {problem}".format_map(refusal.fields)
            if "problem" in refusal.fields
            else refusal.detail
            for key, refusal in refusals.items()
        }
        return [Misfit(key, rules[key]) for key in sorted(rules)]

    async def _misread(self, twin: Twin) -> dict[str, str]:
        """Returns, by key, a rule for each value that stays and would mean something else."""
        old = await self.writer.planner.models.get(twin.model)
        if not (old and (new := await self._model_after(self.twin_id))):
            return {}
        changed = tuple(
            f"{path_of(change)}/" for change in self.changes if not change.HasField("increment")
        )
        kept: list[tuple[str, str, PropertyValue, str]] = [
            (f"{prop.section}/{prop.path}", prop.path, prop.value, "set it")
            for prop in twin.properties
        ]
        kept += [
            (
                f"telemetry/{series.name}",
                series.name,
                series.value,
                "rename the series in the new model",
            )
            for series in twin.series
        ]
        kept += [
            (
                f"{RELATIONSHIPS}/{relationship.name}/{relationship.target_id}",
                relationship.name,
                dict(relationship.properties),
                "unrelate it",
            )
            for relationship in twin.relationships
            if relationship.properties
            and (relationship.name, relationship.target_id) not in self.unrelate
        ]
        private = {
            content.path: _PRIVATE
            for content in twin.contents
            if not (content.erased or is_file(content.path))
            and is_reinterpreted(old.parts, new.parts, content.path.partition("/")[2])
        }
        private |= {
            f"telemetry/{series.name}": _PRIVATE
            for series in twin.private_series
            if not all(binding.erased for binding in series.bindings)
            and is_reinterpreted(old.parts, new.parts, series.name)
        }
        return private | {
            key: f"{inner} {problem}; {advice}"
            for key, path, value, advice in kept
            for inner, problem in misread(old.parts, new.parts, path, value)
            if not f"{key.partition('/')[0]}/{inner}/".startswith(changed)
        }

    async def _model_after(self, twin_id: str) -> ResolvedModel | None:
        """Returns the model that a twin has after the migration; None for a free label."""
        model_id = self.model if twin_id == self.twin_id else (await self._twin(twin_id)).model
        return await self.writer.planner.models.get(model_id)
