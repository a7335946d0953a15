"""Says what a case's file discloses. It reads the checked file, so nothing in it goes unnamed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from twinledger.ledger.receipt import Receipt
from twinledger.proofs.claims import CaseClaim
from twinledger.proofs.wording.phrases import moment, name, plural, some
from twinledger.twins.effects import Applied
from twinledger.v1 import operation_pb2

_NAMED_MAX = 20


def disclosure(
    claim: CaseClaim, facts: dict[str, Any], operations: Sequence[Applied]
) -> Iterator[str]:
    """Yields the sentences, given the claim, its other facts and its disclosed operations."""
    twins = {twin.id for state in claim.states for twin in state.twins}
    yield f"The id, model, owner and number of updates of {_counted(twins, 'twin')}."
    keys: dict[str, set[str]] = {}
    for state in claim.states:
        for twin in state.twins:
            keys.setdefault(twin.id, set()).update(it.leaf.key.decode() for it in twin.leaves)
    for whose, own in (
        (name(claim.id), keys[claim.id]),
        ("the other twins", {key for it in twins - {claim.id} for key in keys[it]}),
    ):
        if own:
            entries = _counted({key.removeprefix("reported/") for key in own}, "entry", "entries")
            yield f"Of {whose}, with who wrote each value and when, {entries}."
    for totals in facts["series"]:
        yield _totals(totals)
    yield from _operations(operations, keys)
    receipts = [Receipt.decode(it.receipt) for block in claim.blocks for it in block.receipts]
    subjects = {word for it in receipts for event in it.events for word in event.subject.split()}
    if others := subjects - twins:
        named = _counted(others, "name")
        yield f"That the same transactions concerned other twins, rules or keys, by {named}."
    if facts["models"]:
        yield f"The whole definition of {_counted(facts['models'], 'model')}."
    yield "The ledger's founding file, and its companies with their keys and addresses."


def _totals(totals: dict[str, Any]) -> str:
    periods = plural(len(totals["periods"]), "period")
    records = len(totals["correction_records"])
    corrections = f", and {plural(records, 'correction')} with authors and reasons" * bool(records)
    return (
        f"The count, least, greatest and sum of {name(totals['twin'])}'s {name(totals['series'])}"
        f" in {periods} from {moment(totals['from_us'])} to {moment(totals['to_us'])}{corrections}."
    )


def _operations(operations: Sequence[Applied], keys: dict[str, set[str]]) -> Iterator[str]:
    if not operations:
        return
    kinds = {each.operation.WhichOneof("kind") or "unknown" for each in operations}
    listed = some([each.replace("_", " ") for each in sorted(kinds)], _NAMED_MAX)
    yield f"{plural(len(operations), 'operation')} in full, with authors and times: {listed}."
    if series := {each for it in operations for each in _sampled(it.operation)}:
        phrases = [f"{name(twin_id)}'s {name(path)}" for twin_id, path in sorted(series)]
        yield f"Single samples in those operations, of {some(phrases, _NAMED_MAX)}."
    if count := sum(not (it.event.version and it.event.subject in keys) for it in operations):
        yield f"Of those operations, {plural(count, 'is', 'are')} about OTHER twins or matters."
    further = {
        f"{name(each.event.subject)}'s {name(key.removeprefix('reported/'))}"
        for each in operations
        for key in _written(each.operation)
        if key not in keys.get(each.event.subject, ())
    }
    if further:
        values = plural(len(further), "FURTHER value")
        yield f"{values} in those operations: {some(sorted(further), _NAMED_MAX)}."


def _written(operation: operation_pb2.Operation) -> Iterator[str]:
    for message in (operation.create_twin, operation.update_twin, operation.migrate_twin):
        for change in message.changes:
            is_desired = change.section == operation_pb2.SECTION_DESIRED
            yield f"{'desired' if is_desired else 'reported'}/{change.path}"


def _sampled(operation: operation_pb2.Operation) -> Iterator[tuple[str, str]]:
    """Yields the twin and the series of the samples that an operation holds."""
    yield from ((operation.record.twin_id, each.series) for each in operation.record.batches)
    for message in (operation.recount_samples, operation.correct_samples):
        if message.series:
            yield message.twin_id, message.series


def _counted(texts: Iterable[str], one: str, many: str = "") -> str:
    phrases = [name(each) for each in sorted(texts)]
    return f"{plural(len(phrases), one, many)}: {some(phrases, _NAMED_MAX)}"
