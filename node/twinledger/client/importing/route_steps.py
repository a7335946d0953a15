"""Completes the migrations on a twin's route, each of which must list all that the twin holds.

Rules may set properties while the twin takes the samples of an earlier model, so the list is only
known just before the migration is sent.
"""

from contextlib import suppress

from twinledger.client.importing.comparison import Comparison, Write
from twinledger.client.importing.lookups import ModelLibrary, whole
from twinledger.client.operations import Operation, delete_property
from twinledger.client.records.twins import Twin
from twinledger.client.sending.packing import Cost
from twinledger.client.wire import from_message
from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.names import is_rule_version
from twinledger.twins.models.describing import unit_at
from twinledger.twins.operations.exposure import path_of
from twinledger.twins.records import Property
from twinledger.twins.rules.definitions import overlap


def is_from_rule(held: Property) -> bool:
    """Returns whether a rule has set a property."""
    return any(map(is_rule_version, held.origin.authors))


def completed(step: Write, twin: Twin | None, comparison: Comparison) -> Write:
    """Returns a step for a twin as it is now, or for an empty one.

    What a rule has set is deleted if it is in the way. A property of another writer is not listed,
    so that the ledger rejects the migration of a twin that has come into use.
    """
    operation = step.message()
    if not operation.HasField("migrate_twin"):
        return step
    migration = operation.migrate_twin
    values = {path_of(each): from_message(each.set) for each in migration.changes}
    if twin is not None:
        for held in filter(is_from_rule, twin.properties):
            key = f"{held.section}/{held.path}"
            is_replaced = any(overlap(key, each) for each in values)
            if not is_replaced and _fits(held, twin.model, migration.model, comparison.library):
                values[key] = held.value
            elif key not in values:
                migration.changes.insert(0, delete_property(held.path, held.section))
    migration.properties.extend(sorted(values))
    migration.value_bytes = sum(len(encode(each)) for each in values.values())
    cost = Cost.of(operation, comparison.limits)
    return step._replace(operation=operation.SerializeToString(), cost=cost)


def on_its_own(step: Write, comparison: Comparison) -> Write:
    """Returns a write that leaves a twin as a step would, without the steps before it."""
    twin, migration = whole(comparison.existing.get(step.twins[0])), step.message().migrate_twin
    if twin or not migration.twin_id:
        return completed(step, twin, comparison)
    creation = Operation()
    creation.create_twin.twin_id, creation.create_twin.model = migration.twin_id, migration.model
    creation.create_twin.changes.extend(migration.changes)
    return step._replace(operation=creation.SerializeToString())


def _fits(held: Property, old_id: str, new_id: str, library: ModelLibrary) -> bool:
    """Returns whether a new model takes a value, in the unit that it has."""
    old, new = library.get(old_id), library.get(new_id)
    if new and unit_at(new.parts, held.path) == unit_at(old.parts if old else {}, held.path):
        with suppress(LedgerError):
            new.compiled.property_type(held.section, held.path).conform(held.value)
            return True
    return False
