"""Operations on a twin's policy and owner: access rules, sign-offs and transfer.

A retired twin's policy may still change, because the twin can still be read.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.storing import is_released, is_removed
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import MemberName, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.ledger.wire import optional
from twinledger.core.twins.access_rules import (
    WHOLE_TWIN,
    Effect,
    Permission,
    PolicyPath,
    Rule,
    SignOff,
    Subject,
    protocol_of,
    read_effect,
    read_path,
    read_rule,
    read_sign_off,
)
from twinledger.core.twins.change import store_update
from twinledger.core.twins.commands import drop_commands
from twinledger.core.twins.operations import custody
from twinledger.core.twins.operations.guard import Guard, require_keeper
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer, disclose_whole
from twinledger.core.twins.policy import RULE_BYTES, Policy, store_policy
from twinledger.core.twins.private.changing import keep_terms, sell_series
from twinledger.core.twins.reading import load_active_twin, load_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import binding
from twinledger.core.twins.rules.protection import protection_of, require_consent, require_granted
from twinledger.v1 import operation_pb2


@frozen
class PutAccessRule:
    """Puts a rule into a twin's policy."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    rule: Rule


def _read_put_rule(message: operation_pb2.PutAccessRule, limits: Limits) -> PutAccessRule:
    return PutAccessRule(*_read_twin_fields(message), read_rule(message.rule, limits))


def put_rule(state: StateDraft, operation: PutAccessRule, context: Context) -> Event:
    """Puts a rule into a twin's policy.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH or
            POLICY_TOO_LARGE.
    """
    guard, policy = _administered(state, operation, operation.rule.path, context)
    policy = _bounded(operation.twin_id, policy.with_rule(operation.rule), context.limits)
    return _store(state, guard.twin, policy, context)


def _disclose_put_rule(
    message: operation_pb2.PutAccessRule, viewer: Viewer
) -> operation_pb2.PutAccessRule | None:
    visible = viewer.sees_rule(TwinId(message.twin_id), message.rule.path, [message.rule.subject])
    return message if visible else None


@frozen
class DeleteAccessRule:
    """Removes a rule from a twin's policy."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    path: PolicyPath
    subject: Subject
    effect: Effect


def _read_delete_rule(message: operation_pb2.DeleteAccessRule, _limits: Limits) -> DeleteAccessRule:
    return DeleteAccessRule(
        *_read_twin_fields(message),
        read_path(message.path, PATH_DEPTH_MAX),
        Subject.parse(message.subject),
        read_effect(message.effect),
    )


def delete_rule(state: StateDraft, operation: DeleteAccessRule, context: Context) -> Event:
    """Removes a rule from a twin's policy.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH or
            NO_SUCH_POLICY_ENTRY.
    """
    guard, policy = _administered(state, operation, operation.path, context)
    rule = policy.rule(operation.path, operation.subject, operation.effect)
    if rule is None:
        named = f"{operation.effect.name.lower()} rule for {operation.subject.text}"
        raise LedgerError(Code.NO_SUCH_POLICY_ENTRY, f"{guard.part(operation.path)} has no {named}")
    return _store(state, guard.twin, policy.without_rule(rule), context)


def _disclose_delete_rule(
    message: operation_pb2.DeleteAccessRule, viewer: Viewer
) -> operation_pb2.DeleteAccessRule | None:
    visible = viewer.sees_rule(TwinId(message.twin_id), message.path, [message.subject])
    return message if visible else None


@frozen
class PutSignOff:
    """Requires several signatures for a part of a twin."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    sign_off: SignOff


def _read_put_sign_off(message: operation_pb2.PutSignOff, limits: Limits) -> PutSignOff:
    return PutSignOff(*_read_twin_fields(message), read_sign_off(message.sign_off, limits))


def put_sign_off(state: StateDraft, operation: PutSignOff, context: Context) -> Event:
    """Requires several signatures for a part of a twin.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH,
            PARTY_MISSING or POLICY_TOO_LARGE.
    """
    protection = protection_of(state, load_twin(state, operation.twin_id), context)
    guard, policy = _administered(state, operation, operation.sign_off.path, context)
    _require_existing_sign_off(state, guard, policy, operation.sign_off.path)
    if protection:
        require_consent(state, protection.to_sign_off(operation.sign_off), context)
    policy = _bounded(operation.twin_id, policy.with_sign_off(operation.sign_off), context.limits)
    return _store(state, guard.twin, policy, context)


def _disclose_put_sign_off(
    message: operation_pb2.PutSignOff, viewer: Viewer
) -> operation_pb2.PutSignOff | None:
    visible = viewer.sees_rule(
        TwinId(message.twin_id), message.sign_off.path, message.sign_off.parties
    )
    return message if visible else None


