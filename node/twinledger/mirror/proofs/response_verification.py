"""Proves an answer that a principal already has, by checking that a proof says the same.

`proving` compares a proof with the tables as they are at that moment, and with some of their rows.
The answer may have come from other rows, or from tables that were changed and then changed back.
Every function raises the errors of `proving`.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple, cast

from twinledger.client import ChangedProperty, Proof, TwinUpdate
from twinledger.client.internal.writing import from_message
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.proofs.claims import (
    BlockOutcomes,
    PropertyClaim,
    TransactionClaim,
    TransactionsClaim,
)
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.proofs.series.result import ProvenSeries
from twinledger.core.queries.updates import updates_of
from twinledger.core.twins.commands import Command
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.operations.registry import observed_at_us
from twinledger.core.twins.records import Action, Origin
from twinledger.mirror.proofs import comparing, proving
from twinledger.mirror.proofs.comparing import require_equal, same
from twinledger.mirror.reading.answers import (
    RELATIONSHIP_PREFIX,
    HistoryEntry,
    Link,
    Value,
    is_series,
)
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.series import totals
from twinledger.mirror.reading.series.totals import SeriesTotals
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.view import View
from twinledger.v1 import twin_service_pb2 as pb

_NO_AUTHOR: Final = "who reported it"
_NO_SUM: Final = "the result of an increment, only the amount that was added"
_FIELDS_CHANGED: Final = {
    "create_twin": ("model", "owner", "retired"),
    "migrate_twin": ("model",),
    "transfer_twin": ("owner",),
    "retire_twin": ("retired", "successor"),
}


class VerifiedResponse(NamedTuple):
    """A proof that agrees with an answer, and the part of the answer that it lacks, if any."""

    proof: Proof
    gap: str = ""


async def for_value(
    mirror: Mirror, identity: str, twin_id: str, value: Value, *, with_author: bool = False
) -> VerifiedResponse:
    """Returns the proof of a value, with its time and its authors.

    A series' record does not say who recorded its last sample. So `with_author` prefers the
    transaction, although that discloses more.
    """
    version = value.corrected_version or value.version
    proof = await proving.prove_value(
        mirror,
        identity,
        twin_id,
        value.key,
        version,
        time_us=value.time_us,
        with_author=with_author,
    )
    if proof.series is not None:
        return VerifiedResponse(proof, _gap_in_series(proof.series, value))
    claim = proof.proven.disclosed
    disclosed = claim.leaf if isinstance(claim, PropertyClaim) else None
    leaf = None if disclosed is None else comparing.proven_leaf(twin_id, disclosed)
    if value.version is None and (leaf is None or leaf.origin != value.origin):
        raise LedgerError(Code.PRUNED, "the value has changed, and the mirror lacks its block")
    if not isinstance(claim, PropertyClaim):
        return VerifiedResponse(proof, _gap_in_update(_update_in(proof, twin_id, version), value))
    return VerifiedResponse(proof, _gap_in_leaf(leaf, twin_id, value))


async def for_value_at(
    mirror: Mirror, identity: str, twin_id: str, value: Value, height: int
) -> VerifiedResponse:
    """Returns the proof that a value was the current one after a block, and of no other value."""
    if await mirror.ask_at(identity, height, bindings.find, twin_id, value.key):
        detail = "a private sample is proven with its hour; leave out claim"
        raise LedgerError(Code.BAD_REQUEST, detail)
    proof = await proving.prove_leaf(mirror, identity, twin_id, value.key, height)
    disclosed = cast("PropertyClaim", proof.proven.disclosed).leaf
    leaf = None if disclosed is None else comparing.proven_leaf(twin_id, disclosed)
    return VerifiedResponse(proof, _gap_in_leaf(leaf, twin_id, value))


def _gap_in_series(series: ProvenSeries, value: Value) -> str:
    """Raises unless a private hour has or had a sample. Returns what it does not show of it."""
    sources = [(sample.time_us, sample.value, sample.origin) for sample in series.samples]
    for correction in series.corrections:
        for change in correction.changes:
            sources.append((change.time_us, change.old, None))
            sources += [] if change.withdrawn else [(change.time_us, change.new, correction.origin)]
    origins = [
        by
        for us, source_value, by in sources
        if us == value.time_us and same(source_value, value.value)
    ]
    if origins and any(gap.kind is GapKind.DISPUTED for gap in series.gaps):
        return "that the members agree: the seal of its day is disputed"
    if origins and series.gaps:
        return "all of its hour, so there may be a correction"
    if value.origin in origins:
        return ""
    if None in origins:  # a seal does not name the authors of its samples
        return _NO_AUTHOR
    if series.gaps:
        raise LedgerError(Code.CONTENT_UNAVAILABLE, series.gaps[0].sentence[:-1])
    raise comparing.difference(f"{value.key} of {series.twin_id}")


def private_totals(view: View, series: ProvenSeries, *, hourly: bool) -> SeriesTotals:
    """Returns proven totals as an answer, after comparing them with the mirror's of that height."""
    proven, name = series.totals, series.record.name
    own = totals.of_series(
        view.at(series.header.height),
        series.twin_id,
        name,
        proven.from_us,
        proven.to_us,
        hourly=hourly,
    )
    if any(gap.kind is GapKind.MISSING for gap in (*own.gaps, *series.gaps)):
        own = replace(own, periods=series.hours, warnings=gaps.warnings(series.gaps))
    else:  # both have the same segments
        figures = [getattr(own.totals, name) for name in ("count", "numbers", "sum", "min", "max")]
        comparing.require_figures(proven, figures, f"the totals of {name} of {series.twin_id}")
    return replace(own, totals=proven, gaps=series.gaps)


