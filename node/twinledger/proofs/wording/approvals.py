"""The plain sentences for the record of an approval, and for its execution in a receipt."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from twinledger.ledger.errors import LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.receipt import RULE_KINDS, Event, EventKind
from twinledger.ledger.untrusted import legible_quote
from twinledger.proofs.claims import Claim, StateClaim
from twinledger.proofs.wording.operations import describe, subject_phrase
from twinledger.proofs.wording.phrases import listing, moment, name, names, plural
from twinledger.twins.approvals import APPROVALS, ApprovalRecord, ApprovalStatus, Seat
from twinledger.twins.effects import EffectRecord


def approval_in(claim: Claim) -> ApprovalRecord | None:
    """Returns the approval if a claim is that of one approval's record and nothing else."""
    if isinstance(claim, StateClaim) and len(claim.values) == 1:
        key, raw = claim.values[0].key, claim.values[0].value
        if raw and key.startswith(APPROVALS) and key.removeprefix(APPROVALS).isdigit():
            with suppress(LedgerError, ValueError):
                record = ApprovalRecord.decode(int(key.removeprefix(APPROVALS)), raw)
                return record if record.messages() else None
    return None


def approval_sentences(
    record: ApprovalRecord, header: BlockHeader, signed: Mapping[str, Any] | None
) -> Iterator[str]:
    """Yields what was asked, the answers and the outcome. `signed` has an approval file's facts."""
    operations, asker = record.messages(), name(record.asked.identity)
    wanted = f"make {plural(len(operations), 'change')}"
    if len(operations) == 1:
        wanted = describe(operations[0], done=False)
    counted = signed["executed_by"] if signed else None
    yield (
        f"{_outcome(record, header, counted)} In it {asker} asked on"
        f" {moment(record.asked.origin.block_time_us)} to {wanted}."
    )
    if len(operations) > 1:
        for number, each in enumerate(operations, start=1):
            yield f"Change {number} that was asked for: to {describe(each, done=False)}."
    yield f"The reason given was {legible_quote(record.reason)}."
    parties = listing(subject_phrase(seat.party) for seat in record.seats)
    yield f"It needed the approval of at least {record.required} of these: {parties}."
    for seat in record.seats:
        yield _seat(seat, counted)
    if record.status is ApprovalStatus.WITHDRAWN and record.closed:
        yield f"{name(record.closed.identity)} withdrew it{_because(record.closed.reason)}."
    if signed:
        yield "This file holds the signature of each of them, all for exactly this content."
    else:
        yield "Their signatures are not in this file."


def _outcome(record: ApprovalRecord, header: BlockHeader, counted: Sequence[str] | None) -> str:
    label, status = f"approval {record.number}", record.status_at(header.time_us)
    if record.closed is not None:
        when = f"On {moment(record.closed.origin.block_time_us)}"
        if status is not ApprovalStatus.EXECUTED:
            return f"{when} {label} was {status.upper()}, and it changed nothing."
        approvers = f", with the approval of {names(counted)}" if counted else ""
        return f"{when} the ledger executed {label}{approvers}."
    when = f"On {moment(header.time_us)} (block {header.height})"
    standing = "had EXPIRED" if status is ApprovalStatus.EXPIRED else "was still OPEN"
    return f"{when} {label} {standing}, and had changed nothing."


def _seat(seat: Seat, counted: Sequence[str] | None) -> str:
    party, answer = subject_phrase(seat.party), seat.answer
    if answer is None:
        return f"Nobody answered for {party}."
    verb = "approved" if answer.approves else "DECLINED"
    text = f"On {moment(answer.origin.block_time_us)} {name(answer.identity)} {verb} for {party}"
    if answer.approves and counted is not None and answer.identity not in counted:
        return f"{text}, but that did NOT count: its key had ended before the execution."
    return f"{text}{_because(answer.reason)}."


def _because(reason: str) -> str:
    return f", giving the reason {legible_quote(reason)}" if reason else ""


def execution_sentences(
    events: Sequence[Event], disclosed: Mapping[bytes, EffectRecord]
) -> Iterator[str]:
    """Yields what the approvals of a receipt did. Their events come before those of rules."""
    for event in events:
        if event.kind in RULE_KINDS:
            return
        if event.kind is EventKind.APPROVAL_EXECUTED:
            yield f"After that the ledger executed approval {name(event.subject)}."
        elif event.kind is EventKind.APPROVAL_DEFERRED:
            yield f"Approval {name(event.subject)} could NOT be executed then, and stayed open."
        elif effect := disclosed.get(event.effect):
            yield f"By it {names(effect.authors)} {describe(effect.operation(), done=True)}."
        elif event.effect and event.version:
            yield (
                f"It made version {event.version} of {name(event.subject)};"
                " its content is not in this file."
            )
        elif event.effect:
            yield f"It made a change about {name(event.subject)}; its content is not in this file."
