"""Checks what a reader discloses of a private property or a file, against the proven commitment.

A node proves only the ledger's record. The opening needs no holder, so it outlives an erasure.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from hashlib import sha256
from typing import Any

from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.content.header import Header, open_header
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.claims import Claim, PropertyClaim
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.twins import state_kinds
from twinledger.core.twins.content.records import Content


def content_of(claim: Claim) -> Content | None:
    """Returns the record of content that a checked claim proves, if it is such a claim."""
    if not isinstance(claim, PropertyClaim) or claim.leaf is None:
        return None
    if not claim.key.startswith(state_kinds.CONTENT.prefix):
        return None
    leaves = state_kinds.twin_content(claim.id, [(claim.key, claim.leaf.record)])
    content: Content = leaves["contents"][0]
    return content


def checked_opening(claim: PropertyClaim, head: Checkpoint) -> dict[str, Any]:
    """Checks the opening of a claim whose leaf was checked, and returns its facts.

    Raises:
        LedgerError: PROOF_PROPERTY.
    """
    try:
        return _opened(claim, bytes.fromhex(head.origin.split("/")[1]))
    except LedgerError:
        detail = "the private value or file in it is not one that the ledger vouches for"
        raise LedgerError(Code.PROOF_PROPERTY, detail) from None


def _opened(claim: PropertyClaim, chain_id: bytes) -> dict[str, Any]:
    content = content_of(claim)
    if content is None or not content.origin.authors:
        raise LedgerError(Code.MALFORMED)
    if len(claim.opening) != (1 if is_file(content.path) else 2):
        raise LedgerError(Code.MALFORMED)
    header = open_header(chain_id, content.reference, claim.opening[0])
    if is_file(content.path):
        return {"size": header.size, "media_type": header.media_type, "name": header.name}
    header.check_whole(claim.opening[1:])
    return {"value": value_to_json(decode(claim.opening[1]))}


def with_file(proven: Proven, name: str, pieces: Iterable[bytes]) -> Proven:
    """Checks a file's bytes against a verified proof, and returns the result with that fact added.

    Raises:
        LedgerError: FILE_DIFFERS; NO_FILE_PROVEN if the proof is about something else.
    """
    claim, checked = proven.disclosed, proven.claim
    if not isinstance(claim, PropertyClaim) or len(claim.opening) != 1:
        raise LedgerError(Code.NO_FILE_PROVEN)
    digest = sha256()

    def hashed() -> Iterator[bytes]:
        for piece in pieces:
            digest.update(piece)
            yield piece

    try:
        Header.decode(claim.opening[0]).check_whole(hashed())
    except LedgerError:
        raise LedgerError(Code.FILE_DIFFERS) from None
    facts = {**checked.facts, "checked_file": {"name": name, "sha256": digest.hexdigest()}}
    limits = tuple(sentence for sentence in checked.not_proven if sentence != say("unchecked_file"))
    return replace(proven, claim=replace(checked, facts=facts, not_proven=limits))
