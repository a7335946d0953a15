"""The operations that put and delete fleet rules. They update no twin, and are public."""

from __future__ import annotations

from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.twins import fleets
from twinledger.core.twins.access_rules import (
    Effect,
    PolicyPath,
    Rule,
    Subject,
    protocol_of,
    read_effect,
    read_path,
    read_rule,
)
from twinledger.core.twins.models import load_model
from twinledger.core.twins.policy import NO_POLICY, RULE_BYTES, Policy
from twinledger.core.twins.private.changing import keep_fleet
from twinledger.v1 import operation_pb2


@frozen
class PutFleetRule:
    """Puts a rule for the twins of a model that the first author's member owns."""

    model: str
    rule: Rule


def _read_put(message: operation_pb2.PutFleetRule, limits: Limits) -> PutFleetRule:
    return PutFleetRule(_read_model(message.model), read_rule(message.rule, limits))


def put_fleet_rule(state: StateDraft, operation: PutFleetRule, context: Context) -> Event:
    """Puts a fleet rule.

    Raises:
        LedgerError: ACCESS_DENIED, MODEL_NOT_FOUND or POLICY_TOO_LARGE.
    """
    member = context.first_member
    name = fleets.fleet_name(operation.model)
    fleet = _administered(state, context)
    load_model(state, operation.model)
    fleet[name] = fleet.get(name, NO_POLICY).with_rule(operation.rule)
    bytes_max = fleets.RULES_MAX * RULE_BYTES
    if (
        len(fleet) > fleets.MODELS_MAX
        or sum([policy.size for policy in fleet.values()]) > fleets.RULES_MAX
        or len(fleets.encode_fleet(fleet)) > bytes_max
    ):
        limit = f"{fleets.RULES_MAX} rules for {fleets.MODELS_MAX} models in {bytes_max:,} bytes"
        detail = f"{member} would have too many fleet rules; the limit is {limit}"
        raise LedgerError(Code.POLICY_TOO_LARGE, detail)
    keep_fleet(state, member, context)
    fleets.store_fleet(state, member, fleet)
    return Event(EventKind.FLEET_RULES_CHANGED, member, 0)


@frozen
class DeleteFleetRule:
    """Removes a fleet rule of the first author's member."""

    model: str
    path: PolicyPath
    subject: Subject
    effect: Effect


def _read_delete(message: operation_pb2.DeleteFleetRule, _limits: Limits) -> DeleteFleetRule:
    return DeleteFleetRule(
        _read_model(message.model),
        read_path(message.path, PATH_DEPTH_MAX),
        Subject.parse(message.subject),
        read_effect(message.effect),
    )


def delete_fleet_rule(state: StateDraft, operation: DeleteFleetRule, context: Context) -> Event:
    """Removes a fleet rule.

    Raises:
        LedgerError: ACCESS_DENIED or NO_SUCH_POLICY_ENTRY.
    """
    member = context.first_member
    name = fleets.fleet_name(operation.model)
    fleet = _administered(state, context)
    rules = fleet.get(name, NO_POLICY)
    rule = rules.rule(operation.path, operation.subject, operation.effect)
    if rule is None:
        named = f"{operation.effect.name.lower()} rule for {operation.subject.text}"
        where = f"{operation.path} of its twins" if operation.path else "its whole twins"
        detail = f"{member} has no {named} at {where} of the model {name}"
        raise LedgerError(Code.NO_SUCH_POLICY_ENTRY, detail)
    keep_fleet(state, member, context)
    fleets.store_fleet(
        state, member, fleets.with_model_rules(fleet, name, rules.without_rule(rule))
    )
    return Event(EventKind.FLEET_RULES_CHANGED, member, 0)


def _read_model(text: str) -> str:
    if not text:
        raise LedgerError(Code.BAD_MODEL, "a fleet rule names a model")
    return names.model(text)


def _administered(state: StateDraft, context: Context) -> dict[str, Policy]:
    """Checks that an admin of the first author's member signs; returns its unexpired rules."""
    context.require_admin(context.first_member)
    fleet = fleets.load_fleet(state, context.first_member)
    current = {name: rules.without_expired(context.time_us) for name, rules in fleet.items()}
    return {name: rules for name, rules in current.items() if rules != NO_POLICY}


KINDS: Final = (
    OperationKind(
        message=operation_pb2.PutFleetRule,
        read=_read_put,
        apply=put_fleet_rule,
        work=1_500,
        may_end_keys=False,
        protocol=lambda message: max(
            Feature.FLEET_RIGHTS.since, protocol_of([message.rule.subject])
        ),
    ),
    OperationKind(
        message=operation_pb2.DeleteFleetRule,
        read=_read_delete,
        apply=delete_fleet_rule,
        work=1_500,
        may_end_keys=False,
        protocol=lambda message: max(Feature.FLEET_RIGHTS.since, protocol_of([message.subject])),
    ),
)
