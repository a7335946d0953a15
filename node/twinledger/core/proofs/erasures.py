"""Erasure files: the ledger's records of who must destroy what, and each holder's confirmation.

The records name the holders, so the sender can leave none out. A confirmation is its member's word,
signed with a witness key that the file proves. See ``docs/formats/segments.md``, "Confirmations".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from twinledger.core.consortium.storing import DEAD_MEMBERS, decode_dead_member
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.content.collection_statement import CollectionStatement
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.checking.result import CheckedClaim, Proven
from twinledger.core.proofs.checking.trust import TrustState, errors_as
from twinledger.core.proofs.claims import PartProof, PartsClaim, StateClaim
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import sentences
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.collections import (
    EVERY_MEMBER,
    first_kept_day,
    is_holder,
    named_holders,
)
from twinledger.v1.content_pb2 import HolderStatement

FIRST_LINE: Final = b"twinledger-erasure/v1\n"

Signed = dict[tuple[str, str], HolderStatement]
"""Statements by member, and by the path of content or the id of a collection."""


class Duty(NamedTuple):
    """One member's duty to destroy data of one path, in one collection if it is a series.

    Attributes:
        path: That of content, or ``telemetry/SERIES``.
        member: The holder.
        collection: Empty for content.
        asked: The height of its newest loss; for content, the twin's version. 0 if it lost nothing.
        first_day: The first day that has not expired; 0 if nothing of its own can expire.
        holds: Whether it may still hold a part.
        is_of_all: Whether every member was a reader, even one that has left and has no duty.
    """

    path: str
    member: str
    collection: str
    asked: int
    first_day: int
    holds: bool
    is_of_all: bool = False

    @property
    def is_due(self) -> bool:
        """Whether there is anything to confirm."""
        return bool(self.asked or self.first_day)


def series_duties(series: PrivateSeries, members: Iterable[str], time_us: int) -> Iterator[Duty]:
    """Yields the duty of each holder of each collection of a series, given the present members."""
    members = list(members)
    for collection, terms in {binding.collection: binding for binding in series.bindings}.items():
        bindings = [binding for binding in series.bindings if binding.collection == collection]
        present = (name for name in members if is_holder(terms.readers, name))
        path = f"telemetry/{series.name}"
        is_of_all = EVERY_MEMBER in terms.readers
        for member in sorted({*present, *named_holders(terms.readers)}):
            holds = any(binding.is_held_by(member) for binding in bindings)
            asked = max(binding.lost_by(member) for binding in bindings)
            first_day = first_kept_day(terms.keep_days, time_us) if holds else 0
            yield Duty(path, member, collection, asked, first_day, holds, is_of_all)


def encode_erasure(bundles: Sequence[bytes], signed: Signed) -> bytes:
    """Returns the file for the bundles of the records, of a head, and of any members that left."""
    statements = [[*about, signed[about].body, signed[about].signature] for about in sorted(signed)]
    return FIRST_LINE + encode([list(bundles), statements])


def decode_erasure(raw: bytes) -> tuple[list[bytes], Signed]:
    """Returns the parts of an erasure file, unverified; or raises PROOF_MALFORMED."""
    items: Any = None
    if len(raw) <= MAX_BYTES and raw.startswith(FIRST_LINE):
        with errors_as(Code.PROOF_MALFORMED):
            items = decode(raw[len(FIRST_LINE) :])
    if not (
        _types(items) == [list, list]
        and _types(items[0]) in ([bytes] * 2, [bytes] * 3)
        and all(_types(item) == [str, str, bytes, bytes] for item in items[1])
    ):
        raise LedgerError(Code.PROOF_MALFORMED, "an erasure has 2 or 3 proofs, and statements")
    proofs, statements = items
    return proofs, {
        (member, collection_or_path): HolderStatement(body=body, signature=signature)
        for member, collection_or_path, body, signature in statements
    }


def _types(items: object) -> list[type]:
    return list(map(type, items)) if isinstance(items, list) else []


def verify_erasure(raw: bytes, chain_id: bytes | None, trusted: TrustState | None = None) -> Proven:
    """Verifies an erasure file, whose bytes may be hostile; the arguments are those of `verify`.

    Raises:
        LedgerError: as `verify`; PROOF_INVALID; ERASURE_UNCONFIRMED, naming the members.
    """
    bundles, signed = decode_erasure(raw)
    records, head, *left = (verify(bundle, chain_id, trusted) for bundle in bundles)
    claim = records.disclosed
    if not isinstance(claim, PartsClaim) or len(claim.twins) != 1 or head.trusted is None:
        raise LedgerError(Code.PROOF_INVALID, "it does not begin with one twin and a head")
    first, last = records.certificate.checkpoint, head.certificate.checkpoint
    if last.origin != first.origin or last.height < records.claim.header.height:
        raise LedgerError(Code.PROOF_INVALID, "its head is older than its records")
    twin = claim.twins[0]
    members = head.trusted.consortium.members
    time_us = max(
        head.claim.header.time_us, min(signed_s for _, signed_s in head.signers) * 1_000_000
    )
    duties = list(_duties(twin, [member.name for member in members], time_us))
    keys = _former_keys(left)
    keys.update(
        {
            member.name: [key for node in member.nodes for key in node.vouching_keys]
            for member in members
        }
    )
    statements = {
        duty: _confirmation(duty, signed, keys.get(duty.member, []), records.chain_id, twin.id)
        for duty in duties
        if duty.is_due
    }
    if not statements:
        raise LedgerError(Code.ERASURE_UNCONFIRMED, "nobody was asked to destroy anything of it")
    if owing := sorted(
        {duty.member for duty, statement in statements.items() if statement is None}
    ):
        raise LedgerError(Code.ERASURE_UNCONFIRMED, f"it lacks the word of {', '.join(owing)}")
    confirmed = {duty: statement for duty, statement in statements.items() if statement is not None}
    facts = [
        duty._asdict() | {"signed_at_us": statement.time_us}
        for duty, statement in confirmed.items()
    ]
    done = [
        duty._asdict() | {"time_us": statement.time_us, "mirrors": getattr(statement, "mirrors", 0)}
        for duty, statement in confirmed.items()
    ]
    shape = {"header": records.claim.header, "id": twin.id, "duties": duties, "confirmed": done}
    checked = CheckedClaim(
        records.claim.header,
        records.claim.statements,
        tuple(sentences("limits[erasure]", shape)),
        records.claim.facts | {"erasure": facts},
        summary=tuple(sentences("summary[erasure]", shape)),
    )
    return replace(records, claim=checked)


def _former_keys(proofs: Iterable[Proven]) -> dict[str, list[bytes]]:
    claims = [proof.disclosed for proof in proofs if isinstance(proof.disclosed, StateClaim)]
    return {
        proof.key.removeprefix(DEAD_MEMBERS).decode(): decode_dead_member(proof.value)[1]
        for claim in claims
        for proof in claim.values
        if proof.key.startswith(DEAD_MEMBERS) and proof.value
    }


def _duties(twin: PartProof, members: list[str], time_us: int) -> Iterator[Duty]:
    for leaf in twin.leaves:
        key = leaf.leaf.key.decode()
        record: Any = decode(leaf.leaf.record)
        if key.startswith("private/"):
            yield from series_duties(PrivateSeries.read(twin.id, key, record), members, time_us)
        elif key.startswith("content/"):
            content = Content.read(twin.id, key, record)
            for holder in content.holders:
                yield Duty(content.path, holder.member, "", holder.asked, 0, bool(holder.since))


def _confirmation(
    duty: Duty, signed: Signed, keys: list[bytes], chain_id: bytes, twin_id: str
) -> Statement | CollectionStatement | None:
    """Returns the statement for a duty, if it is valid and confirms it."""
    member, path = duty.member, duty.path
    message = signed.get((member, duty.collection or path), HolderStatement())
    for key in keys:
        with suppress(LedgerError):
            if duty.collection:
                of_series = CollectionStatement.verify(
                    message, [key], chain_id=chain_id, member=member, collection=duty.collection
                )
                return of_series if of_series.confirms(duty.asked, duty.first_day) else None
            of_path = Statement.verify(
                message, key, chain_id=chain_id, member=member, twin_id=twin_id, path=path
            )
            return of_path if of_path.confirms(duty.asked) else None
    return None
