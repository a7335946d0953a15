"""Builders for the operations on twins, policies, identities and the consortium.

Each function returns one `Operation` of the wire contract; `ledger.submit(*operations)` makes
several succeed or fail together. `from_json` reads any operation from its JSON form.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, TypeAlias

from twinledger.arguments.checking import checked
from twinledger.arguments.forms import Count, Microseconds, Time
from twinledger.arguments.names import KeyName, LinkName, PathName, TwinName
from twinledger.client.samples import (
    Pairs,
    Samples,
    batch_message,
    cut_into_batches,
    samples_by_series,
)
from twinledger.client.wire import (
    Value,
    check_stated_times,
    request,
    stated_microseconds,
    to_message,
)
from twinledger.consortium.governance.changes import (
    AdmitMember,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    RemoveMember,
)
from twinledger.consortium.governance.changes import Change as ProposedChange
from twinledger.inputs.times import microseconds
from twinledger.ledger import json_form
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.escapes import escape_key, escape_path, escape_relationship, escape_twin_id
from twinledger.ledger.heads.endorsement import KeyEndorsement
from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.names import Section
from twinledger.ledger.roles import Role
from twinledger.ledger.values import to_wire
from twinledger.ledger.wire import is_repeated
from twinledger.twins.access_rules import Effect, Permission
from twinledger.twins.approvals import LIFETIME_US_MAX
from twinledger.twins.series.corrections import SampleChange
from twinledger.v1 import (
    access_pb2,
    content_pb2,
    governance_pb2,
    model_pb2,
    operation_pb2,
    rule_pb2,
    telemetry_pb2,
    value_pb2,
)

Operation: TypeAlias = operation_pb2.Operation
Change: TypeAlias = operation_pb2.PropertyChange

_SHORTHANDS: Final = ("delete", "set", "increment", "desired")
_ESCAPES: Final[dict[str, Callable[[str], str]]] = {
    **dict.fromkeys(("twin_id", "source_id", "target_id", "successor_id"), escape_twin_id),
    **dict.fromkeys(("Relate.name", "Unrelate.name"), escape_relationship),
    **dict.fromkeys(("PropertyChange.path", "series", "name"), escape_path),
    "path": escape_key,
}
"""The fields of operations that hold a name."""
_WITH_NAMES: Final = ("changes", "batches", "rule", "sign_off")

_SECTIONS: Final = {
    Section.REPORTED: operation_pb2.SECTION_REPORTED,
    Section.DESIRED: operation_pb2.SECTION_DESIRED,
}


@checked
def set_property(path: PathName, value: Value, section: Section = Section.REPORTED) -> Change:
    """Sets a property to a value."""
    return Change(path=path, section=_SECTIONS[section], set=_value(value, "value"))


@checked
def delete_property(path: PathName, section: Section = Section.REPORTED) -> Change:
    """Deletes a property, which must exist."""
    return Change(path=path, section=_SECTIONS[section], delete=True)


@checked
def increment_property(
    path: PathName, amount: float | Decimal, section: Section = Section.REPORTED
) -> Change:
    """Adds to an int or a double. Two ints give an int, and anything else a double."""
    return Change(path=path, section=_SECTIONS[section], increment=_value(amount, "amount"))


def _changes(
    reported: Mapping[str, Value] | None = None,
    desired: Mapping[str, Value] | None = None,
    delete: Iterable[str] = (),
    increment: Mapping[str, float | Decimal] | None = None,
) -> list[Change]:
    """Returns changes in the standard order: deletions, values, increments, desired values."""
    changes = [delete_property(path) for path in delete]
    for path, value in reported.items() if reported else ():
        message = _value(value, "set", path)
        changes.append(Change(path=path, section=operation_pb2.SECTION_REPORTED, set=message))
    for path, value in increment.items() if increment else ():
        message = _value(value, "increment", path)
        changes.append(Change(path=path, section=operation_pb2.SECTION_REPORTED, increment=message))
    for path, value in desired.items() if desired else ():
        message = _value(value, "desired", path)
        changes.append(Change(path=path, section=operation_pb2.SECTION_DESIRED, set=message))
    return changes


def _value(value: Value, argument: str, key: str | None = None) -> value_pb2.Value:
    """Converts a value; an error names the argument that it came from."""
    try:
        return to_message(value)
    except LedgerError as error:
        source = argument if key is None else f"{argument}[{key!r}]"
        raise LedgerError(error.code, f"{source}: {error.detail}") from None


@checked
def create_twin(
    twin_id: TwinName,
    changes: Iterable[Change] = (),
    *,
    model: str = "",
    set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
    desired: Mapping[PathName, Value] | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Creates a twin, owned by the member of the transaction's first author.

    Args:
        twin_id: Its id.
        changes: Changes from `set_property`; they apply after `set` and `desired`.
        model: A registered model (``dtmi:...``), which every write must fit, or a free label.
        set: Its reported properties, by path.
        desired: Its desired properties, by path.
        observed_at: When the values were observed.
    """
    return Operation(
        create_twin=operation_pb2.CreateTwin(
            twin_id=twin_id,
            model=model,
            changes=[*_changes(set, desired), *changes],
            observed_at_us=_optional_us(observed_at),
        )
    )