def _gap_in_leaf(leaf: comparing.Leaf | None, twin_id: str, value: Value) -> str:
    """Raises PROOF_DIFFERS unless a leaf has a value. Returns what it does not show of it."""
    subject = f"{value.key} of {twin_id}"
    if leaf is None or leaf.origin is None:
        raise comparing.difference(subject)
    require_equal(True, same(leaf.decoded, value.value), subject)
    if leaf.span:
        require_equal(leaf.span[-1], value.time_us, subject)
        return _NO_AUTHOR
    _require_origin(leaf.origin, value.origin, subject)
    require_equal(leaf.origin.effective_time_us, value.time_us, subject)
    return ""


async def for_link(mirror: Mirror, identity: str, link: Link) -> VerifiedResponse:
    """Returns the proof that a relationship was made, with its properties."""
    if link.properties is None:
        detail = f"the properties of that relationship were left out; ask for {link.source_id}"
        raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
    content = comparing.link_value(link.properties)
    time_us = link.origin.effective_time_us
    value = Value(link.key, content, time_us, link.version, link.origin)
    return await for_value(mirror, identity, link.source_id, value)


async def for_update(mirror: Mirror, identity: str, entry: HistoryEntry) -> VerifiedResponse:
    """Returns the proof of an update and of the values that it wrote, but not of earlier ones."""
    twin_id, version = entry.update.twin_id, entry.update.version
    proof = await proving.prove_update(mirror, identity, twin_id, version)
    update = _update_in(proof, twin_id, version)
    subject = f"{twin_id}, version {version}"
    if not entry.update.withheld:  # else its author has the proof of more than it may read
        require_equal(update.operation, entry.update.operation, subject)
        _require_origin(update.origin, entry.update.origin, subject)
    signed = _changes(update)
    gap = ""
    for value_change in entry.changes:
        if value_change.key in signed:
            change = signed[value_change.key]
            require_equal(change.action is Action.DELETE, value_change.removed, subject)
            if change.action is Action.INCREMENT:
                gap = _NO_SUM
            else:
                require_equal(True, same(change.value, value_change.new), subject)
        else:
            require_equal(
                True, value_change.key in _FIELDS_CHANGED.get(update.kind or "", ()), subject
            )
    return VerifiedResponse(proof, gap)


