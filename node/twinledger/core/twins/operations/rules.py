"""The operations that add, accept, trigger and end rules."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from google.protobuf.message import Message

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.consortium.rules import MEMBERS_MAX
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import VOTERS
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.ledger.wire import is_repeated
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.change import encoded_origin, note_change, store_update
from twinledger.core.twins.models import load_model
from twinledger.core.twins.operations.kind import TwinOperationKind, disclose_whole
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.rules import binding, protection, records
from twinledger.core.twins.rules.definitions import FAMILY, Definition, rule_name
from twinledger.core.twins.rules.records import RuleHead
from twinledger.core.twins.rules.well_formed import protocol_of_definition, read_definition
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
_FAMILIES_WORK: Final = 400
"""The cost of rewriting a member's longest list of rules with subtypes."""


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
    protection.count_version(state, records.version_key(name), record)
    if definition.second is not None:
        _require_members(definition.second.terms.parties, context)
        binding.store_terms(state, name, definition.second.terms)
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
    _require_members(offered_to, context)
    if offered_to != sorted(set(offered_to)):
        raise LedgerError(Code.INVALID_RULE, "offered_to must be distinct and ascending")
    return offered_to


def _require_members(named: Iterable[str], context: Context) -> None:
    """Raises MEMBER_NOT_FOUND for an unknown name.

    A mistyped name must not come to mean whoever joins under that name later.
    """
    members = {str(member.name) for member in context.agreed.members}
    for member in named:
        if member not in members:
            raise LedgerError(Code.MEMBER_NOT_FOUND, excerpt(member))


def _add_work(operation: rule_pb2.AddRule, _authors: int) -> int:
    return _BYTE_WORK * operation.definition.ByteSize() + _OFFER_WORK * len(operation.offered_to)


def _read_accept(message: rule_pb2.AcceptRule, _limits: Limits) -> rule_pb2.AcceptRule:
    rule_name(message.rule)
    return message


def accept_rule(state: StateDraft, operation: rule_pb2.AcceptRule, context: Context) -> Event:
    """Binds the twins of the first author's member by one version, in place of any other.

    Raises:
        LedgerError: ACCESS_DENIED, UNKNOWN_RULE, RULE_WITHDRAWN, RULE_NOT_OFFERED,
            WRITES_NOT_GRANTED, PARTY_MISSING or TOO_MANY_ACCEPTED.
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
    protection.require_granted(state, [name], operation.grants_writes)
    scope = records.scope_of_version(raw)
    previous = records.find_acceptance(state, rule, member)
    is_again = previous is not None and previous.version == operation.version
    # A new acceptance would restart the rule's clocks.
    if not is_again or binding.find_terms(state, name) is None:
        _end_acceptance(state, rule, member, context)
        _add_to_scope(state, member, scope, name, context)
        record = records.encode_acceptance(operation.version, scope, encoded_origin(context, None))
        state.put(records.acceptance_key(rule, member), record)
    return Event(EventKind.RULE_ACCEPTED, name, 0)


def _add_to_scope(state: StateDraft, member: str, scope: str, name: str, context: Context) -> None:
    if scope.startswith(FAMILY):
        context.budget.charge(_FAMILIES_WORK)
        families = binding.load_families(state, member)
        if len(families) >= binding.FAMILY_RULES_MAX:
            detail = f"{member} has accepted {len(families)} for models with their subtypes"
            raise LedgerError(Code.TOO_MANY_ACCEPTED, detail)
        binding.store_families(state, member, {**families, name: scope.removeprefix(FAMILY)})
        return
    accepted = records.load_binding(state, member, scope)
    if len(accepted) >= ACCEPTED_MAX:
        detail = f"{member} has accepted {ACCEPTED_MAX} for the {scope.replace('/', ' ', 1)}"
        raise LedgerError(Code.TOO_MANY_ACCEPTED, detail)
    records.store_binding(state, member, scope, [*accepted, name])


def _read_disable(message: rule_pb2.DisableRule, _limits: Limits) -> rule_pb2.DisableRule:
    rule_name(message.rule)
    return message


def disable_rule(state: StateDraft, operation: rule_pb2.DisableRule, context: Context) -> Event:
    """Frees the twins of the first author's member from a rule, or those of every member.

    Raises:
        LedgerError: ACCESS_DENIED, UNKNOWN_RULE, RULE_WITHDRAWN, PARTY_MISSING or
            RULE_NOT_ACCEPTED.
    """
    member, rule = context.first_member, operation.rule
    if operation.everywhere:
        context.require_admin(member)
    context.require_voter(member)
    head = records.load_head(state, rule)
    if head.latest == 0:
        raise LedgerError(Code.UNKNOWN_RULE, rule)
    was_accepted = _end_acceptance(state, rule, member, context)
    if operation.everywhere:
        if not rule.startswith(f"{member}/"):
            detail = f"only the member that added {rule} may disable it everywhere"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        if head.withdrawn == head.latest:
            raise LedgerError(Code.RULE_WITHDRAWN, rule)
        if (terms := binding.find_terms(state, rule)) is not None:
            binding.require_parties(state, terms, context, f"this ends {rule} for every member")
            state.delete(binding.terms_key(rule))
        state.put(records.rule_key(rule), RuleHead(head.latest, head.latest).encode())
    elif not was_accepted:
        raise LedgerError(Code.RULE_NOT_ACCEPTED, f"{rule} by {member}")
    return Event(EventKind.RULE_DISABLED, rule, 0)


def _end_acceptance(state: StateDraft, rule: str, member: str, context: Context) -> bool:
    """Removes a member's acceptance of a rule, and returns whether there was one; PARTY_MISSING."""
    acceptance = records.find_acceptance(state, rule, member)
    if acceptance is None:
        return False
    name = records.version_name(rule, acceptance.version)
    _require_consent(state, name, context, f"this ends {name} for {member}")
    if acceptance.scope.startswith(FAMILY):
        context.budget.charge(_FAMILIES_WORK)
        families = binding.load_families(state, member).items()
        binding.store_families(
            state,
            member,
            {rule_name: family for rule_name, family in families if rule_name != name},
        )
    else:
        accepted = records.load_binding(state, member, acceptance.scope)
        others = [accepted_name for accepted_name in accepted if accepted_name != name]
        records.store_binding(state, member, acceptance.scope, others)
    state.delete(records.acceptance_key(rule, member))
    return True


