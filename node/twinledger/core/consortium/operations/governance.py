"""Operations on proposals: propose, vote and withdraw, and the effect of a proposal that passes.

Each member has one vote. A proposal passes, and takes effect, with the vote that raises the
approvals above the share that the rules require. It is rejected with the vote after which it can no
longer pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

from twinledger.core.consortium.configuration import check_settled, leave
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.plan import (
    Plan,
    agreed_terms_hash,
    percent_of,
    plan,
    proposal_inputs_hash,
)
from twinledger.core.consortium.governance.proposals import (
    Proposal,
    Status,
    count,
    find_proposal,
    store_proposal,
)
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY, load_protocol
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium, load_consortium
from twinledger.core.consortium.namespaces import GRANTS_MAX, is_namespace
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import (
    HASH_SIZE,
    OperationKind,
    read_join_file,
    read_reason,
)
from twinledger.core.consortium.own_changes import count_own_change
from twinledger.core.consortium.rules import passes
from twinledger.core.consortium.storing import (
    RELEASED,
    bury_member,
    check_new_member,
    check_releasable,
    store,
)
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.untrusted import excerpt
from twinledger.v1 import governance_pb2

_EVENTS = {
    Status.OPEN: EventKind.VOTED,
    Status.PASSED: EventKind.PROPOSAL_PASSED,
    Status.REJECTED: EventKind.PROPOSAL_REJECTED,
}


@frozen
class Propose:
    """Proposes a change and approves it. `ground` is the hash of the state it was planned on."""

    ground: bytes
    change: Change
    reason: str = ""


def _read_propose(message: governance_pb2.Propose, _limits: Limits) -> Propose:
    kind = message.WhichOneof("change")
    if kind is None or len(message.ground) != HASH_SIZE:
        raise _bad_proposal("it needs a change, and a ground of 32 bytes")
    reason = read_reason(message.reason, is_required=False)
    return Propose(message.ground, _CHANGES[kind](getattr(message, kind)), reason)


def propose(state: StateDraft, operation: Propose, context: Context) -> Event:
    """Makes a proposal, and votes for it.

    Raises:
        LedgerError: NOT_A_VOTER, GROUND_MOVED, TOO_MANY_CHANGES, or an error of `plan` or of the
            change's effect.
    """
    consortium = load_consortium(state)
    author, member = context.voter(consortium)
    protocol = load_protocol(state)
    if operation.ground != agreed_terms_hash(consortium, protocol):
        raise _ground_moved()
    has_basis = Feature.PROPOSAL_BASIS.is_in(protocol.at(context.height))
    count_own_change(state, member.name, context.time_us)
    proposal = Proposal(
        number=count(state) + 1,
        change=operation.change,
        ground=operation.ground,
        proposer=author.identity,
        height=context.height,
        expires_at_us=context.time_us + consortium.rules.proposal_lifetime_us,
        votes={member.name: True},
        reason=operation.reason,
        basis=proposal_inputs_hash(consortium, protocol, operation.change) if has_basis else b"",
    )
    _check_former(state, _plan(state, proposal, context))
    decided = _decide(state, proposal, consortium, context)
    kind = EventKind.PROPOSED if decided is Status.OPEN else _EVENTS[decided]
    return Event(kind, str(proposal.number), 0)


@frozen
class Vote:
    """Approves or rejects a proposal. `plan` is the hash of the plan that the voter saw."""

    proposal: int
    plan: bytes
    approve: bool


def _read_vote(message: governance_pb2.Vote, _limits: Limits) -> Vote:
    if len(message.plan) != HASH_SIZE:
        raise _bad_proposal("a vote names the plan, 32 bytes")
    return Vote(_signed_int(message.proposal), message.plan, message.approve)


def vote(state: StateDraft, operation: Vote, context: Context) -> Event:
    """Casts a member's vote on a proposal.

    Raises:
        LedgerError: NOT_A_VOTER, PROPOSAL_NOT_FOUND, PROPOSAL_CLOSED, PROPOSAL_EXPIRED,
            PLAN_CHANGED, VOTED_TWICE, GROUND_MOVED; for the deciding vote also the errors of
            `propose`.
    """
    consortium = load_consortium(state)
    _, member = context.voter(consortium, or_delegate=True)
    proposal = _load_open(state, operation.proposal)
    if context.time_us > proposal.expires_at_us:
        raise LedgerError(Code.PROPOSAL_EXPIRED, f"proposal {proposal.number}")
    if operation.plan != proposal.plan:
        raise LedgerError(Code.PLAN_CHANGED, f"proposal {proposal.number}")
    if member.name in proposal.votes:
        raise LedgerError(Code.VOTED_TWICE, f"{member.name}, on proposal {proposal.number}")
    if not proposal.stands_on(consortium, load_protocol(state)):
        raise _ground_moved()
    votes = {**proposal.votes, member.name: operation.approve}
    decided = _decide(state, replace(proposal, votes=votes), consortium, context)
    return Event(_EVENTS[decided], str(proposal.number), 0)


@frozen
class Withdraw:
    """Withdraws a proposal."""

    proposal: int


def _read_withdraw(message: governance_pb2.Withdraw, _limits: Limits) -> Withdraw:
    return Withdraw(_signed_int(message.proposal))


def withdraw(state: StateDraft, operation: Withdraw, context: Context) -> Event:
    """Withdraws a proposal.

    Raises:
        LedgerError: NOT_A_VOTER, PROPOSAL_NOT_FOUND, PROPOSAL_CLOSED, NOT_THE_PROPOSER.
    """
    _, member = context.voter(load_consortium(state))
    proposal = _load_open(state, operation.proposal)
    if proposal.proposing_member != member.name:
        detail = f"proposal {proposal.number} was made by {proposal.proposer}"
        raise LedgerError(Code.NOT_THE_PROPOSER, detail)
    _close(state, proposal, Status.WITHDRAWN, context)
    return Event(EventKind.PROPOSAL_WITHDRAWN, str(proposal.number), 0)


def _load_open(state: StateDraft, number: int) -> Proposal:
    proposal = find_proposal(state, number)
    if proposal is None:
        raise LedgerError(Code.PROPOSAL_NOT_FOUND, f"proposal {number}")
    if proposal.status is not Status.OPEN:
        raise LedgerError(Code.PROPOSAL_CLOSED, f"proposal {number} is {proposal.status}")
    return proposal


def _ground_moved() -> LedgerError:
    detail = "its members, rules, limits, namespaces or protocol differ now"
    return LedgerError(Code.GROUND_MOVED, detail)


def _plan(state: StateDraft, proposal: Proposal, context: Context) -> Plan:
    return plan(load_consortium(state), load_protocol(state), proposal.change, context.height)


def _decide(
    state: StateDraft, proposal: Proposal, consortium: Consortium, context: Context
) -> Status:
    """Counts the votes. A proposal that passes is planned on the current state and applied."""
    percent = percent_of(consortium.rules, proposal.change)
    members = len(consortium.members)
    against = len(proposal.votes) - proposal.approvals
    if passes(proposal.approvals, members, percent):
        _take_effect(state, _plan(state, proposal, context), context)
        return _close(state, proposal, Status.PASSED, context)
    if not passes(members - against, members, percent):
        return _close(state, proposal, Status.REJECTED, context)
    store_proposal(state, proposal)
    return Status.OPEN


def _close(state: StateDraft, proposal: Proposal, status: Status, context: Context) -> Status:
    store_proposal(state, replace(proposal, status=status, decided_height=context.height))
    return status


def _check_former(state: StateDraft, planned: Plan) -> None:
    """Checks a plan against the former members, nodes and keys, which only the state has."""
    if isinstance(planned.change, ReleaseSignOffs):
        check_releasable(state, planned.change.member)
    if planned.newcomer is not None:
        check_new_member(state, planned.newcomer)


def _take_effect(state: StateDraft, planned: Plan, context: Context) -> None:
    _check_former(state, planned)
    before, after = planned.before, planned.after
    if newcomer := planned.newcomer:
        for admin in newcomer.admins:
            record = IdentityRecord(newcomer.identity(admin), admin.public_key, Role.ADMIN)
            state.put(record.key, record.encode())
    if removed := planned.removed:
        check_settled(before)
        after = leave(state, after, removed.name, removed.nodes)
        bury_member(state, removed, context.height)
    if isinstance(planned.change, ChangeProtocol):
        changed = load_protocol(state).changed(planned.change, context.height)
        state.put(PROTOCOL_KEY, changed.encode())
    if isinstance(planned.change, ReleaseSignOffs):
        state.put(RELEASED + planned.change.member.encode(), encode(context.height))
    if settings := allowances.settings_in(planned.change):
        allowances.store_settings(state, settings, before)
    if after != before:
        store(state, before, after)


def _read_admit(message: governance_pb2.AdmitMember) -> AdmitMember:
    return AdmitMember(read_join_file(message.join_file))


def _read_remove(message: governance_pb2.RemoveMember) -> RemoveMember:
    if not names.is_name(message.member):
        raise _bad_proposal("the member's name is not 1 to 64 of A-Z a-z 0-9 . _ -")
    return RemoveMember(MemberName(message.member))


def _read_rules(message: governance_pb2.ChangeRules) -> ChangeRules:
    rules = _values(message.rules)
    limits = _values(message.limits)
    if not rules and not limits:
        raise _bad_proposal("it changes no rule and no limit")
    return ChangeRules(rules, limits)


def _values(messages: Iterable[governance_pb2.RuleValue]) -> tuple[tuple[str, int], ...]:
    values = tuple([(message.name, message.value) for message in messages])
    if any(name >= other for (name, _), (other, _) in pairwise(values)):
        raise _bad_proposal("the names of rules or limits are not strictly ascending")
    return values


def _read_protocol(message: governance_pb2.ChangeProtocol) -> ChangeProtocol:
    return ChangeProtocol(message.version, _signed_int(message.activation_height))


def read_grant(message: governance_pb2.GrantNamespaces) -> GrantNamespaces:
    """Makes the checks of a grant that need no state, or raises BAD_PROPOSAL or BAD_MEMBER."""
    if not 1 <= len(message.namespaces) <= GRANTS_MAX:
        raise _bad_proposal(f"it names 1 to {GRANTS_MAX} namespaces")
    for namespace in message.namespaces:
        if not is_namespace(namespace):
            form = "the start of a model's id, without a version, such as dtmi:com:example"
            raise _bad_proposal(f"{excerpt(namespace)} is not a namespace: {form}")
    if any(namespace >= other for namespace, other in pairwise(message.namespaces)):
        raise _bad_proposal("the namespaces are not strictly ascending")
    member = message.member and names.member(message.member)
    return GrantNamespaces(tuple(message.namespaces), member)


_CHANGES: Final[dict[str, Callable[[Any], Change]]] = {
    "admit_member": _read_admit,
    "remove_member": _read_remove,
    "change_rules": _read_rules,
    "change_protocol": _read_protocol,
    "grant_namespaces": read_grant,
    "release_sign_offs": lambda message: ReleaseSignOffs(_read_remove(message).member),
}


def _propose_protocol(message: governance_pb2.Propose) -> int:
    return max(
        Feature.SIGN_OFF_RELEASE.needed_if(message.HasField("release_sign_offs")),
        Feature.PROPOSAL_REASONS.needed_if(bool(message.reason)),
    )


def _signed_int(number: int) -> int:
    """Checks that an unsigned number from the wire fits the state's signed integers."""
    if number > INT_MAX:
        raise _bad_proposal(f"{number} is too large a number")
    return number


def _bad_proposal(detail: str) -> LedgerError:
    return LedgerError(Code.BAD_PROPOSAL, detail)


KINDS: Final = (
    OperationKind(
        message=governance_pb2.Propose,
        read=_read_propose,
        apply=propose,
        work=4_700,
        may_end_keys=True,  # a proposal that passes at once may remove a member
        protocol=_propose_protocol,
    ),
    OperationKind(
        message=governance_pb2.Vote,
        read=_read_vote,
        apply=vote,
        work=8_000,
        may_end_keys=True,  # the deciding vote may remove a member
    ),
    OperationKind(
        message=governance_pb2.Withdraw,
        read=_read_withdraw,
        apply=withdraw,
        work=300,
        may_end_keys=False,
    ),
)
