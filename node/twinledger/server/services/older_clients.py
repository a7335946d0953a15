"""Refuses a client of protocol 1 the answers that it would misread, or take for a lie.

Call these checks only for a caller that `is_outdated`, and only on what it may read. Whatever uses
nothing of protocol 2 passes, so such a client goes on working with most twins. The code of the
refusal is one that release 1.0.0 knows.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from twinledger.core.consortium.governance.plan import ground_of
from twinledger.core.consortium.governance.proposals import PROPOSALS, Proposal, Status
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import IdentityRecord, identity_key
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.read_token import PROTOCOL_METADATA_KEY
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.ledger.wire import read_message
from twinledger.core.proofs import claims
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.twins import approvals
from twinledger.core.twins.access_rules import Permission, Rule, SignOff, protocol_of
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.fleets import FLEETS, fleet_of_twin
from twinledger.core.twins.models.relationships import RELATIONSHIP_TYPES
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.policy import POLICIES, policy_of_leaf
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import binding, progress
from twinledger.core.twins.rules.records import VERSIONS
from twinledger.core.twins.series.corrections import CORRECTIONS
from twinledger.core.twins.series.recounts import RECOUNTS
from twinledger.core.twins.series.totals import TOTALS, PeriodRecord
from twinledger.server.calls.readers import check_read
from twinledger.v1 import block_pb2, operation_pb2, transaction_pb2
from twinledger.v1 import twin_service_pb2 as pb

_READABLE_KINDS: Final = frozenset({"update_twin", "propose"})
"""Their new fields, a condition and a reason, do not change what the operation did."""
_NEW_STATE: Final = (
    *(CORRECTIONS, RECOUNTS, FLEETS, RELATIONSHIP_TYPES),
    *(approvals.APPROVALS, approvals.COUNT_KEY, approvals.OPEN_LISTS),
    *(binding.FAMILIES, binding.TERMS, binding.FOLLOWED, progress.WATCHES, progress.FAN_OUTS),
)
_NEW_EVENTS: Final = frozenset(
    [*EventKind][[*EventKind].index(EventKind.SAMPLES_RECOUNTED) :]  # they stand last
)
_IDENTITIES: Final = identity_key(IdentityName(""))


def refusal(reason: str, version: int = 2) -> LedgerError:
    """Returns the error for an answer that needs a newer protocol."""
    return LedgerError(
        Code.PROTOCOL_UNKNOWN,
        f"{reason}, which needs protocol {version}. The node is fine: upgrade this client (one that"
        f" is not twinledger sends the metadata {PROTOCOL_METADATA_KEY}: {version})",
    )


def check_twin(twin: pb.Twin) -> None:
    """Refuses a twin that has relationships with properties."""
    if any(each.HasField("properties") for each in twin.relationships):
        raise _described_relationship(twin.twin_id)


def check_totals(twin_id: str, totals: Iterable[pb.Totals]) -> None:
    """Refuses totals that were corrected."""
    if any(each.revisions for each in totals):
        raise _corrected(twin_id)


def check_update(update: pb.TwinUpdate) -> None:
    """Refuses an update that an approval made, or whose operation is new."""
    if update.approval:
        raise refusal(f"an approval made version {update.version} of {update.twin_id}")
    if kind := _new_kind(update.operation):
        raise refusal(f"version {update.version} of {update.twin_id} was made by {kind}")


def check_transactions(transactions: Iterable[bytes]) -> None:
    """Refuses serialized transactions with a new operation; only those have new events."""
    for raw in transactions:
        check_read(0)
        kinds: list[str] = []
        with suppress(LedgerError):  # a block may hold a malformed one, which every client skips
            body = read_message(transaction_pb2.SignedTransaction, raw).body
            kinds = [_new_kind(each) for each in operation_messages(body)]
        if any(kinds):
            raise refusal(f"the answer holds a transaction with {max(kinds)}")


def check_events(events: Iterable[block_pb2.ReceiptEvent]) -> None:
    """Refuses a receipt with a new kind of event."""
    for event in events:
        if event.kind in _NEW_EVENTS:
            raise refusal(f"the transaction has the event {event.kind}")


def check_access(
    state: StateView, twin: TwinRecord, rules: Sequence[Rule], sign_offs: Sequence[SignOff]
) -> None:
    """Refuses the readable part of a policy if more decides, or if it names something new."""
    if fleet_of_twin(state, twin):
        raise refusal(f"access to {twin.twin_id} depends on a rule for a fleet")
    subjects = [rule.subject for rule in rules]
    subjects += [party for each in sign_offs for party in each.parties]
    permissions = [each.permissions for each in rules] + [each.permissions for each in sign_offs]
    if any(each.role is Role.DELEGATE for each in subjects):
        raise refusal(f"the policy of {twin.twin_id} names delegates")
    if any(Permission.CORRECT in each for each in permissions):
        raise refusal(f"the policy of {twin.twin_id} names the permission to correct")


def check_identity(record: IdentityRecord) -> None:
    """Refuses the record of a delegate."""
    if record.role is Role.DELEGATE:
        raise refusal(f"{record.identity} is a delegate")


def check_rule_record(state: StateView, key: bytes) -> None:
    """Refuses the record of a rule's version of the second edition."""
    if key.startswith(VERSIONS):
        name = key.removeprefix(VERSIONS).decode(errors="replace")
        if binding.find_terms(state, name) is not None:
            raise refusal(f"the rule {name} is of the second edition")


