"""The operations that add, accept and disable rules. They update no twin, and are public."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from google.protobuf.message import Message

from twinledger.consortium.operations.context import Context
from twinledger.consortium.operations.kind import OperationKind
from twinledger.consortium.rules import MEMBERS_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits
from twinledger.ledger.receipt import Event, EventKind
from twinledger.ledger.state import StateDraft
from twinledger.ledger.untrusted import excerpt
from twinledger.ledger.wire import is_repeated
from twinledger.twins.change import encoded_origin
from twinledger.twins.models import load_model
from twinledger.twins.rules import records
from twinledger.twins.rules.definitions import Definition, read_definition, rule_name
from twinledger.twins.rules.records import Acceptance, RuleHead
from twinledger.v1 import rule_pb2

ACCEPTED_MAX: Final = 16
"""The rules that a member may accept for one model, and for one twin."""
_LEVELS_MAX: Final = 48
"""More than any well-formed rule has. Parsers of protobuf give up at about 100, but not all at the
same depth, so whatever comes near must be malformed for those that can read it too."""
_BYTE_WORK: Final = 4
"""The cost of reading and storing a byte of the densest rule."""
_OFFER_WORK: Final = 10
"""The cost of checking and storing one member to which a rule is offered."""


def _read_add(message: rule_pb2.AddRule, _limits: Limits) -> rule_pb2.AddRule:
    """Checks only the nesting: the rest is too slow for a transaction that may be unsigned."""
    level: list[Message] = [message.definition]
    for _ in range(_LEVELS_MAX):
        level = [inner for outer in level for inner in _messages_in(outer)]
    if level:
        raise LedgerError(Code.INVALID_RULE, f"its messages nest more than {_LEVELS_MAX} deep")
    return message


def _messages_in(message: Message) -> Iterator[Message]:
    for field, value in message.ListFields():
        if field.message_type is not None:
            yield from value if is_repeated(field) else (value,)


def add_rule(state: StateDraft, operation: rule_pb2.AddRule, context: Context) -> Event:
    """Adds a version of a rule for the first author's member.

    Raises:
        LedgerError: ACCESS_DENIED, INVALID_RULE, MEMBER_NOT_FOUND, MODEL_NOT_FOUND or
            WRONG_RULE_VERSION.
    """
    member = context.first_member
    context.require_admin(member)
    definition = read_definition(operation.definition)
    offered_to = _read_offer(operation, definition, context)
    load_model(state, operation.definition.model)
    rule = f"{member}/{definition.name}"
    head = records.load_head(state, rule)
    if operation.version != head.latest + 1:
        detail = f"the next version of {rule} is {head.latest + 1}, not {operation.version}"
        raise LedgerError(Code.WRONG_RULE_VERSION, detail)
    name = records.version_name(rule, operation.version)
    state.put(records.rule_key(rule), RuleHead(operation.version, head.withdrawn).encode())
    record = records.encode_version(definition, offered_to, encoded_origin(context, None))
    state.put(records.version_key(name), record)
    return Event(EventKind.RULE_ADDED, name, 0)


def _read_offer(operation: rule_pb2.AddRule, definition: Definition, context: Context) -> list[str]:
    """Returns the members to which a version is offered; INVALID_RULE or MEMBER_NOT_FOUND."""
    if not operation.offered_to:
        return []
    if not definition.creates:  # a list would seem to keep the other members out
        detail = "a rule that creates no twins takes no offer: every member may accept it"
        raise LedgerError(Code.INVALID_RULE, detail)
    if len(operation.offered_to) > MEMBERS_MAX:
        raise LedgerError(Code.INVALID_RULE, f"it is offered to more than {MEMBERS_MAX} members")
    offered_to = list(operation.offered_to)
    members = {str(each.name) for each in context.agreed.members}
    for member in offered_to:
        if member not in members:  # else whoever joins under a mistyped name would have the offer
            raise LedgerError(Code.MEMBER_NOT_FOUND, excerpt(member))
    if offered_to != sorted(set(offered_to)):
        raise LedgerError(Code.INVALID_RULE, "offered_to must be distinct and ascending")
    return offered_to


def _add_work(operation: rule_pb2.AddRule, _authors: int) -> int:
    return _BYTE_WORK * operation.definition.ByteSize() + _OFFER_WORK * len(operation.offered_to)


def _read_accept(message: rule_pb2.AcceptRule, _limits: Limits) -> rule_pb2.AcceptRule:
    rule_name(message.rule)
    return message


def accept_rule(state: StateDraft, operation: rule_pb2.AcceptRule, context: Context) -> Event:
    """Binds the twins of the first author's member by one version, in place of any other.

    Raises:
        LedgerError: ACCESS_DENIED, UNKNOWN_RULE, RULE_WITHDRAWN, RULE_NOT_OFFERED or
            TOO_MANY_ACCEPTED.
    """
    member, rule = context.first_member, operation.rule
    context.require_voter(member)
    name = records.version_name(rule, operation.version)
    raw = state.get(records.version_key(name))
    if raw is None:
        raise LedgerError(Code.UNKNOWN_RULE, name)
    if operation.version <= records.load_head(state, rule).withdrawn:
        raise LedgerError(Code.RULE_WITHDRAWN, name)
    records.require_offered(name, records.offer_of_version(raw), member)
    scope = records.scope_of_version(raw)
    _end_acceptance(state, rule, member)
    accepted = records.load_binding(state, member, scope)
    if len(accepted) >= ACCEPTED_MAX:
        detail = f"{member} has accepted {ACCEPTED_MAX} for the {scope.replace('/', ' ', 1)}"
        raise LedgerError(Code.TOO_MANY_ACCEPTED, detail)
    records.store_binding(state, member, scope, [*accepted, name])
    record = records.encode_acceptance(operation.version, scope, encoded_origin(context, None))
    state.put(records.acceptance_key(rule, member), record)
    return Event(EventKind.RULE_ACCEPTED, name, 0)


def _read_disable(message: rule_pb2.DisableRule, _limits: Limits) -> rule_pb2.DisableRule:
    rule_name(message.rule)
    return message


def disable_rule(state: StateDraft, operation: rule_pb2.DisableRule, context: Context) -> Event:
    """Frees the twins of the first author's member from a rule, or those of every member.

    Raises:
        LedgerError: ACCESS_DENIED, UNKNOWN_RULE, RULE_WITHDRAWN or RULE_NOT_ACCEPTED.
    """
    member, rule = context.first_member, operation.rule
    if operation.everywhere:
        context.require_admin(member)
    context.require_voter(member)
    head = records.load_head(state, rule)
    if head.latest == 0:
        raise LedgerError(Code.UNKNOWN_RULE, rule)
    was_accepted = _end_acceptance(state, rule, member)
    if operation.everywhere:
        if not rule.startswith(f"{member}/"):
            detail = f"only the member that added {rule} may disable it everywhere"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        if head.withdrawn == head.latest:
            raise LedgerError(Code.RULE_WITHDRAWN, rule)
        state.put(records.rule_key(rule), RuleHead(head.latest, head.latest).encode())
    elif not was_accepted:
        raise LedgerError(Code.RULE_NOT_ACCEPTED, f"{rule} by {member}")
    return Event(EventKind.RULE_DISABLED, rule, 0)


def _end_acceptance(state: StateDraft, rule: str, member: str) -> bool:
    """Removes a member's acceptance of a rule, and returns whether there was one."""
    key = records.acceptance_key(rule, member)
    raw = state.get(key)
    if raw is None:
        return False
    acceptance = Acceptance.decode(raw)
    name = records.version_name(rule, acceptance.version)
    others = [
        each for each in records.load_binding(state, member, acceptance.scope) if each != name
    ]
    records.store_binding(state, member, acceptance.scope, others)
    state.delete(key)
    return True


KINDS: Final = (
    OperationKind(
        message=rule_pb2.AddRule,
        read=_read_add,
        apply=add_rule,
        work=400,
        extra_work=_add_work,
        may_end_keys=False,
    ),
    OperationKind(
        message=rule_pb2.AcceptRule,
        read=_read_accept,
        apply=accept_rule,
        work=500,
        may_end_keys=False,
    ),
    OperationKind(
        message=rule_pb2.DisableRule,
        read=_read_disable,
        apply=disable_rule,
        work=400,
        may_end_keys=False,
    ),
)