@checked
def update_twin(
    twin_id: TwinName,
    changes: Iterable[Change] = (),
    *,
    set: Mapping[PathName, Value] | None = None,  # noqa: A002 - named like the change
    delete: Iterable[PathName] = (),
    increment: Mapping[PathName, float | Decimal] | None = None,
    desired: Mapping[PathName, Value] | None = None,
    expected_version: int | None = None,
    observed_at: Time | None = None,
    unless_late: bool = False,
) -> Operation:
    """Changes properties in the order `delete`, `set`, `increment`, `desired`, `changes`.

    Args:
        twin_id: The twin.
        changes: Anything that the other arguments cannot say, such as deleting a desired property.
        set: New values of reported properties, by path.
        delete: The paths of reported properties to delete.
        increment: Amounts to add to reported properties, by path.
        desired: New values of desired properties, by path.
        expected_version: Fail with VERSION_MISMATCH unless the twin has this version.
        observed_at: When the values were observed.
        unless_late: Fail with VALUE_IS_LATE if a value that it replaces was observed after
            `observed_at`. It needs protocol 2.
    """
    # Filled in place: a constructor copies each message that it is given, which is much slower.
    operation = Operation()
    update = operation.update_twin
    update.twin_id = twin_id
    for change in (*_changes(set, desired, delete, increment), *changes):
        update.changes.append(change)
    if expected_version is not None:
        update.expected_version = expected_version
    if observed_at is not None:
        update.observed_at_us = stated_microseconds(observed_at)
    if unless_late:
        if observed_at is None:
            raise LedgerError(Code.BAD_CHANGE, "unless_late needs observed_at")
        update.unless_late = True
    return operation