def check_proposal(state: StateView, proposal: Proposal, time_us: int) -> None:
    """Refuses a proposal that can still pass, but that protocol 1 would call void."""
    if proposal.status is not Status.OPEN or time_us > proposal.expires_at_us:
        return
    consortium, protocol = load_consortium(state), load_protocol(state)
    has_moved = proposal.ground != ground_of(consortium, protocol)
    if has_moved and proposal.stands_on(consortium, protocol):
        raise refusal(f"proposal {proposal.number} is still open after another one passed")


def check_claim(claim: claims.Claim, builder: Builder, time_us: int) -> None:
    """Refuses a claim that holds something new, or from which a client would conclude wrongly."""
    match claim:
        case claims.TwinClaim():
            _check_leaves(claim.id, claim.leaves)
        case claims.PropertyClaim() if claim.leaf is not None:
            _check_leaves(claim.id, [claim.leaf])
        case claims.PartsClaim():
            for part in claim.twins:
                _check_leaves(part.id, [each.leaf for each in part.leaves])
        case claims.HistoryClaim():
            _check_history(claim)
        case claims.TransactionClaim():
            check_transactions([claim.transaction])
        case claims.BlockClaim():
            check_transactions(claim.transactions)
        case claims.TransactionsClaim():
            outcomes = [each for block in claim.blocks for each in block.transactions]
            check_transactions(each.transaction for each in outcomes)
        case claims.StateClaim():
            _check_state(claim, builder, time_us)


@dataclass(frozen=True, slots=True)
class _StateAt:
    """The state that a claim is about, which may be older than the newest."""

    builder: Builder
    height: int

    def get(self, key: bytes) -> bytes | None:
        return self.builder.chain.state(key, self.height).value


def _check_state(claim: claims.StateClaim, builder: Builder, time_us: int) -> None:
    state = _StateAt(builder, BlockHeader.decode(claim.block.header).height)
    for each in claim.values:
        _check_value(state, each.key, each.value, time_us)


def _check_value(state: StateView, key: bytes, raw: bytes | None, time_us: int) -> None:
    name = key.partition(b"/")[2].decode(errors="replace")
    if key.startswith(_NEW_STATE):
        raise refusal("it asks for a new kind of record")
    if key.startswith(POLICIES):  # an absent policy misleads too
        if (twin := find_twin(state, TwinId(name))) is not None:
            policy = policy_of_leaf(raw)
            check_access(state, twin, policy.rules, policy.sign_offs)
    elif raw is None:
        return
    elif key.startswith(TOTALS) and PeriodRecord.decode(raw).revisions:
        raise _corrected(name.partition("/")[0])
    elif key.startswith(_IDENTITIES):
        check_identity(IdentityRecord.decode(IdentityName(name), raw))
    elif key.startswith(VERSIONS):
        check_rule_record(state, key)
    elif key.startswith(PROPOSALS):
        check_proposal(state, Proposal.decode(int(name), raw), time_us)


def _check_history(claim: claims.HistoryClaim) -> None:
    _check_leaves(claim.id, claim.leaves)
    if any(EffectRecord.decode(raw).approval for raw in claim.effects):
        raise refusal(f"an approval changed {claim.id}")
    for transaction in claim.transactions:
        check_read(0)
        if kind := max(map(_new_kind, operation_messages(transaction.body))):
            raise refusal(f"the history of {claim.id} holds a transaction with {kind}")


def _check_leaves(twin_id: str, leaves: Iterable[claims.DisclosedLeaf]) -> None:
    for leaf in leaves:
        if leaf.key.startswith((b"relationship/", b"content/")):
            match decode(leaf.record):
                case {"properties": _}:
                    raise _described_relationship(twin_id)
                case {"readers": list(readers)} if protocol_of(map(str, readers)) > 1:
                    raise refusal(f"{twin_id} has content for delegates")


def _new_kind(operation: operation_pb2.Operation) -> str:
    """Returns the words for an operation that protocol 1 cannot read; empty for any other."""
    field = operation.WhichOneof("kind")
    if field is None or field in _READABLE_KINDS:
        return ""
    protocol = KINDS[field].protocol
    is_new = protocol is not None and protocol(getattr(operation, field)) > 1
    return f"the operation {field}" if is_new else ""


def _described_relationship(twin_id: str) -> LedgerError:
    return refusal(f"{twin_id} has a relationship with properties")


def _corrected(twin_id: str) -> LedgerError:
    return refusal(f"samples of {twin_id} in that period were corrected")
