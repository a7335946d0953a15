"""Decides which relationships to add, and foresees the limits that they would exceed."""

from collections import Counter
from collections.abc import Mapping
from functools import lru_cache, partial
from typing import Any, Final, TypeAlias

from twinledger.bulk.importing.comparison import Comparison, Write, comparison_key
from twinledger.bulk.importing.findings import (
    TWIN_REFUSED,
    cause_and_detail,
    cause_of,
    value_text,
)
from twinledger.bulk.importing.lookups import as_complete_twin, incoming_count
from twinledger.bulk.records import Fate, Item, Position, advising
from twinledger.bulk.tables.quantities import is_quantity
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.sending.packing import Cost
from twinledger.client.wire import to_message
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import relationship_name, twin_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.v1.operation_pb2 import Unrelate

HUBS_MAX: Final = 20
"""The number of existing targets, those that gain most, whose incoming relationships are read."""
_LENGTHS_BYTES: Final = 1
"""Long ids take longer lengths than those of one letter."""
_RAISE: Final = "a vote can raise max_relationships"
_NOT_STORED: Final = "properties of relationships"
_Key: TypeAlias = tuple[str, str, str]


class RelationshipComparison:
    """Plans the relationships of an import, after its twins."""

    def __init__(self, comparison: Comparison) -> None:
        self._comparison = comparison
        self._stored: dict[tuple[str, str, str], Mapping[str, Any]] = {
            (twin.id, relationship.name, relationship.target_id): relationship.properties
            for twin in filter(None, map(as_complete_twin, comparison.existing.values()))
            for relationship in twin.relationships
        }
        self._outgoing = Counter(source for source, _, _ in self._stored)
        self._named = Counter((source, name) for source, name, _ in self._stored)
        # Only those of this import are known to count towards this member's share of a target.
        wanted = self._stored.keys() & comparison.staging.relationships.keys()
        self._incoming = Counter(target for _, _, target in wanted)
        self._gains = Counter[str]()
        self._bare_cost = lru_cache(4096)(
            lambda name: Cost.of(_relate(("a", name, "b"), {}), comparison.limits)
        )

    def is_stored(self, key: _Key) -> bool:
        """Returns whether the ledger has a relationship."""
        return key in self._stored

    def add(
        self, source: str, name: str, target: str, position: Position, *, is_stated: bool = True
    ) -> None:
        """Plans one relationship, or refuses it. The accounts have only those that files state."""
        comparison = self._comparison
        key = (source, name, target)
        cause = detail = ""
        planned = comparison.new["relationships"]
        try:
            if key in self._stored:
                cause = self._update(key, position)
            elif not (cause := self._fault_of_ends(source, target) or self._fault(*key)):
                self._create(key, position)
        except LedgerError as error:
            cause, detail = cause_and_detail(error)
            if error.code is Code.MODEL_VIOLATION:
                cause = comparison.with_label_advice(cause, source)
        fate = Fate.NEW if comparison.new["relationships"] > planned else Fate.PRESENT
        repeats = comparison.staging.repeated.get(key, ())
        if is_stated:
            comparison.account(Item.RELATIONSHIPS, Fate.REFUSED if cause else fate, repeats)
        if cause:
            text = " ".join(_cells(key)) + (detail and f": {detail}")
            comparison.refuse(position, cause, text, _cells(key))

    def _create(self, key: _Key, position: Position) -> None:
        comparison, (source, name, target) = self._comparison, key
        write = self._write(key, self._properties(key), position)
        self._outgoing[source] += 1
        self._named[source, name] += 1
        self._incoming[target] += 1
        if target in comparison.existing:
            self._gains[target] += 1
        comparison.plan(comparison.changes, write)

    def _update(self, key: _Key, position: Position) -> str:
        """Plans the properties that a stored relationship lacks; returns why it cannot, if so."""
        comparison = self._comparison
        stored = self._stored[key]
        changed = {}
        for name, value in self._properties(key).items():
            if name in stored and comparison_key(stored[name]) == comparison_key(value):
                continue
            if name not in stored or comparison.conflict(
                position,
                "the relationship's property has another value in the ledger",
                f"{excerpt(name)} of {' '.join(_cells(key))} is {value_text(stored[name])},"
                f" not {value_text(value)}",
            ):
                changed[name] = value
        if not changed:
            comparison.present["relationships"] += 1
            return ""
        source, link_name, target = key
        if cause := self._fault_of_ends(source, target):
            return cause
        write = self._write(key, {**stored, **changed}, position)
        removal = Operation(unrelate=Unrelate(source_id=source, name=link_name, target_id=target))
        cost = Cost(*map(sum, zip(write.cost, Cost.of(removal, comparison.limits), strict=True)))
        write = write._replace(cost=cost, removal=removal.SerializeToString())
        comparison.plan(comparison.replacements, write)
        return ""

    def _properties(self, key: _Key) -> dict[str, Any]:
        """Returns the files' properties as the source's model takes them; none under protocol 1."""
        comparison = self._comparison
        values = dict[str, Any]()
        entries = comparison.staging.described.get(key, ())
        if entries and not Feature.RELATIONSHIP_PROPERTIES.is_in(comparison.protocol):
            comparison.losses[_NOT_STORED] += sum(
                len(relationship_entry.properties) for relationship_entry in entries
            )
            return {}
        source, _, _ = key
        model = comparison.model_of(source) if entries and source in comparison.models else None
        for entry in entries:
            for name, written in entry.properties.items():
                value = comparison.fitted(model, Slot.RELATIONSHIP, name, written, entry)
                if comparison_key(values.setdefault(name, value)) != comparison_key(value):
                    detail = f"{excerpt(name)} has two values in the import"
                    detail += f", the second in {entry.position}"
                    may_add = (
                        entry.is_from_table
                        and len(
                            {relationship_entry.position.file for relationship_entry in entries}
                        )
                        == 1
                    )
                    if entry.is_from_table and type(value) in (int, float):
                        detail += "; --sum COL adds up a quantity within one table"
                    error = LedgerError(Code.BAD_VALUE, detail)
                    if may_add and is_quantity(name):
                        comparison.remedies.offer(cause_of(error), "sum", [name])
                    raise error
        return values

    def _write(self, key: _Key, properties: dict[str, Any], position: Position) -> Write:
        source, name, target = key
        build = partial(_relate, key, properties)
        if properties:
            raw = build().SerializeToString()
            cost = Cost.of(build(), self._comparison.limits)
            return Write(raw, cost, "relationships", 1, (source, target), position)
        size, work = self._bare_cost(name)
        cost = Cost(size + len(source) + len(target) + _LENGTHS_BYTES, work)
        return Write(build, cost, "relationships", 1, (source, target), position)

    def _fault_of_ends(self, source: str, target: str) -> str:
        comparison = self._comparison
        for end in (source, target):
            if end not in comparison.models:
                if end in comparison.refused_twins:
                    return TWIN_REFUSED
                return advising(
                    "a relationship names a twin that does not exist; --create-missing creates it",
                    "create_missing",
                )
            if comparison.is_retired(end):
                return "a twin at one end of the relationship is retired"
        return ""

    def _fault(self, source: str, name: str, target: str) -> str:
        comparison = self._comparison
        limit = comparison.limits.max_relationships
        if self._outgoing[source] >= limit:
            return f"a twin may have {limit:,} relationships; {_RAISE}"
        if self._incoming[target] >= limit:
            return f"one member may add {limit:,} relationships to a twin; {_RAISE}"
        if model := comparison.model_of(source):
            try:
                rule = model.compiled.relationship_rule(name)
                of_target = comparison.model_of(target)
                rule.check_target("the target", of_target.compiled if of_target else None)
                rule.check_count(self._named[source, name] + 1)
            except LedgerError as error:
                return comparison.with_label_advice(error.detail, source)
        return ""

    async def warn_of_hubs(self, session: Session, timeout_seconds: float | None) -> None:
        """Warns of targets that have many relationships already. Whose they are is not known."""
        limit = self._comparison.limits.max_relationships
        async with best_effort(session, timeout_seconds):
            for target, gain in self._gains.most_common(HUBS_MAX):
                count = await incoming_count(session, target, timeout_seconds)
                if count + gain > limit:
                    text = (
                        f"{twin_name(target)} is the target of {count:,} relationships or more, and"
                        f" gains {gain:,}. One member may add {limit:,}; {_RAISE}."
                    )
                    finding = Finding("RELATIONSHIPS_NEAR_LIMIT", text, twin=target)
                    self._comparison.warnings.append(finding)


def _relate(key: _Key, properties: dict[str, Any]) -> Operation:
    operation = Operation()
    relate = operation.relate
    relate.source_id, relate.name, relate.target_id = key
    if properties:
        relate.properties.CopyFrom(to_message(properties))
    return operation


def _cells(key: _Key) -> list[str]:
    source, name, target = key
    return [twin_name(source), relationship_name(name), twin_name(target)]