@frozen
class DeleteSignOff:
    """Removes a sign-off."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    path: PolicyPath


def _read_delete_sign_off(message: operation_pb2.DeleteSignOff, _limits: Limits) -> DeleteSignOff:
    return DeleteSignOff(*_read_twin_fields(message), read_path(message.path, PATH_DEPTH_MAX))


def delete_sign_off(state: StateDraft, operation: DeleteSignOff, context: Context) -> Event:
    """Removes a sign-off.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, SIGN_OFF_MISSING, VERSION_MISMATCH or
            NO_SUCH_POLICY_ENTRY.
    """
    guard, policy = _administered(state, operation, operation.path, context)
    if policy.sign_off(operation.path) is None:
        raise LedgerError(
            Code.NO_SUCH_POLICY_ENTRY, f"{guard.part(operation.path)} has no sign-off"
        )
    _require_existing_sign_off(state, guard, policy, operation.path)
    return _store(state, guard.twin, policy.without_sign_off(operation.path), context)


def _disclose_delete_sign_off(
    message: operation_pb2.DeleteSignOff, viewer: Viewer
) -> operation_pb2.DeleteSignOff | None:
    visible = viewer.sees_rule(TwinId(message.twin_id), message.path, [])
    return message if visible else None


@frozen
class TransferTwin:
    """Makes another member a twin's owner."""

    twin_id: TwinId
    expected_version: int | None
    observed_at_us: int | None
    new_owner: MemberName
    rules: tuple[str, ...]
    keeps_custody: bool = False
    grants_writes: bool = False


def _read_transfer(message: operation_pb2.TransferTwin, _limits: Limits) -> TransferTwin:
    fields = _read_twin_fields(message)
    new_owner = names.member(message.new_owner)
    rules = tuple(message.rules[: binding.FOLLOWED_MAX + 1])
    if len(rules) > binding.FOLLOWED_MAX or not all(map(names.is_rule_version, rules)):
        detail = f"a transfer lists at most {binding.FOLLOWED_MAX} versions like acme/service@2"
        raise LedgerError(Code.INVALID_RULE, detail)
    return TransferTwin(*fields, new_owner, rules, message.keeps_custody, message.grants_writes)


def _transfer_protocol(message: operation_pb2.TransferTwin) -> int:
    return max(
        Feature.CUSTODY.needed_if(message.keeps_custody),
        Feature.RULE_PROTECTION.needed_if(message.grants_writes),
        Feature.SECOND_EDITION.needed_if(len(message.rules) > 0),
    )


