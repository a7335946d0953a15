"""The answers about access: a twin's policy, a member's fleet rules, and explanations."""

from dataclasses import replace
from typing import Any, Final, cast

from twinledger.consortium.governance.protocol import load_protocol
from twinledger.consortium.identities import IdentityRecord, find_identity
from twinledger.consortium.members import load_consortium
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.storage.chain.reader import ChainReader
from twinledger.twins.access import Access, Ground
from twinledger.twins.access_rules import (
    WHOLE_TWIN,
    FleetRule,
    Permission,
    Rule,
    SignOff,
    permissions_under,
    read_path,
)
from twinledger.twins.fleets import fleet_rules, load_fleet
from twinledger.twins.visibility import Visibility
from twinledger.v1 import access_pb2
from twinledger.v1 import twin_service_pb2 as pb

_GROUNDS: Final = {
    Ground.OWNER_ADMIN: pb.GROUND_OWNER_ADMIN,
    Ground.READS_ALL: pb.GROUND_READS_ALL,
    Ground.RULE: pb.GROUND_RULE,
    Ground.DEFAULT: pb.GROUND_DEFAULT,
    Ground.CLOSED: pb.GROUND_CLOSED,
}


def policy(
    visibility: Visibility[ChainReader], request: pb.GetAccessRequest
) -> pb.GetAccessResponse:
    """Returns as much of a twin's policy as the caller may see."""
    twin = visibility.load(names.twin_id(request.twin_id))
    rules, sign_offs, is_partial = visibility.policy(twin)
    shared = visibility.access(twin).policy.fleet_rules
    return pb.GetAccessResponse(
        owner=twin.owner,
        rules=[_rule_message(rule) for rule in rules],
        sign_offs=[_sign_off_message(each) for each in sign_offs],
        partial=is_partial,
        height=visibility.state.applied_height or 0,
        fleet_rules=map(_fleet_rule_message, shared),
    )


def fleet(state: ChainReader, request: pb.GetFleetRulesRequest) -> pb.GetFleetRulesResponse:
    """Returns a member's fleet rules."""
    rules = fleet_rules(load_fleet(state, names.member(request.member)))
    return pb.GetFleetRulesResponse(
        rules=map(_fleet_rule_message, rules), height=state.applied_height or 0
    )


def explain(
    visibility: Visibility[ChainReader], request: pb.ExplainAccessRequest, protocol: int
) -> pb.ExplainAccessResponse:
    """Returns what an identity may do at a path, and the rule that decides each.

    It names only the permissions of the version in force, and of the caller's `protocol`.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_POLICY_PATH, IDENTITY_NOT_FOUND or ACCESS_DENIED.
    """
    twin = visibility.load(names.twin_id(request.twin_id))
    path = read_path(request.path, load_consortium(visibility.state).limits.max_path_depth)
    access = visibility.access(twin)
    subject = _subject(visibility, access, request.identity)
    height = visibility.state.applied_height or 0
    known = permissions_under(min(protocol, load_protocol(visibility.state).at(height + 1)))
    decisions = [_decision(access, subject, each, path, known) for each in known]
    return pb.ExplainAccessResponse(decisions=decisions, height=height)


def _subject(visibility: Visibility[ChainReader], access: Access, identity: str) -> IdentityRecord:
    if identity in ("", visibility.reader.identity):
        return visibility.reader
    may_ask = access.decide(visibility.reader, Permission.ADMINISTER, WHOLE_TWIN).allowed
    if not (visibility.whole or may_ask):
        raise LedgerError(Code.ACCESS_DENIED, "it is for those who administer the twin")
    record = find_identity(visibility.state, names.identity(identity))
    if record is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, identity)
    return record


def _decision(
    access: Access, subject: IdentityRecord, permission: Permission, path: str, known: Permission
) -> pb.AccessDecision:
    """Renders a decision. Its rules name only the permissions that the caller knows."""
    decision = access.decide(subject, permission, path)
    sign_offs = access.sign_offs(permission, path)
    message = pb.AccessDecision(
        permission=_number(permission),
        allowed=decision.allowed and not subject.revoked,
        ground=_GROUNDS[decision.ground],
        sign_offs=[
            _sign_off_message(replace(it, permissions=it.permissions & known)) for it in sign_offs
        ],
    )
    if (rule := decision.rule) is not None:
        message.rule.CopyFrom(_rule_message(replace(rule, permissions=rule.permissions & known)))
        message.fleet_model = rule.model if isinstance(rule, FleetRule) else ""
    return message


def _fleet_rule_message(rule: FleetRule) -> pb.FleetRule:
    return pb.FleetRule(model=rule.model, rule=_rule_message(rule))


def _rule_message(rule: Rule) -> access_pb2.AccessRule:
    """Renders a rule."""
    return access_pb2.AccessRule(
        path=rule.path,
        subject=rule.subject.text,
        effect=cast("Any", int(rule.effect)),
        permissions=_numbers(rule.permissions),
        expires_at_us=rule.expires_at_us,
    )


def _sign_off_message(sign_off: SignOff) -> access_pb2.SignOff:
    """Renders a sign-off."""
    return access_pb2.SignOff(
        path=sign_off.path,
        permissions=_numbers(sign_off.permissions),
        required=sign_off.required,
        parties=[party.text for party in sign_off.parties],
        expires_at_us=sign_off.expires_at_us,
    )


def _numbers(permissions: Permission) -> Any:
    return [_number(permission) for permission in permissions]


def _number(permission: Permission) -> Any:
    return access_pb2.Permission.Value(f"PERMISSION_{permission.name}")
