"""Holds the state that the comparisons of an import share, and the writes that they plan."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from copy import deepcopy
from functools import lru_cache
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.accounts import Accounts
from twinledger.bulk.importing.corrections import PlannedCorrections
from twinledger.bulk.importing.design_revisions import DesignRevision
from twinledger.bulk.importing.findings import Problems, cause_and_detail
from twinledger.bulk.importing.lookups import ModelLibrary
from twinledger.bulk.importing.naming import is_defined, rename_advice, renames
from twinledger.bulk.importing.plan import TWO_VALUES, OnConflict
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import (
    Fate,
    Item,
    Position,
    Refusal,
    RelationshipEntry,
    TwinEntry,
    Units,
    advised_options,
    advising,
    code_of,
)
from twinledger.bulk.tables.asking.remedies import Remedies
from twinledger.bulk.tables.table import argument, listed
from twinledger.client.operations import Operation
from twinledger.client.records.twins import TwinSummary
from twinledger.client.sending.guards import check_values
from twinledger.client.sending.packing import Cost
from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.headers import unit_under
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.inputs.unit_names import is_temperature
from twinledger.core.inputs.units import converted_at, is_unstated, uncertain_unit, unit_note
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.untrusted import first_few
from twinledger.core.twins.models.describing import Part, part_at

_UNIT_NOTES_MAX: Final = 10
_TEMPERATURE_NOTES_MAX: Final = 1_000
"""Only the user knows which temperatures are differences, so the plan names each."""
_LISTED_CONFLICTS_MAX: Final = 100_000
"""A wrong time zone makes every sample a conflict, and listing millions would help nobody."""


class Write(NamedTuple):
    """One operation of an import.

    Attributes:
        operation: Its bytes, which take a tenth of the message's memory; or a function that
            builds it, if it holds no time and no position.
        cost: What it adds to a transaction.
        kind: The field of `ImportCounts` that it adds to.
        number: How much it adds.
        twins: The twins that it needs or creates; first the one that it changes.
        position: Where its data stands.
        removal: The bytes of an operation that comes just before it, in the same transaction.
    """

    operation: bytes | Callable[[], Operation]
    cost: Cost
    kind: str
    number: int
    twins: tuple[str, ...]
    position: Position
    removal: bytes = b""

    def message(self) -> Operation:
        """Returns its operation."""
        operation = self.operation
        return operation() if callable(operation) else Operation.FromString(operation)


class Comparison:
    """One comparison of staged data with the ledger.

    Attributes:
        existing: The twins that the ledger has.
        models: The model of each twin that exists or will be created, unless it is refused.
        refused_twins: The twins that will not be created or changed.
        types: By twin, the type in a table that was taken for the short name of a model.
        revised: The elements of building models whose values the files replace without a conflict,
            each with the first segment of their paths.
        differences: What changes in each of them, in words.
        revisions: How each building model changes.
        firsts: The operations that come first and in order: a design's index, and removals.
        creations: The operations that create twins.
        stages: The operations that lead twins along their routes. Each list comes before its
            stage's samples.
        changes: The operations that need the twins: updates and relationships.
        replacements: The operations that give existing relationships other properties.
        protocol: The protocol version in force.
        is_public: Whether names that are or were private may be published.
        compared_at_us: The ledger's time before the twins were read.
        denial: Why the importer's member may not register the new models, if so.
        stop: Why its private series cannot be recorded, if so.
        retirements: The operations that follow all data, since a retired twin takes nothing more.
        read_denials: The operations that hide a twin's parts. They come before its samples.
        rights: The other rights and the sign-offs. They come last, since they may forbid the rest.
    """

    def __init__(
        self,
        staging: Staging,
        limits: Limits,
        on_conflict: OnConflict,
        existing: dict[str, TwinSummary],
        library: ModelLibrary,
    ) -> None:
        self.staging = staging
        self.limits = limits
        self.on_conflict = on_conflict
        self.existing = existing
        self.library = library
        self.refused_twins: set[str] = set(staging.refused_twins)
        self.models: dict[str, str] = {
            summary.id: summary.model
            for summary in existing.values()
            if summary.id not in self.refused_twins
        }
        self.types: dict[str, str] = {}
        self.revised: dict[str, str] = {}
        self.differences: dict[str, list[str]] = {}
        self.revisions: list[DesignRevision] = []
        self.firsts: list[Write] = []
        self.creations: list[Write] = []
        self.stages: list[tuple[int, list[Write]]] = []
        self.changes: list[Write] = []
        self.replacements: list[Write] = []
        self.protocol: int = FIRST_VERSION
        self.is_public: bool = False
        self.compared_at_us: int = 0
        self.retirements: list[Write] = []
        self.read_denials: list[Write] = []
        self.rights: list[Write] = []
        self.corrections: PlannedCorrections = PlannedCorrections()
        self.new: Counter[str] = Counter()
        self.present: Counter[str] = Counter()
        self.series_count = self.repeats = 0
        self.accounts: Accounts = deepcopy(staging.accounts)
        self.renames: Callable[..., dict[str, str]] = lru_cache(256)(renames)
        self.denial = ""
        self.stop: LedgerError | None = None
        self.losses: Counter[str] = staging.losses.copy()
        self.notes: list[str] = []
        self.warnings: list[Finding] = []
        self.refusals: Problems = Problems(staging.refusals.grouped())
        self.conflicts: Problems = Problems()
        self.remedies: Remedies = deepcopy(staging.remedies)
        self._dropped_units: dict[str, str] = {}
        self._assumed_units: dict[str, str] = {}
        self._listed_conflicts = 0
        self._unit_paths: dict[tuple[str, str], set[str]] = {}
        staging.spool.forget_comparison()
        staging.routes.clear()
        staging.private.clear()

    def model_of(self, twin_id: str) -> ResolvedModel | None:
        """Returns the registered model of a twin that exists or will be created, if it has one."""
        route = self.staging.routes.get(twin_id)
        return self.library.get(route.model if route else self.models[twin_id])

    def fitted(
        self,
        model: ResolvedModel | None,
        slot: Slot,
        name: str,
        value: Any,
        entry: TwinEntry | RelationshipEntry,
    ) -> Any:
        """Returns a property of an entry as it will be stored, or raises as `fit` does."""
        path = f"{entry.name}/{name}" if isinstance(entry, RelationshipEntry) else name
        try:
            return self._fitted(model, slot, (path, name), value, entry)
        except LedgerError as error:
            if model and error.code is Code.UNIT_MISMATCH:
                cause = cause_and_detail(error)[0]
                above = path.removesuffix(name)
                for key, unit in entry.units.items():
                    if isinstance(unit, str) and is_defined(model, slot, above + key):
                        column = self.staging.naming.header(key)
                        self.offer_units(cause, column, unit, model.unit_of(slot, above + key))
            if not (model and entry.is_from_table) or is_defined(model, slot, path):
                raise
            values = entry.reported if isinstance(entry, TwinEntry) else entry.properties
            headers = tuple(map(self.staging.naming.header, values))
            if not (options := self.renames(model, slot, headers, path.removesuffix(name))):
                raise
            detail = f"{error.detail}; {rename_advice(options.values())}"
            self.remedies.offer(detail, "rename", options.values())
            raise LedgerError(error.code, detail, fields={"options": "rename"}) from None

    def _fitted(
        self,
        model: ResolvedModel | None,
        slot: Slot,
        names: tuple[str, str],
        value: Any,
        entry: TwinEntry | RelationshipEntry,
    ) -> Any:
        path, name = names
        if units := entry.units.get(name):
            if model:  # no note is due about the unit of something that is refused
                model.type_of(slot, path)
            part, keys = part_at(model.parts if model else {}, path)
            value = self._converted(path, value, units, part, keys)
        if model:
            is_guess = entry.is_from_table and isinstance(value, int | float | Timestamp)
            text = entry.texts.get(name) or str(value) if is_guess else ""
            value = model.fit(slot, path, value, text=text)
            unit = model.unit_of(slot, path) if is_guess and path not in self._assumed_units else ""
            if unit and is_unstated(str(units or ""), unit):
                self.assume_unit(path, unit)
        if type(value) in (list, dict) or degrees_of(path):
            check_values({path: value})
        return value

    def _converted(
        self, path: str, value: Any, units: Units, part: Part | None, keys: tuple[str | int, ...]
    ) -> Any:
        if isinstance(units, str):
            self.note_unit(path, units, model_unit := part.unit(keys) if part else "")
            return converted_at(path, value, units, model_unit)
        value = value.copy()
        for key, inner in units.items():
            below = f"{path}/{key}" if isinstance(key, str) else path
            value[key] = self._converted(below, value[key], inner, part, (*keys, key))
        return value

    def note_unit(self, path: str, unit: str, model_unit: str) -> None:
        """Has the plan say what becomes of a stated unit, for the first paths that have it."""
        unit = unit_under(path, unit)
        paths = self._unit_paths.setdefault((unit, model_unit), set())
        if path in paths:
            return
        if not model_unit:
            if path not in self._dropped_units and (note := unit_note(unit, "")):
                self._dropped_units[path] = note
            return
        limit = _TEMPERATURE_NOTES_MAX if is_temperature(model_unit) else _UNIT_NOTES_MAX
        if len(paths) <= limit:
            paths.add(path)
            if note := unit_note(unit, model_unit):
                name = path_name(path) if len(paths) <= limit else "all else in this unit"
                self.notes.append(f"{name} {note}")

    def assume_unit(self, path: str, model_unit: str) -> None:
        """Has the plan say that numbers without a unit are taken to be in their model's."""
        self._assumed_units[path] = model_unit

    def offer_units(self, cause: str, column: str, unit: str, model_unit: str) -> None:
        """Has the plan offer both readings of a column whose unit is uncertain."""
        if symbol := uncertain_unit(unit, model_unit):
            self.remedies.offer(cause, "unit", [f"{column}={symbol}"])
            self.remedies.offer(cause, "model_unit", [f"{column}={model_unit}"])

    def unit_notes(self) -> Iterator[str]:
        """Yields a line for all units that only the files have, and one for the reverse."""
        if dropped := self._dropped_units:
            note, *others = dropped.values()
            many = "are stored as written, without their units: no model gives them any"
            yield f"{first_few([*map(path_name, dropped)], 3)} {many if others else note}"
        if assumed := [f"{path_name(key)} in {unit}" for key, unit in self._assumed_units.items()]:
            text = f"no unit was found in the file, so the model's is assumed: {listed(assumed)}"
            yield advising(f"{text}; --unit COL=UNIT states another", "unit", weight=Weight.NOTE)

    def contradiction(
        self, position: Position, path: str, detail: str, *, in_one_table: bool
    ) -> bool:
        """Does what `conflict` does, for a property to which two rows give different values."""
        self.remedies.offer(TWO_VALUES, "column", [self.staging.naming.header(path)])
        if not in_one_table:
            self.remedies.offer(TWO_VALUES, "several_tables", [self.staging.naming.header(path)])
        return self.conflict(position, TWO_VALUES, detail)

    def with_label_advice(self, cause: str, twin_id: str) -> str:
        """Adds the way out to the cause of a refusal by a model that the file may not mean."""
        if twin_id not in self.types or code_of(cause) is Code.UNIT_MISMATCH:
            return cause
        options = " ".join([*advised_options(cause), "label"])
        whole = advising(f"{cause}; {label_advice(self.types[twin_id])}", options, code_of(cause))
        self.remedies.offer(whole, "rename", self.remedies.values(cause, "rename"))
        self.remedies.offer(whole, "label", [self.types[twin_id]])
        return whole

    def is_retired(self, twin_id: str) -> bool:
        """Returns whether the ledger has a twin as retired."""
        return twin_id in self.existing and self.existing[twin_id].retired

    def changed_twins(self) -> list[str]:
        """Returns the existing twins whose properties or samples the plan depends on."""
        named = {*self.staging.twins, *(twin_id for twin_id, _ in self.staging.series)}
        named.update(source for source, _, _ in self.staging.described)
        return [twin_id for twin_id in self.existing if twin_id in named or self.staging.designs]

    def plan(self, writes: list[Write], write: Write) -> None:
        """Adds an operation to one of the lists."""
        writes.append(write)
        self.new[write.kind] += write.number

    def account(self, item: Item, fate: Fate, repeats: Sequence[Position]) -> None:
        """Counts a twin or a relationship, and the further rows that have it."""
        is_refused = fate is Fate.REFUSED
        self.accounts.add(item, fate, 1 + len(repeats) if is_refused else 1)
        for position in repeats:
            if is_refused:
                refusal = Refusal(position, f"repeats of refused {item}")
                self.staging.spool.add_refusal(refusal, is_of_file=False)
            else:
                self.accounts.add(item, Fate.MERGED, 1, f"repeated {item}", position)

    def refuse(
        self, position: Position, cause: str, detail: str, cells: Sequence[str] = (), count: int = 1
    ) -> None:
        """Notes something that cannot be imported."""
        self.refusals.add(position, cause, detail, count)
        self.staging.spool.add_refusal(Refusal(position, cause, detail, cells), is_of_file=False)

    def conflict(self, position: Position, cause: str, detail: str) -> bool:
        """Notes a conflict, and returns whether the import's value is written."""
        self.conflicts.add(position, cause, detail)
        is_written = self.on_conflict is OnConflict.WRITE
        if not is_written and self._listed_conflicts < _LISTED_CONFLICTS_MAX:
            self._listed_conflicts += 1
            refusal = Refusal(position, f"conflict: {cause}", detail)
            self.staging.spool.add_refusal(refusal, is_of_file=False)
        return is_written


def label_advice(label: str) -> str:
    """Returns how a type is kept from standing for the model of that name."""
    return f"--label {argument(label)} keeps the type a free label"


def comparison_key(value: Any) -> Hashable:
    """Returns a hashable key that equal values share: 5 equals 5.0, but not true."""
    if type(value) is list:
        return list, tuple(map(comparison_key, value))
    if type(value) is dict:
        return dict, frozenset((key, comparison_key(item)) for key, item in value.items())
    if type(value) is Timestamp:
        return Timestamp, value.us
    hashable: Hashable = (bool, value) if type(value) is bool else value
    return hashable