def transfer(state: StateDraft, operation: TransferTwin, context: Context) -> Event:
    """Gives a twin to another owner, who must sign too.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, MEMBER_NOT_FOUND, ALREADY_OWNER, PARTY_MISSING, RULES_NOT_AGREED,
            WRITES_NOT_GRANTED, TOO_MANY_ACCEPTED, TOO_MANY_SERIES or NOT_CUSTODIAN.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    guard.require(Permission.TRANSFER, (WHOLE_TWIN,), operation.expected_version)
    if not context.rebuilding and load_consortium(state).member(operation.new_owner) is None:
        raise LedgerError(Code.MEMBER_NOT_FOUND, operation.new_owner)
    if operation.new_owner == twin.owner:
        raise LedgerError(Code.ALREADY_OWNER, f"{twin.twin_id} belongs to {twin.owner}")
    require_keeper(context, operation.new_owner, f"accepting {twin.twin_id}")
    # Or the new owner's devices would obey the former owner.
    drop_commands(state, twin.twin_id, context)
    handed = replace(twin, owner=operation.new_owner)
    if context.details is not None:
        _require_agreed(binding.carry_over(state, twin, handed, context), operation, context)
        require_granted(state, operation.rules, operation.grants_writes)
    observed_at_us, keeps = operation.observed_at_us, operation.keeps_custody
    sell_series(state, twin, context, observed_at_us)
    custody.sell(state, twin, operation.new_owner, observed_at_us, context, keeps_custody=keeps)
    return store_update(state, handed, context, EventKind.TWIN_TRANSFERRED)


def _require_agreed(following: list[str], operation: TransferTwin, context: Context) -> None:
    """Checks that the new owner accepts the rules that follow the twin."""
    if tuple(following) != operation.rules:
        detail = f"those that follow {operation.twin_id} are: {', '.join(following) or 'none'}"
        raise LedgerError(Code.RULES_NOT_AGREED, detail)
    if following:
        context.require_voter(operation.new_owner)


def _read_twin_fields(message: Any) -> tuple[TwinId, int | None, int | None]:
    """Reads the fields that these operations share: twin id, expected version, time observed."""
    return (
        names.twin_id(message.twin_id),
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
    )


def _administered(
    state: StateDraft,
    operation: PutAccessRule | DeleteAccessRule | PutSignOff | DeleteSignOff,
    path: PolicyPath,
    context: Context,
) -> tuple[Guard, Policy]:
    """Checks that the authors administer the path; returns the guard and the unexpired rules."""
    guard = Guard.of(state, load_twin(state, operation.twin_id), context)
    policy = guard.access.policy.without_expired(context.time_us)
    # Only a sign-off that is there already can be changed without a released member.
    is_repair = isinstance(operation, PutSignOff | DeleteSignOff) and policy.sign_off(path)
    if is_repair and not context.rebuilding:
        guard.require_at(Permission.ADMINISTER, path)
        for sign_off in guard.access.sign_offs(Permission.ADMINISTER, path):
            _require_remaining(state, guard, sign_off)
        guard.require_version(operation.expected_version, path)
    else:
        guard.require(Permission.ADMINISTER, (path,), operation.expected_version)
    return guard, policy


def _require_remaining(state: StateView, guard: Guard, sign_off: SignOff) -> None:
    """Raises SIGN_OFF_MISSING for a change of sign-offs, and says if only a vote can help."""
    needed = without_released(state, sign_off)
    try:
        guard.require_signed(needed)
    except LedgerError as error:
        gone = [
            member
            for member in map(_member_in, needed.parties)
            if is_removed(state, MemberName(member))
        ]
        if len(needed.parties) - len(gone) >= needed.required or not guard.shows_twin(needed.path):
            raise
        vote = "a vote under protocol 3 must release its sign-offs (docs/operations/governance.md)"
        raise LedgerError(error.code, f"{error.detail}. {gone[0]} was removed, so {vote}") from None


def without_released(state: StateView, sign_off: SignOff) -> SignOff:
    """Returns a sign-off as it guards a change of sign-offs: without the members that are released.

    It still needs as many signatures as before, unless too few parties are left.
    """
    left = [party for party in sign_off.parties if not is_released(state, _member_in(party))]
    return replace(sign_off, parties=tuple(left), required=min(sign_off.required, len(left)))


def _member_in(party: Subject) -> str:
    return names.member_of(party.identity) if party.identity else party.member or ""


def _require_existing_sign_off(
    state: StateView, guard: Guard, policy: Policy, path: PolicyPath
) -> None:
    """Requires the signatures of an existing sign-off, or a party could simply remove it."""
    old = policy.sign_off(path)
    if old is not None and not guard.rebuilding:
        _require_remaining(state, guard, old)


def _bounded(twin_id: TwinId, policy: Policy, limits: Limits) -> Policy:
    """Returns the policy, or raises POLICY_TOO_LARGE. Removals are never limited."""
    limit = limits.max_policy_rules
    if policy.size > limit or len(policy.encode()) > limit * RULE_BYTES:
        detail = (
            f"the policy of {twin_id} would be too large; "
            f"the limit is {limit} rules and sign-offs in {limit * RULE_BYTES:,} bytes"
        )
        raise LedgerError(Code.POLICY_TOO_LARGE, detail)
    return policy


def _store(state: StateDraft, twin: TwinRecord, policy: Policy, context: Context) -> Event:
    keep_terms(state, twin, context)
    store_policy(state, twin.twin_id, policy, context)
    return store_update(state, twin, context, EventKind.POLICY_CHANGED)


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.PutAccessRule,
        read=_read_put_rule,
        apply=put_rule,
        work=320,
        disclose=_disclose_put_rule,
        protocol=lambda message: protocol_of([message.rule.subject], message.rule.permissions),
    ),
    TwinOperationKind(
        message=operation_pb2.DeleteAccessRule,
        read=_read_delete_rule,
        apply=delete_rule,
        work=320,
        disclose=_disclose_delete_rule,
        protocol=lambda message: protocol_of([message.subject]),
    ),
    TwinOperationKind(
        message=operation_pb2.PutSignOff,
        read=_read_put_sign_off,
        apply=put_sign_off,
        work=320,
        disclose=_disclose_put_sign_off,
        protocol=lambda put: protocol_of(put.sign_off.parties, put.sign_off.permissions),
    ),
    TwinOperationKind(
        message=operation_pb2.DeleteSignOff,
        read=_read_delete_sign_off,
        apply=delete_sign_off,
        work=320,
        disclose=_disclose_delete_sign_off,
    ),
    TwinOperationKind(
        message=operation_pb2.TransferTwin,
        read=_read_transfer,
        apply=transfer,
        work=1_200,
        protocol=_transfer_protocol,
        disclose=disclose_whole,
    ),
)
