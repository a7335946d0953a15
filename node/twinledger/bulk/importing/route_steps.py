"""Completes the operations that migrate a twin, since each must list all that the twin holds.

Rules may set properties while the twin takes the samples of an earlier model, so the list is only
known just before the migration is sent.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain

from twinledger.bulk.importing.comparison import Comparison, Write
from twinledger.bulk.importing.lookups import ModelLibrary, as_complete_twin
from twinledger.bulk.importing.routes import PRESENT
from twinledger.bulk.importing.sample_writes import PER_BLOCK, SamplePacker, position_of
from twinledger.client.delivery.loads import Batch
from twinledger.client.operations import Operation, delete_property
from twinledger.client.records.twins import Twin
from twinledger.client.samples import batch_message, checked_samples
from twinledger.client.sending.packing import Cost, Room, total
from twinledger.client.wire import from_message
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.twins.models.describing import unit_at
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.records import Property
from twinledger.core.twins.rules.definitions import overlap


def is_from_rule(held: Property) -> bool:
    """Returns whether a rule has set a property."""
    return any(map(is_rule_version, held.origin.authors))


def complete_migration(step: Write, twin: Twin | None, comparison: Comparison) -> Write:
    """Returns a step for a twin as it is now, or for an empty one.

    What a rule has set is deleted if it is in the way. A property of another writer is not listed,
    so that the ledger rejects the migration of a twin that has come into use.
    """
    operation = step.message()
    if not operation.HasField("migrate_twin"):
        return step
    migration = operation.migrate_twin
    values = {path_of(change): from_message(change.set) for change in migration.changes}
    if twin is not None:
        for held in filter(is_from_rule, twin.properties):
            key = f"{held.section}/{held.path}"
            is_replaced = any(overlap(key, value) for value in values)
            if not is_replaced and _fits(held, twin.model, migration.model, comparison.library):
                values[key] = held.value
            elif key not in values:
                migration.changes.insert(0, delete_property(held.path, held.section))
    migration.properties.extend(sorted(values))
    migration.value_bytes = sum(len(encode(value)) for value in values.values())
    cost = Cost.of(operation, comparison.limits)
    return step._replace(operation=operation.SerializeToString(), cost=cost)


def trials(comparison: Comparison) -> Iterator[list[Write | Batch]]:
    """Yields transactions to simulate: every step of the routes, and each stage's first samples.

    A step comes with its twin's earlier steps and latest samples, since rules may read those.
    """
    paths = defaultdict[str, list[Write]](list)
    limits = comparison.limits
    latest = dict[tuple[str, str], tuple[int, Write]]()
    for stage, steps in comparison.stages:
        for step in steps:
            twin = as_complete_twin(comparison.existing.get(step.twins[0]))
            path = paths[step.twins[0]]
            path.append(complete_migration(step, twin and _left_by(path, twin), comparison))
        own = [paths[step.twins[0]] for step in steps]
        room = Room.of(limits, per_block=PER_BLOCK)
        longest = max(map(len, own), default=1)
        items = (
            (writes[0].twins[0], total(write.cost for write in writes), writes) for writes in own
        )
        for group in room._replace(operations=room.operations // longest).pack(items):
            yield [*chain(*group)]
        if stage == PRESENT:
            return
        packer = SamplePacker(comparison.staging, limits, stage)
        if samples := next(packer.transactions(in_turns=False), None):
            twin_ids = sorted({sample.twin_id for sample in samples})
            yield [*(path for twin_id in twin_ids for path in paths[twin_id]), *samples]
        last = {
            (batch.twin_id, batch.series): _last_sample(batch, comparison)
            for batch in chain.from_iterable(packer.stretches())
        }
        for key, (time_us, write) in last.items():
            twin_id, _series = key
            if key in latest:
                previous_us, previous_write = latest[key]
                if previous_us > time_us:
                    continue
                del latest[key]
                paths[twin_id].remove(previous_write)
            latest[key] = time_us, write
            paths[twin_id].append(write)


def _left_by(path: list[Write], twin: Twin) -> Twin:
    """Returns a twin without the properties that the steps of `path` delete."""
    gone = {
        path_of(change)
        for write in path
        for change in write.message().migrate_twin.changes
        if change.delete
    }
    left = (stored for stored in twin.properties if f"{stored.section}/{stored.path}" not in gone)
    return replace(twin, properties=tuple(left))


def _last_sample(batch: Batch, comparison: Comparison) -> tuple[int, Write]:
    """Returns its time, and a write of it. All get one time, so that a rule sees them together."""
    sample = checked_samples([comparison.compared_at_us], batch.samples.values[-1:])
    operation = Operation()
    operation.record.twin_id = batch.twin_id
    operation.record.batches.append(batch_message(batch.series, sample))
    cost = Cost.of(operation, comparison.limits)
    write = Write(
        operation.SerializeToString(), cost, "samples", 1, (batch.twin_id,), position_of(batch)
    )
    return batch.samples.times_us[-1], write


def _fits(held: Property, old_id: str, new_id: str, library: ModelLibrary) -> bool:
    """Returns whether a new model takes a value, in the unit that it has."""
    old = library.get(old_id)
    new = library.get(new_id)
    if new and unit_at(new.parts, held.path) == unit_at(old.parts if old else {}, held.path):
        return new.takes(Slot(held.section.value), held.path, held.value)
    return False