def _require_consent(state: StateDraft, name: str, context: Context, action: str) -> None:
    terms = binding.find_terms(state, name)
    if terms is not None and binding.is_in_force(state, name):
        binding.require_parties(state, terms, context, action)


def _read_for_twin[ForTwin: (rule_pb2.TriggerRule, rule_pb2.EndRule)](
    message: ForTwin, _limits: Limits
) -> ForTwin:
    names.twin_id(message.twin_id)
    rule_name(message.rule)
    return message


def trigger_rule(state: StateDraft, operation: rule_pb2.TriggerRule, context: Context) -> Event:
    """Has the rules after the transaction look at one rule and one twin.

    Its outcome depends on the twin's values, so only those who may read everything can send it.

    Raises:
        LedgerError: ACCESS_DENIED or TWIN_NOT_FOUND.
    """
    if context.authors[0].role not in READ_ALL:
        raise LedgerError(Code.ACCESS_DENIED, "only an admin or an auditor may trigger a rule")
    twin = load_twin(state, TwinId(operation.twin_id))
    note_change(context, EventKind.RULE_TRIGGERED, twin.twin_id, operation.rule)
    return Event(EventKind.RULE_TRIGGERED, f"{operation.rule} {twin.twin_id}", 0)


def end_rule(state: StateDraft, operation: rule_pb2.EndRule, context: Context) -> Event:
    """Frees a twin from a rule that followed it. What its owner has accepted binds it still.

    Raises:
        LedgerError: TWIN_NOT_FOUND, ACCESS_DENIED, RULE_NOT_FOLLOWING or PARTY_MISSING.
    """
    twin = load_twin(state, TwinId(operation.twin_id))
    rule = operation.rule
    if not context.rebuilding:
        if not any(
            author.role in VOTERS and author.member == twin.owner for author in context.authors
        ):
            detail = f"only an admin or a delegate of the owner of {twin.twin_id} may do this"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        followed = binding.load_followed(state, twin.twin_id)
        name = next(
            (followed_name for followed_name in followed if followed_name.startswith(f"{rule}@")),
            None,
        )
        if name is None:
            raise LedgerError(Code.RULE_NOT_FOLLOWING, f"{rule} and {twin.twin_id}")
        _require_consent(state, name, context, f"this ends {name} for {twin.twin_id}")
        binding.store_followed(
            state,
            twin,
            [followed_name for followed_name in followed if followed_name != name],
            context,
        )
        if name not in binding.accepted_versions(state, twin, context.budget):
            binding.forget(state, twin.twin_id, name)
    return store_update(state, twin, context, EventKind.RULE_ENDED)


KINDS: Final = (
    OperationKind(
        message=rule_pb2.AddRule,
        read=_read_add,
        apply=add_rule,
        work=400,
        extra_work=_add_work,
        protocol=lambda message: protocol_of_definition(message.definition),
        may_end_keys=False,
    ),
    OperationKind(
        message=rule_pb2.AcceptRule,
        read=_read_accept,
        apply=accept_rule,
        work=500,
        protocol=lambda message: Feature.RULE_PROTECTION.needed_if(message.grants_writes),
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
"""They update no twin, and are public."""

TRIGGER: Final = OperationKind(
    message=rule_pb2.TriggerRule,
    read=_read_for_twin,
    apply=trigger_rule,
    work=100,
    may_end_keys=False,
    protocol=Feature.TRIGGERS.always,
)
"""It updates no twin, but only those who may read everything may see it."""

END: Final = TwinOperationKind(
    message=rule_pb2.EndRule,
    read=_read_for_twin,
    apply=end_rule,
    work=500,
    disclose=disclose_whole,
    protocol=Feature.SECOND_EDITION.always,
)
