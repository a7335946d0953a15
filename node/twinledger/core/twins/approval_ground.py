"""The state that an approval's signers saw (its ground), which must not change while it waits.

That is each twin's owner, model, policy, fleet rules, custody and the rules that bind it. Values,
samples and versions are no part of it. Otherwise a device would void every approval of its twin.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.approvals import Answer, ApprovalRecord
from twinledger.core.twins.custody import custody_key
from twinledger.core.twins.fleets import encode_fleet, fleet_of_twin
from twinledger.core.twins.policy import policy_key
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.rules.binding import binding_rules

TWIN_WORK: Final = 1_000
"""The cost of one twin's ground: a largest policy, fleet and model, and its rules."""


def twin_terms_hash(state: StateView, twin_ids: Iterable[TwinId], salt: bytes) -> bytes:
    """Returns the ground of an approval with these twins and this salt."""
    ground = domains.domain_hash(domains.APPROVAL_GROUND, salt)
    for twin_id in twin_ids:
        ground = domains.domain_hash(domains.APPROVAL_GROUND, ground + _terms(state, twin_id))
    return ground


def _terms(state: StateView, twin_id: TwinId) -> bytes:
    twin = find_twin(state, twin_id)
    if twin is None:
        return encode(None)
    policy = state.get(policy_key(twin_id))
    fleet = encode_fleet(fleet_of_twin(state, twin))
    binding: list[CanonicalValue] = [*binding_rules(state, twin)]
    terms: list[CanonicalValue] = [twin.owner, twin.model, twin.retired, policy, fleet, binding]
    custody = state.get(custody_key(twin_id))
    return encode(terms if custody is None else [*terms, custody])


def signer_of(state: StateView, answer: Answer, time_us: int) -> IdentityRecord | None:
    """Returns the identity behind an answer, or None if its key could not sign at a block time."""
    record = find_identity(state, answer.identity)
    if record is None or record.revoked or record.public_key != answer.public_key:
        return None
    return record if record.valid_at(time_us) else None


def outdated(state: StateView, approval: ApprovalRecord, time_us: int) -> str:
    """Returns why an open approval cannot be executed any more; empty if it can."""
    if signer_of(state, approval.asked, time_us) is None:
        return f"{approval.asked.identity}, who asked, can no longer sign with the same key"
    if twin_terms_hash(state, approval.twins, approval.salt) != approval.ground:
        twins = approval.twins[0] if len(approval.twins) == 1 else "one of its twins"
        if any(state.get(custody_key(twin)) is not None for twin in approval.twins):
            return f"the custody, owner, model, access rules or rules of {twins} have changed"
        return f"the owner, model, access rules or rules of {twins} have changed, or it was retired"
    return ""