@checked
def record(
    twin_id: TwinName,
    samples: Mapping[PathName, Pairs],
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Adds samples, by series, in one operation; `twins.record` takes more than one can hold."""
    return Operation(
        record=telemetry_pb2.Record(
            twin_id=twin_id,
            batches=[
                batch_message(series, batch)
                for series, of_series in samples_by_series(samples).items()
                for batch in cut_into_batches(of_series)
            ],
            expected_version=expected_version,
            observed_at_us=_optional_us(observed_at),
        )
    )


@checked
def recount_samples(
    twin_id: TwinName,
    series: PathName,
    samples: Samples,
    changes: Sequence[SampleChange] = (),
    *,
    presented: Count = 0,
) -> Operation:
    """Presents one hour's samples in the order of recording, after `presented` earlier ones.

    `correct_samples` needs that, with the same changes. Both need protocol 2.
    """
    time_us = samples.times_us[0] if samples.times_us else 0
    return Operation(
        recount_samples=telemetry_pb2.RecountSamples(
            twin_id=twin_id,
            series=series,
            hour_us=time_us - time_us % HOUR_US,
            presented=presented,
            batches=[batch_message("", batch) for batch in cut_into_batches(samples)],
            changes=map(_sample_change, changes),
        )
    )


@checked
def correct_samples(
    twin_id: TwinName,
    series: PathName,
    changes: Sequence[SampleChange],
    reason: str,
    *,
    expected_version: int | None = None,
) -> Operation:
    """Replaces or withdraws samples of one hour, which one of the authors has recounted."""
    return Operation(
        correct_samples=telemetry_pb2.CorrectSamples(
            twin_id=twin_id,
            series=series,
            reason=reason,
            changes=map(_sample_change, changes),
            expected_version=expected_version,
        )
    )


def _sample_change(change: SampleChange) -> telemetry_pb2.SampleChange:
    message = telemetry_pb2.SampleChange(time_us=change.time_us, old_value=to_wire(change.old))
    if change.withdrawn:
        message.withdraw = True
    else:
        message.new_value.CopyFrom(to_wire(change.new))
    return message


@checked
def relate(
    source_id: TwinName,
    name: LinkName,
    target_id: TwinName,
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
    properties: Mapping[str, Value] | None = None,
) -> Operation:
    """Adds a relationship from one twin to another. Its `properties` need protocol 2."""
    return Operation(
        relate=operation_pb2.Relate(
            source_id=source_id,
            name=name,
            target_id=target_id,
            expected_version=expected_version,
            observed_at_us=_optional_us(observed_at),
            properties=_value(dict(properties), "properties") if properties else None,
        )
    )


@checked
def unrelate(
    source_id: TwinName,
    name: LinkName,
    target_id: TwinName,
    *,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Removes a relationship."""
    return Operation(
        unrelate=operation_pb2.Unrelate(
            source_id=source_id,
            name=name,
            target_id=target_id,
            expected_version=expected_version,
            observed_at_us=_optional_us(observed_at),
        )
    )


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
def accept_rule(rule: str, version: int) -> Operation:
    """Binds the twins of the signer's member by a version of a rule, such as ``acme/service``."""
    return Operation(accept_rule=rule_pb2.AcceptRule(rule=rule, version=version))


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
def retire_twin(
    twin_id: TwinName,
    *,
    successor: TwinName = "",
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Retires a twin: it stays readable for ever, but its properties can no longer change."""
    return Operation(
        retire_twin=operation_pb2.RetireTwin(
            twin_id=twin_id,
            successor_id=successor,
            expected_version=expected_version,
            observed_at_us=_optional_us(observed_at),
        )
    )


@checked
def send_command(
    twin_id: TwinName, name: PathName, value: Value = None, *, deadline: Time, device: str = ""
) -> Operation:
    """Asks a twin's devices to do something. The version in its event is the request's number.

    Args:
        twin_id: The twin.
        name: What to do, such as `reboot` or `motor/start`.
        value: The request's value; None if it has none.
        deadline: The block time from which an answer is too late; at most a day ahead.
        device: The one identity that may answer; empty for any device with the permission.
    """
    return Operation(
        send_command=operation_pb2.SendCommand(
            twin_id=twin_id,
            name=name,
            value=None if value is None else _value(value, "value"),
            deadline_us=microseconds(deadline),
            device=device,
        )
    )


@checked
def answer_command(
    twin_id: TwinName,
    name: PathName,
    number: int,
    result: Value = None,
    *,
    error: str | None = None,
) -> Operation:
    """Answers a request: it is done, perhaps with a `result`, or it failed with an `error`."""
    answer = operation_pb2.AnswerCommand(twin_id=twin_id, name=name, number=number)
    if result is not None:
        answer.result.CopyFrom(_value(result, "result"))
    if error is not None:
        if result is not None:
            raise LedgerError(Code.BAD_REQUEST, "an answer has a result or an error, not both")
        answer.error = error
    return Operation(answer_command=answer)


@checked
def raise_event(
    twin_id: TwinName, name: PathName, value: Value = None, *, observed_at: Time | None = None
) -> Operation:
    """Adds an event to a twin's history, where watches see it. It changes nothing else."""
    event = operation_pb2.RaiseEvent(
        twin_id=twin_id, name=name, observed_at_us=_optional_us(observed_at)
    )
    if value is not None:
        event.value.CopyFrom(_value(value, "value"))
    return Operation(raise_event=event)


@checked
def close_alarm(
    twin_id: TwinName, name: PathName, through_version: Count, reason: str = ""
) -> Operation:
    """Closes a twin's events of one name, up to the one that made a version (protocol 2)."""
    return Operation(
        close_alarm=operation_pb2.CloseAlarm(
            twin_id=twin_id, name=name, through_version=through_version, reason=reason
        )
    )


@checked
def put_content(
    twin_id: TwinName,
    path: PathName,
    commitment: bytes,
    readers: Iterable[str],
    *,
    erased_through: int = 0,
    expected_version: int | None = None,
    observed_at: Time | None = None,
) -> Operation:
    """Commits to a private value or a file, whose bytes must be staged at its holders already.

    `path` begins with `reported/`, `desired/` or `file/`; `erased_through` is that of its record.
    """
    return Operation(
        put_content=content_pb2.PutContent(
            twin_id=twin_id,
            path=path,
            commitment=commitment,
            readers=sorted(set(readers)),
            erased_through=erased_through,
            expected_version=expected_version,
            observed_at_us=None if observed_at is None else stated_microseconds(observed_at),
        )
    )


@checked
def share_content(
    twin_id: TwinName,
    path: PathName,
    *,
    add: Iterable[str] = (),
    remove: Iterable[str] = (),
    expected_version: int | None = None,
) -> Operation:
    """Adds and removes readers of the private property or file at a path like `reported/price`."""
    return Operation(
        share_content=content_pb2.ShareContent(
            twin_id=twin_id,
            path=path,
            add=sorted(set(add)),
            remove=sorted(set(remove)),
            expected_version=expected_version,
        )
    )


@checked
def erase_content(
    twin_id: TwinName, path: PathName, *, expected_version: int | None = None
) -> Operation:
    """Asks every holder to destroy every version of the private property or file at a path."""
    erase = content_pb2.EraseContent(twin_id=twin_id, path=path, expected_version=expected_version)
    return Operation(erase_content=erase)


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
        expires_at_us=_optional_us(expires_at),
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
        expires_at_us=_optional_us(expires_at),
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
    """Adds an access rule for all twins of a model that the signer's member owns (protocol 2)."""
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
) -> Operation:
    """Transfers a twin to another member. An admin or operator of that member must sign too.

    `rules` are the versions of the rules that follow the twin. With any, it takes an admin or a
    delegate of the new owner.
    """
    return Operation(
        transfer_twin=operation_pb2.TransferTwin(
            twin_id=twin_id,
            new_owner=new_owner,
            expected_version=expected_version,
            rules=sorted(rules),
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
    """Puts operations up for approval by at least `required` of some parties (protocol 2)."""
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
def approve(number: Count, approval_hash: bytes) -> Operation:
    """Approves an approval; `approval_hash` is that of what the signer has read."""
    return Operation(approve=operation_pb2.Approve(approval=number, hash=approval_hash))


@checked
def decline(number: Count, approval_hash: bytes, reason: str = "") -> Operation:
    """Declines an approval, or withdraws it if the signer asked for it."""
    message = operation_pb2.Decline(approval=number, hash=approval_hash, reason=reason)
    return Operation(decline=message)


def _permission_numbers(permissions: Iterable[Permission]) -> list[access_pb2.Permission.ValueType]:
    return [
        access_pb2.Permission.Value(f"PERMISSION_{each.name}")
        for permission in permissions
        for each in Permission
        if each in permission
    ]


@checked
def admit_identity(
    identity: str,
    public_key: bytes,
    role: Role,
    valid_from: Time = 0,
    valid_until: Time = 0,
    endorsement: KeyEndorsement | None = None,
    key_proof: bytes = b"",
) -> Operation:
    """Admits an identity (member/name) of the author's own member.

    It may sign from the block time `valid_from` up to, but not including, `valid_until`. 0 sets no
    bound, and an admin cannot have one. An admin also needs an endorsement, which
    `Identities.admit` makes, and the proof that it holds its key: `Identity.key_proof`.
    """
    message = operation_pb2.AdmitIdentity(
        identity=identity,
        public_key=public_key,
        role=operation_pb2.Role.ValueType(role),
        valid_from_us=microseconds(valid_from),
        valid_until_us=microseconds(valid_until),
        endorsement=_endorsement(endorsement),
        key_proof=key_proof,
    )
    return Operation(admit_identity=message)


@checked
def revoke_identity(identity: str) -> Operation:
    """Revokes an identity for ever."""
    return Operation(revoke_identity=operation_pb2.RevokeIdentity(identity=identity))


@checked
def rotate_key(
    identity: str,
    public_key: bytes,
    endorsement: KeyEndorsement | None = None,
    key_proof: bytes = b"",
) -> Operation:
    """Gives an identity another Ed25519 key, 32 bytes.

    An admin's new key needs an endorsement, which `Identities.rotate` makes, and its
    `Identity.key_proof`.
    """
    message = operation_pb2.RotateKey(
        identity=identity,
        public_key=public_key,
        endorsement=_endorsement(endorsement),
        key_proof=key_proof,
    )
    return Operation(rotate_key=message)


@checked
def propose(ground: bytes, change: ProposedChange, *, reason: str = "") -> Operation:
    """Proposes and approves a change; `ground` is the hash of the state that its plan assumes.

    A `reason` needs protocol 2.
    """
    message = governance_pb2.Propose(ground=ground, reason=reason)
    match change:
        case AdmitMember(join_file):
            message.admit_member.CopyFrom(request(governance_pb2.AdmitMember, join_file=join_file))
        case RemoveMember(member):
            message.remove_member.CopyFrom(request(governance_pb2.RemoveMember, member=member))
        case ChangeRules(rules, limits):
            message.change_rules.rules.extend(_rule_values(rules))
            message.change_rules.limits.extend(_rule_values(limits))
        case ChangeProtocol(version, activation_height):
            fields = {"version": version, "activation_height": activation_height}
            message.change_protocol.CopyFrom(request(governance_pb2.ChangeProtocol, **fields))
        case GrantNamespaces(namespaces, member):
            grant = request(governance_pb2.GrantNamespaces, namespaces=namespaces, member=member)
            message.grant_namespaces.CopyFrom(grant)
    return Operation(propose=message)


def _rule_values(numbers: Iterable[tuple[str, int]]) -> list[governance_pb2.RuleValue]:
    return [request(governance_pb2.RuleValue, name=name, value=value) for name, value in numbers]


@checked
def vote(proposal: int, plan: bytes, *, approve: bool) -> Operation:
    """Votes on a proposal for the author's member; `plan` is the hash of the proposal's plan."""
    return Operation(vote=governance_pb2.Vote(proposal=proposal, plan=plan, approve=approve))


@checked
def withdraw(proposal: int) -> Operation:
    """Withdraws a proposal of the author's member."""
    return Operation(withdraw=governance_pb2.Withdraw(proposal=proposal))


@checked
def update_node(
    node_id: str,
    *,
    peer_address: str | None = None,
    client_address: str | None = None,
    witness_key: bytes | None = None,
    log_key: bytes | None = None,
    add_certificate: tuple[bytes, Microseconds] | None = None,
    remove_certificate: bytes | None = None,
    endorsement: KeyEndorsement | None = None,
    witness_key_proof: bytes = b"",
    log_key_proof: bytes = b"",
) -> Operation:
    """Changes the record of a node of the author's member.

    Args:
        node_id: The node.
        peer_address: Where other nodes reach it, host:port.
        client_address: Where clients reach it, host:port.
        witness_key: The key it cosigns heads with, 32 bytes.
        log_key: The key that signs the log's own line of a head, 32 bytes.
        add_certificate: The DER and the end of its validity, in microseconds since 1970.
        remove_certificate: The SHA-256 of the certificate's DER, 32 bytes.
        endorsement: The endorsement of the new witness key, made by `Ledger.endorse`.
        witness_key_proof: That key's own signature over the node's id, made by `prove_key`.
        log_key_proof: The same for the new log key.
    """
    message = governance_pb2.UpdateNode(
        node_id=node_id,
        peer_address=peer_address,
        client_address=client_address,
        witness_key=witness_key,
        log_key=log_key,
        remove_certificate=remove_certificate,
        endorsement=_endorsement(endorsement),
        witness_key_proof=witness_key_proof,
        log_key_proof=log_key_proof,
    )
    if add_certificate is not None:
        message.add_certificate.der, message.add_certificate.valid_until_us = add_certificate
    return Operation(update_node=message)


@checked
def replace_node(
    node_id: str, join_file: bytes, endorsement: KeyEndorsement | None = None
) -> Operation:
    """Replaces a node of the author's member with the node of a join file.

    `Ledger.endorse` makes the endorsement of the new node's witness key. Only a node that never
    voted can be replaced without one.
    """
    message = governance_pb2.ReplaceNode(
        node_id=node_id, join_file=join_file, endorsement=_endorsement(endorsement)
    )
    return Operation(replace_node=message)


@checked
def bring_node(join_file: bytes) -> Operation:
    """Adds the node of a join file to the author's member, which must have no node."""
    return Operation(replace_node=governance_pb2.ReplaceNode(join_file=join_file))


@checked
def submit_evidence(evidence: bytes) -> Operation:
    """Disqualifies the witness key that the evidence, in its canonical bytes, convicts."""
    return Operation(submit_evidence=governance_pb2.SubmitEvidence(evidence=evidence))


def _optional_us(time: Time | None) -> int | None:
    return None if time is None else stated_microseconds(time)


def _endorsement(endorsement: KeyEndorsement | None) -> governance_pb2.Endorsement | None:
    if endorsement is None:
        return None
    admin, signature = endorsement
    return request(governance_pb2.Endorsement, admin=admin, signature=signature)


@checked
def from_json(content: Any, path: str = "") -> Operation:
    """Returns the operation that parsed JSON describes (docs/json.md).

    Beyond the dialect, an operation with a list of `changes` accepts the shorthands `delete`,
    `set`, `increment` and `desired`. They apply in that order, before the listed changes. Ids and
    paths may be a plant's own names.

    Args:
        content: The parsed JSON.
        path: The position of the operation in a larger document, for errors.

    Raises:
        LedgerError: as `json_form.message_from_json`; BAD_REQUEST for a time in seconds.
    """
    shorthands = {}
    if isinstance(content, dict) and content.get("operation") == "ask":
        return _ask_from_json(content, path)
    if isinstance(content, dict):
        shorthands = {name: content[name] for name in _SHORTHANDS if name in content}
        content = {name: item for name, item in content.items() if name not in shorthands}
        shorthands = {name: item for name, item in shorthands.items() if item is not None}
        if content.get("operation") == "relate" and shorthands:
            json_form.refuse(path, 'the values of a relationship belong in "properties"')
    operation = json_form.message_from_json(Operation, content, path)
    check_stated_times(operation)
    message = getattr(operation, str(operation.WhichOneof("kind")))
    # Each shorthand is inserted at the front, so the last one comes first.
    for name, entries in reversed(shorthands.items()):
        entries_path = json_form.join(path, name)
        field = message.DESCRIPTOR.fields_by_name.get("changes")
        if field is None or field.message_type != Change.DESCRIPTOR:
            json_form.refuse(entries_path, f"{message.DESCRIPTOR.name} changes no properties")
        changes = [*_expand(name, entries, entries_path), *message.changes]
        message.ClearField("changes")
        message.changes.extend(changes)
    _escape_names(message)
    return operation


def _ask_from_json(content: dict[str, Any], path: str) -> Operation:
    """Reads an approval, whose operations accept all that others do."""
    waiting, position = content.get("operations"), json_form.join(path, "operations")
    if not isinstance(waiting, list):
        json_form.refuse(position, "expected a list of operations")
    operation = json_form.message_from_json(Operation, {**content, "operations": []}, path)
    for index, each in enumerate(waiting):
        if isinstance(each, dict) and each.get("operation") == "ask":
            json_form.refuse(f"{position}[{index}]", "an approval cannot ask for another")
        operation.ask_approval.operations.append(from_json(each, f"{position}[{index}]"))
    return operation


def _escape_names(message: Any) -> None:
    """Escapes the names in a message. What cannot be a name is left for the ledger to refuse."""
    for field, content in message.ListFields():
        escape = _ESCAPES.get(f"{message.DESCRIPTOR.name}.{field.name}", _ESCAPES.get(field.name))
        if field.name in _WITH_NAMES and field.message_type is not None:
            for each in content if is_repeated(field) else [content]:
                _escape_names(each)
        elif escape is not None:
            with suppress_codes(Code.BAD_TWIN_ID, Code.BAD_PATH, Code.BAD_RELATIONSHIP):
                setattr(message, field.name, escape(content))


def _expand(shorthand: str, entries: Any, path: str) -> list[Change]:
    """Returns the changes that one shorthand stands for."""
    if shorthand == "delete":
        if not isinstance(entries, list) or not all(isinstance(each, str) for each in entries):
            json_form.refuse(path, "expected a list of paths")
        return [
            Change(path=each, section=_SECTIONS[Section.REPORTED], delete=True) for each in entries
        ]
    if not isinstance(entries, dict):
        json_form.refuse(path, "expected an object of paths and values")
    values: dict[str, Any] = {
        key: json_form.value_from_json(item, json_form.join(path, key))
        for key, item in entries.items()
    }
    if shorthand == "increment":
        return _changes(increment=values)
    return _changes(desired=values) if shorthand == "desired" else _changes(reported=values)