async def for_content(mirror: Mirror, identity: str, content: Content) -> VerifiedResponse:
    """Returns the proof of the update that committed to a version of a private value or file."""
    proof = await proving.prove_update(mirror, identity, content.twin_id, content.number)
    update = _update_in(proof, content.twin_id, content.number)
    subject = str(content.reference)
    put = update.operation.put_content
    require_equal((put.path, put.commitment), (content.path, content.commitment), subject)
    _require_origin(update.origin, content.origin, subject)
    return VerifiedResponse(proof, "")


async def for_request(mirror: Mirror, identity: str, command: Command) -> VerifiedResponse:
    """Returns the proof that a command was sent, without its answer."""
    proof = await proving.prove_update(mirror, identity, command.twin_id, command.number)
    update = _update_in(proof, command.twin_id, command.number)
    sent = update.operation.send_command
    subject = f"a request to {command.twin_id}"
    require_equal((sent.name, update.origin.authors[0]), (command.name, command.sender), subject)
    signed = from_message(sent.value) if sent.HasField("value") else None
    require_equal(True, same(signed, command.value), subject)
    return VerifiedResponse(proof)


def _update_in(proof: Proof, twin_id: str, version: int | None) -> TwinUpdate:
    """Returns one update out of a proven transaction."""
    claim = cast("TransactionClaim | TransactionsClaim", proof.proven.disclosed)
    if isinstance(claim, TransactionsClaim):
        messages = _effects_in(claim.blocks[0])
    else:
        header = BlockHeader.decode(claim.block.header)
        messages = updates_of(header, [claim.transaction], [claim.receipt])
    for message in messages:
        if (message.twin_id, message.version) == (twin_id, version):
            return TwinUpdate.from_message(message)
    raise comparing.difference(f"{twin_id}, version {version}")


def _effects_in(block: BlockOutcomes) -> Iterator[pb.TwinUpdate]:
    """Yields the updates of the effects that a proof discloses."""
    header = BlockHeader.decode(block.block.header)
    for outcome in block.transactions:
        events = Receipt.decode(outcome.receipt).events
        for effect in map(EffectRecord.decode, outcome.effects):
            event = events[effect.index]
            operation = effect.operation()
            yield pb.TwinUpdate(
                twin_id=event.subject,
                version=event.version,
                operation=operation,
                origin=pb.Origin(
                    transaction_id=effect.cause_id,
                    authors=effect.authors,
                    observed_at_us=observed_at_us(operation),
                    block_time_us=header.time_us,
                    cursor=pb.Cursor(height=header.height),
                ),
            )


def _gap_in_update(update: TwinUpdate, value: Value) -> str:
    """Raises PROOF_DIFFERS unless an update wrote a value. Returns what it does not show of it."""
    subject = f"{value.key} of {update.twin_id}"
    _require_origin(update.origin, value.origin, subject)
    if is_series(value.key):
        samples = comparing.recorded(update).get(value.path, ())
        wrote = any(time_us == value.time_us and same(n, value.value) for time_us, n in samples)
        require_equal(True, wrote, subject)
        return ""
    require_equal(update.origin.effective_time_us, value.time_us, subject)
    if value.key.startswith(RELATIONSHIP_PREFIX):
        link = update.operation.relate
        require_equal(f"{link.name}/{link.target_id}", value.path, subject)
        properties = from_message(link.properties) if link.HasField("properties") else None
        require_equal(encode(properties), encode(value.value), subject)
        return ""
    change = _changes(update).get(value.key)
    if change is None or change.action is Action.DELETE:
        raise comparing.difference(subject)
    if change.action is Action.INCREMENT:
        return _NO_SUM
    require_equal(True, same(change.value, value.value), subject)
    return ""


def _changes(update: TwinUpdate) -> dict[str, ChangedProperty]:
    """Returns an update's last change of each key."""
    return {f"{change.section}/{change.path}": change for change in update.changes}


def _require_origin(proven: Origin, answered: Origin, subject: str) -> None:
    """Compares two origins, but not the position in the block, which `_update_in` lacks."""
    require_equal(replace(proven, index=answered.index), answered, subject)
