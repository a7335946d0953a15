"""Builds the operations on models, rules, policies, ownership and approvals."""

from collections.abc import Iterable, Sequence

from twinledger.client.operations._fields import Operation, optional_us
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import LIFETIME_US_MAX
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forms import Count, Time
from twinledger.system.arguments.names import KeyName, TwinName
from twinledger.v1 import access_pb2, model_pb2, operation_pb2, rule_pb2


@checked
def register_model(model: model_pb2.Model) -> Operation:
    """Registers a model for ever, after its parents and the models of its components."""
    return Operation(register_model=model_pb2.RegisterModel(model=model))


@checked
def add_rule(
    definition: rule_pb2.RuleDefinition, version: int = 1, *, offer_to: Sequence[str] = ()
) -> Operation:
    """Adds a version of a rule for the signer's member. It binds no twin until it is accepted.

    If it creates twins, only that member and those in `offer_to` may accept it.
    """
    offered_to = sorted(set(offer_to))
    return Operation(
        add_rule=rule_pb2.AddRule(definition=definition, version=version, offered_to=offered_to)
    )


@checked
def accept_rule(rule: str, version: int, *, grant_writes: bool = False) -> Operation:
    """Binds the twins of the signer's member by a version of a rule, such as ``acme/service``.

    A version that `writes without a grant` needs `grant_writes`.
    """
    acceptance = rule_pb2.AcceptRule(rule=rule, version=version, grants_writes=grant_writes)
    return Operation(accept_rule=acceptance)


@checked
def disable_rule(rule: str, *, everywhere: bool = False) -> Operation:
    """Frees the twins of the signer's member from a rule; `everywhere`, those of every member."""
    return Operation(disable_rule=rule_pb2.DisableRule(rule=rule, everywhere=everywhere))


@checked
def trigger_rule(rule: str, twin_id: TwinName) -> Operation:
    """Has the ledger do what is due for a rule and a twin (protocol 2); for admins and auditors."""
    return Operation(trigger_rule=rule_pb2.TriggerRule(twin_id=twin_id, rule=rule))


@checked
def end_rule(rule: str, twin_id: TwinName) -> Operation:
    """Frees one twin from a rule that followed it to its owner or its model (protocol 2)."""
    return Operation(end_rule=rule_pb2.EndRule(twin_id=twin_id, rule=rule))


@checked
def rule(
    subject: str,
    permissions: Iterable[Permission],
    *,
    path: KeyName = "",
    effect: Effect = Effect.GRANT,
    expires_at: Time | None = None,
) -> access_pb2.AccessRule:
    """Returns a rule that grants or revokes a subject's permissions at and below a path."""
    return access_pb2.AccessRule(
        path=path,
        subject=subject,
        effect=access_pb2.Effect.ValueType(effect),
        permissions=_permission_numbers(permissions),
        expires_at_us=optional_us(expires_at),
    )


@checked
def sign_off(
    required: Count,
    parties: Sequence[str],
    permissions: Iterable[Permission],
    *,
    path: KeyName = "",
    expires_at: Time | None = None,
) -> access_pb2.SignOff:
    """Returns a sign-off: `required` of the parties must sign changes at and below a path."""
    return access_pb2.SignOff(
        path=path,
        permissions=_permission_numbers(permissions),
        required=required,
        parties=parties,
        expires_at_us=optional_us(expires_at),
    )


@checked
def put_rule(
    twin_id: TwinName, rule: access_pb2.AccessRule, *, expected_version: int | None = None
) -> Operation:
    """Adds a rule to a twin's policy, replacing any with the same path, subject and effect."""
    return Operation(
        put_access_rule=operation_pb2.PutAccessRule(
            twin_id=twin_id, rule=rule, expected_version=expected_version
        )
    )


@checked
def delete_rule(
    twin_id: TwinName,
    subject: str,
    *,
    path: KeyName = "",
    effect: Effect = Effect.GRANT,
    expected_version: int | None = None,
) -> Operation:
    """Removes a rule from a twin's policy."""
    return Operation(
        delete_access_rule=operation_pb2.DeleteAccessRule(
            twin_id=twin_id,
            path=path,
            subject=subject,
            effect=access_pb2.Effect.ValueType(effect),
            expected_version=expected_version,
        )
    )


