"""Previews an approval: whom it needs, and what executing it would do now.

A preview simulates the signatures of others, as otherwise only admins and auditors may. So anybody
else gets it only for an approval that asks them, and only from the state that they may read.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.wire import read_message
from twinledger.core.queries.approval_outlook import approver, changed_bindings
from twinledger.core.queries.approval_parties import (
    least_signer,
    needed_parties,
    stand_in,
    updated_twin,
)
from twinledger.core.twins import approvals
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.access_rules import WHOLE_TWIN, Subject
from twinledger.core.twins.approval_ground import outdated, signer_of
from twinledger.core.twins.approvals import Answer, ApprovalRecord, ApprovalStatus, Seat
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.policy import POLICIES
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import Origin
from twinledger.core.twins.visibility import Visibility
from twinledger.server.services.approvals.conditions import conditions
from twinledger.server.services.approvals.listing import listed
from twinledger.server.services.simulating import simulate_signed
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation


def preview_approval(
    request: pb.PreviewApprovalRequest, visibility: Visibility[ChainReader], chain_id: bytes
) -> pb.PreviewApprovalResponse:
    """Returns the preview of an approval, or of a new one.

    Raises:
        LedgerError: APPROVAL_NOT_FOUND. For a new one: BAD_APPROVAL if too few could approve it,
            TWIN_NOT_FOUND, or the refusal of an operation.
    """
    if not request.number:
        return _preview_new(request, visibility, chain_id)
    state, time_us = visibility.state, visibility.time_us
    approval = approvals.find_approval(state, request.number)
    if approval is None or not visibility.reads_approval(approval):
        raise LedgerError(Code.APPROVAL_NOT_FOUND, f"approval {request.number}")
    response = pb.PreviewApprovalResponse(
        approval=listed(approval, visibility), height=state.applied_height or 0
    )
    if request.record_only or approval.status_at(time_us) is not ApprovalStatus.OPEN:
        return response
    is_asked = visibility.sees_all or approval.seat_of(visibility.reader) is not None
    if is_asked or all(map(visibility.knows, approval.twins)):  # anybody can ask about any twin
        response.outdated = outdated(state, approval, time_us)
        response.binding_changes.extend(_binding_changes(visibility, approval))
    if request.with_conditions and not response.outdated:
        response.conditions.extend(conditions(visibility, approval))
    asker = signer_of(state, approval.asked, time_us)
    if is_asked and asker and not response.outdated:
        authors = [asker, *_signers(approval, asker, visibility).values()]
        with suppress_codes(Code.ACCESS_DENIED):
            simulation, saw_all = simulate_signed(
                approval.operations, authors, visibility, chain_id
            )
            if saw_all or not simulation.receipt.code:
                response.simulation.CopyFrom(simulation)
    return response


def _signers(
    approval: ApprovalRecord, asker: IdentityRecord, visibility: Visibility[ChainReader]
) -> dict[str, IdentityRecord]:
    """Returns by party who would sign: the caller, who has approved, or else who could."""
    own = approval.seat_of(visibility.reader)
    signers = dict[str, IdentityRecord]()
    for position, seat in enumerate(approval.seats):
        approved = approver(visibility.state, seat, visibility.time_us)
        if signer := visibility.reader if position == own else approved:
            signers[seat.party] = signer
    free = [
        Subject.parse(approval_seat.party)
        for approval_seat in approval.seats
        if not approval_seat.declined
    ]
    for party in sorted(free, key=lambda subject: (not subject.identity, not subject.role)):
        taken = [asker, *signers.values()]
        if party.text not in signers and (
            signer := stand_in(visibility.state, party, taken, visibility.time_us)
        ):
            signers[party.text] = signer
    return signers


def _binding_changes(
    visibility: Visibility[ChainReader], approval: ApprovalRecord
) -> Iterator[pb.BindingChange]:
    state = visibility.state
    messages = approval.messages()
    for twin in filter(None, (find_twin(state, twin_id) for twin_id in approval.twins)):
        ending, starting = changed_bindings(state, twin, messages)
        if (ending or starting) and visibility.shows_rules_of(twin, approval):
            for rule in (*ending, *starting):
                yield pb.BindingChange(twin_id=twin.twin_id, rule=rule, ends=rule in ending)


def _preview_new(
    request: pb.PreviewApprovalRequest, visibility: Visibility[ChainReader], chain_id: bytes
) -> pb.PreviewApprovalResponse:
    state, asker = visibility.state, visibility.reader
    approval = _draft(request, visibility)
    parties = [seat.party for seat in approval.seats]
    signers = _signers(approval, asker, visibility)
    if len(signers) < approval.required:
        empty = ", ".join(party for party in parties if party not in signers)
        raise LedgerError(Code.BAD_APPROVAL, f"nobody but the asker could approve for {empty}")
    response = pb.PreviewApprovalResponse(
        height=state.applied_height or 0,
        parties=parties,
        required=approval.required,
        simulated_alone=not visibility.sees_all,
    )
    if visibility.sees_all or all(map(visibility.knows, approval.twins)):
        response.binding_changes.extend(_binding_changes(visibility, approval))
        response.unreadable_for.extend(_unreadable_for(approval, signers, visibility))
    if request.with_conditions:
        response.conditions.extend(conditions(visibility, approval))
    authors = [asker, *signers.values()] if visibility.sees_all else [asker]
    with suppress_codes(Code.ACCESS_DENIED):
        simulation, saw_all = simulate_signed(request.operations, authors, visibility, chain_id)
        if saw_all or simulation.receipt.code != Code.TWIN_NOT_FOUND:
            response.simulation.CopyFrom(simulation)
    return response


def _draft(
    request: pb.PreviewApprovalRequest, visibility: Visibility[ChainReader]
) -> ApprovalRecord:
    """Returns the approval that the caller is about to ask for, as far as a preview needs it."""
    limits = load_consortium(visibility.state).limits
    asker = visibility.reader
    size = sum(map(len, request.operations))
    if size > limits.max_transaction_bytes or len(request.operations) > limits.max_operations:
        raise LedgerError(Code.APPROVAL_TOO_LARGE, "it does not fit a transaction")
    messages = [read_message(Operation, raw) for raw in request.operations]
    for message in messages:
        read_operation(message, limits)
    messages = [operation for operation in messages if not operation.HasField("recount_samples")]
    parties = [*request.parties]
    required = len(request.parties)
    if not parties:
        parties, required = needed_parties(visibility, messages)
    if len(parties) >= limits.max_authors:
        detail = f"it would ask {len(parties)} parties; name at most {limits.max_authors - 1}"
        raise LedgerError(Code.BAD_APPROVAL, detail)
    origin = Origin(TransactionId(b""), (asker.identity,), None, visibility.time_us, 0, 0)
    return ApprovalRecord(
        number=0,
        asked=Answer(True, asker.public_key, "", origin),
        reason="",
        lifetime_us=0,
        operations=tuple(operation.SerializeToString() for operation in messages),
        twins=tuple(sorted(set(filter(None, map(updated_twin, messages))))),
        seats=tuple(map(Seat, parties)),
        required=required,
        ground=b"",
        salt=b"",
    )


@dataclass(frozen=True, slots=True)
class _WithoutPolicies:
    """A state in which no twin has a policy, for a caller who may not see them."""

    state: StateView

    def get(self, key: bytes) -> bytes | None:
        return None if key.startswith(POLICIES) else self.state.get(key)


def _unreadable_for(
    approval: ApprovalRecord,
    signers: dict[str, IdentityRecord],
    visibility: Visibility[ChainReader],
) -> Iterator[str]:
    sees_policies = all(visibility.sees_rule(twin, WHOLE_TWIN, ()) for twin in approval.twins)
    state = visibility.state if sees_policies else _WithoutPolicies(visibility.state)
    for text, signer in signers.items():
        party = Subject.parse(text)
        reader = signer if party.identity else least_signer(party)
        theirs: Visibility[StateView] = Visibility(state, reader, visibility.time_us)
        if reader.role not in READ_ALL and not theirs.reads_approval(approval):
            yield text
