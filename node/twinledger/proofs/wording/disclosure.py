"""Says what a case's file discloses. It reads the checked file, so nothing in it goes unnamed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from twinledger.ledger.json_form import value_from_json
from twinledger.ledger.receipt import Receipt
from twinledger.ledger.wire import is_repeated
from twinledger.proofs.claims import CaseClaim
from twinledger.proofs.wording.phrases import listing, moment, name, plural, some
from twinledger.proofs.wording.series import disclosure_sentence
from twinledger.twins.effects import Applied
from twinledger.twins.operations.exposure import path_of
from twinledger.v1 import operation_pb2

_NAMED_MAX = 20
_HARMLESS = {"twin_id", "source_id", "name", "expected_version", "observed_at_us", "unless_late"}
"""The fields that an operation's own phrase names, or that say nothing about a twin."""
_COVERED = ("create_twin", "update_twin", "migrate_twin", "record")
"""The operations whose changes and samples have sentences of their own."""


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
    records = [twin for state in facts["states"] for twin in state["twins"]]
    links = (link for twin in records for link in twin["relationships"])
    if own := {key for link in links for key in _keys(link.get("properties", {}))}:
        yield f"Of those links, the FURTHER values of {_counted(own, 'property', 'properties')}."
    yield from map(_totals, facts["series"])
    yield from map(disclosure_sentence, facts.get("private_series", ()))
    if custody := facts.get("custody"):
        count = plural(len(custody), "hand-over or report", "hand-overs or reports")
        yield f"{count}, with signers, notes and reservations."
    yield from operation_sentences(operations, keys, twins | {twin["model"] for twin in records})
    receipts = [Receipt.decode(it.receipt) for block in claim.blocks for it in block.receipts]
    subjects = {word for it in receipts for event in it.events for word in event.subject.split()}
    if others := subjects - twins:
        named = _counted(others, "name")
        yield f"That the same transactions concerned other twins, rules or keys, by {named}."
    if facts["models"]:
        yield f"The whole definition of {_counted(facts['models'], 'model')}."
    yield "The ledger's founding file, and its companies with their keys and addresses."


def operation_sentences(
    operations: Sequence[Applied], keys: dict[str, set[str]], known: set[str]
) -> Iterator[str]:
    """Yields what operations disclose beyond the leaves' `keys` and the `known` names."""
    yield from _operations(operations, keys)
    if contents := {it for each in operations for it in _contents(each.operation, known)}:
        listed = sorted(contents)[:_NAMED_MAX]
        more = [f"{len(contents) - _NAMED_MAX:,} more"] * (len(contents) > _NAMED_MAX)
        yield f"FURTHER contents of those operations: {'; '.join(listed + more)}."


def _totals(totals: dict[str, Any]) -> str:
    periods = plural(len(totals["periods"]), "period")
    records = len(totals["correction_records"])
    details = "with authors, reasons, and the samples' dates and old and new values"
    corrections = f", and {plural(records, 'correction')} {details}" * bool(records)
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
    raised = [each.operation.raise_event for each in operations]
    if alarms := [f"{name(each.twin_id)}'s {name(each.name)}" for each in raised if each.name]:
        listed = some(sorted(set(alarms)), _NAMED_MAX)
        yield f"{plural(len(alarms), 'alarm')} in those operations: {listed}."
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
        yield from map(path_of, message.changes)


def _contents(
    operation: operation_pb2.Operation, known: set[str], *, is_inner: bool = False
) -> Iterator[str]:
    """Names every field that no other sentence covers, so that a new one is named by default."""
    kind = operation.WhichOneof("kind")
    if kind is None:
        yield "an operation that this version cannot read"
        return
    message = getattr(operation, kind)
    fields = ["fields that this version cannot read"] * bool(len(UnknownFieldSet(message)))
    for field, content in message.ListFields():
        type_name = field.message_type.name if field.message_type else ""
        if type_name == "Operation":
            for each in content if is_repeated(field) else [content]:
                yield from _contents(each, known, is_inner=True)
            continue
        is_covered = type_name in ("PropertyChange", "Batch") and kind in _COVERED and not is_inner
        is_known = isinstance(content, str) and content in known
        if not (field.name in _HARMLESS or is_covered or is_known):
            items = (content if is_repeated(field) else [content]) if type_name else []
            parts = sorted({part for each in items for part in _parts(each)})
            fields.append(_words(field.name) + (f" ({some(parts, _NAMED_MAX)})" if parts else ""))
    if fields or is_inner:
        twin_id = getattr(message, "twin_id", "") or getattr(message, "source_id", "")
        own_name = getattr(message, "name", "")
        phrase = ("a request to " if is_inner else "") + _words(kind)
        phrase += f" {name(own_name)}" if own_name else ""
        phrase += f" on {name(twin_id)}" if twin_id else ""
        yield f"{phrase}, with {listing(fields)}" if fields else phrase


def _parts(message: Any) -> Iterable[str]:
    """Returns the keys of a table, the path of a change, or else the names of the fields."""
    match message.DESCRIPTOR.name:
        case "Value":
            return [name(each.key) for each in message.map_value.entries]
        case "PropertyChange":
            return [name(message.path)]
        case "Batch":
            return [name(message.series)]
        case _:
            return [_words(field.name) for field, _ in message.ListFields()]


def _words(field_name: str) -> str:
    return field_name.removesuffix("_us").replace("_", " ")


def _keys(table: Any) -> Iterable[str]:
    content = value_from_json(table)
    return content if isinstance(content, dict) else ()


def _sampled(operation: operation_pb2.Operation) -> Iterator[tuple[str, str]]:
    """Yields the twin and the series of the samples that an operation holds."""
    yield from ((operation.record.twin_id, each.series) for each in operation.record.batches)
    for message in (operation.recount_samples, operation.correct_samples):
        if message.series:
            yield message.twin_id, message.series


def _counted(texts: Iterable[str], one: str, many: str = "") -> str:
    phrases = [name(each) for each in sorted(texts)]
    return f"{plural(len(phrases), one, many)}: {some(phrases, _NAMED_MAX)}"