put_access_rule = put_rule
delete_access_rule = delete_rule
"""Plainer names, since `add_rule` is about the rules that act by themselves."""


@checked
def put_fleet_rule(model: str, rule: access_pb2.AccessRule) -> Operation:
    """Adds a right for all twins of a model that the signer's member owns (protocol 2)."""
    return Operation(put_fleet_rule=operation_pb2.PutFleetRule(model=model, rule=rule))


@checked
def delete_fleet_rule(
    model: str, subject: str, *, path: KeyName = "", effect: Effect = Effect.GRANT
) -> Operation:
    """Removes a rule of `put_fleet_rule`."""
    return Operation(
        delete_fleet_rule=operation_pb2.DeleteFleetRule(
            model=model, path=path, subject=subject, effect=access_pb2.Effect.ValueType(effect)
        )
    )


@checked
def put_sign_off(
    twin_id: TwinName, sign_off: access_pb2.SignOff, *, expected_version: int | None = None
) -> Operation:
    """Demands several signatures for a part of a twin."""
    return Operation(
        put_sign_off=operation_pb2.PutSignOff(
            twin_id=twin_id, sign_off=sign_off, expected_version=expected_version
        )
    )


@checked
def delete_sign_off(
    twin_id: TwinName, *, path: KeyName = "", expected_version: int | None = None
) -> Operation:
    """Removes the sign-off at a path."""
    return Operation(
        delete_sign_off=operation_pb2.DeleteSignOff(
            twin_id=twin_id, path=path, expected_version=expected_version
        )
    )


@checked
def transfer_twin(
    twin_id: TwinName,
    new_owner: str,
    *,
    expected_version: int | None = None,
    rules: Sequence[str] = (),
    grant_writes: bool = False,
    keep_custody: bool = False,
) -> Operation:
    """Transfers a twin to another member. An admin or operator of that member must sign too.

    `rules` are the versions of the rules that follow the twin. With any, it takes an admin or a
    delegate of the new owner. If one of them `writes without a grant`, it needs `grant_writes`.
    With `keep_custody` the thing stays with the seller, which needs protocol 3.
    """
    return Operation(
        transfer_twin=operation_pb2.TransferTwin(
            twin_id=twin_id,
            new_owner=new_owner,
            expected_version=expected_version,
            rules=sorted(rules),
            grants_writes=grant_writes,
            keeps_custody=keep_custody,
        )
    )


@checked
def ask_approval(
    operations: Sequence[Operation],
    parties: Sequence[str],
    reason: str,
    *,
    required: Count = 1,
    lifetime_us: int = LIFETIME_US_MAX,
) -> Operation:
    """Puts operations up for approval by at least `required` of the parties (protocol 2)."""
    return Operation(
        ask_approval=operation_pb2.AskApproval(
            reason=reason,
            lifetime_us=lifetime_us,
            parties=parties,
            required=required,
            operations=operations,
        )
    )


@checked
def approve(number: Count, approval_hash: bytes, reservation: str = "") -> Operation:
    """Approves what the signer has read, by its hash. A `reservation` needs protocol 3."""
    message = operation_pb2.Approve(approval=number, hash=approval_hash, reservation=reservation)
    return Operation(approve=message)


@checked
def decline(number: Count, approval_hash: bytes, reason: str = "") -> Operation:
    """Declines an approval, or withdraws it if the signer asked for it."""
    message = operation_pb2.Decline(approval=number, hash=approval_hash, reason=reason)
    return Operation(decline=message)


def _permission_numbers(permissions: Iterable[Permission]) -> list[access_pb2.Permission.ValueType]:
    return [
        access_pb2.Permission.Value(f"PERMISSION_{flag.name}")
        for permission in permissions
        for flag in Permission
        if flag in permission
    ]
