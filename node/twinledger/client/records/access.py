"""A twin's policy and the explanation of an access decision, as reads return them."""

from typing import Any

from twinledger.core.ledger import names
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.twins.access import Ground
from twinledger.core.twins.access_rules import (
    AnyRule,
    FleetRule,
    Permission,
    Rule,
    SignOff,
    read_rule,
    read_sign_off,
)
from twinledger.v1 import access_pb2, twin_service_pb2


@frozen
class TwinPolicy:
    """A twin's own rights and sign-offs, which apply in addition to the default rights.

    Attributes:
        owner: The member that owns the twin.
        rules: Ordered by path, subject and effect.
        sign_offs: Ordered by path.
        partial: Whether the policy has further entries that the caller may not see.
        height: The height at which it was read.
        fleet_rules: The owner's rules for the twin's model that apply to it as well.
        custodian: The member that has the twin's thing, if that is not its owner.
    """

    owner: str
    rules: tuple[Rule, ...]
    sign_offs: tuple[SignOff, ...]
    partial: bool
    height: int
    fleet_rules: tuple[FleetRule, ...] = ()
    custodian: str | None = None

    def to_json(self) -> Any:
        """Returns its JSON form, which has `fleet_rules` and `custodian` only if there are such."""
        absent = tuple(name for name in ("fleet_rules", "custodian") if not getattr(self, name))
        return record_to_json(self, without=absent)

    @classmethod
    def from_message(cls, message: twin_service_pb2.GetAccessResponse) -> "TwinPolicy":
        """Converts the protobuf message."""
        return cls(
            message.owner,
            tuple(read_rule(rule, WIDEST_LIMITS) for rule in message.rules),
            tuple(read_sign_off(sign_off, WIDEST_LIMITS) for sign_off in message.sign_offs),
            message.partial,
            message.height,
            tuple(fleet_rule_of(rule.model, rule.rule) for rule in message.fleet_rules),
            message.custodian or None,
        )


def fleet_rule_of(model: str, message: access_pb2.AccessRule) -> FleetRule:
    """Converts the protobuf message of a rule for a model."""
    return FleetRule.of(read_rule(message, WIDEST_LIMITS), names.model(model))


@frozen
class AccessDecision:
    """The decision on one permission at a path, with its reason.

    Attributes:
        permission: The permission in question.
        allowed: Whether the identity has it.
        ground: The reason for the decision.
        rule: The deciding rule, which may be a `FleetRule`; None if no rule decides.
        sign_offs: The sign-offs that are required in addition.
    """

    permission: Permission
    allowed: bool
    ground: Ground
    rule: AnyRule | None
    sign_offs: tuple[SignOff, ...]

    @classmethod
    def from_message(cls, message: twin_service_pb2.AccessDecision) -> "AccessDecision":
        """Converts the protobuf message."""
        permission = access_pb2.Permission.Name(message.permission).removeprefix("PERMISSION_")
        ground = twin_service_pb2.Ground.Name(message.ground).removeprefix("GROUND_")
        rule = read_rule(message.rule, WIDEST_LIMITS) if message.HasField("rule") else None
        return cls(
            Permission[permission],
            message.allowed,
            Ground[ground],
            fleet_rule_of(message.fleet_model, message.rule) if message.fleet_model else rule,
            tuple(read_sign_off(sign_off, WIDEST_LIMITS) for sign_off in message.sign_offs),
        )


@frozen
class Explanation:
    """An identity's access at a path of a twin: one decision for each permission.

    Attributes:
        decisions: In the order of the permissions.
        height: The height at which they apply.
    """

    decisions: tuple[AccessDecision, ...]
    height: int

    @classmethod
    def from_message(cls, message: twin_service_pb2.ExplainAccessResponse) -> "Explanation":
        """Converts the protobuf message."""
        decisions = tuple(AccessDecision.from_message(decision) for decision in message.decisions)
        return cls(decisions, message.height)
