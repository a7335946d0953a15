"""The words for each kind of operation. Importing this module fails if a kind has none."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import Enum
from typing import Any, Final, TypeAlias

from twinledger.consortium.files.join_file import JoinFile
from twinledger.ledger import json_form, values
from twinledger.ledger.canonical import MAX_DEPTH, CanonicalValue
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.errors import Code, LedgerError, invariant
from twinledger.ledger.limits import DAY_US, Limits
from twinledger.ledger.wire import optional
from twinledger.proofs.wording import phrases
from twinledger.proofs.wording.phrases import (
    for_reason,
    listing,
    moment,
    name,
    names,
    plural,
    value,
)
from twinledger.v1 import (
    content_pb2,
    custody_pb2,
    governance_pb2,
    operation_pb2,
    rule_pb2,
    telemetry_pb2,
)
from twinledger.v1 import private_series_pb2 as series_pb2

_ANY_DEPTH: Final = Limits(max_value_depth=MAX_DEPTH)


class Verb(Enum):
    """A verb, named by its infinitive; its value is the past tense."""

    ACCEPT = "accepted"
    ADD = "added"
    ADMIT = "admitted"
    ANSWER = "answered"
    APPROVE = "approved"
    ASK = "asked"
    ATTACH = "attached"
    CAST = "cast"
    CHANGE = "changed"
    CLOSE = "closed"
    CONFIRM = "confirmed"
    CORRECT = "corrected"
    CREATE = "created"
    DECLINE = "declined"
    DELETE = "deleted"
    DISABLE = "disabled"
    DISPUTE = "disputed"
    END = "ended"
    ERASE = "erased"
    GIVE = "gave"
    HAND = "handed"
    MAKE = "made"
    MOVE = "moved"
    PRESENT = "presented"
    PROPOSE = "proposed"
    RAISE = "raised"
    RECORD = "recorded"
    REGISTER = "registered"
    REMOVE = "removed"
    REPLACE = "replaced"
    REQUIRE = "required"
    RETIRE = "retired"
    REPORT = "reported"
    REVOKE = "revoked"
    SEND = "sent"
    SET = "set"
    SHARE = "shared"
    STOP = "stopped"
    SUBMIT = "submitted"
    TRANSFER = "transferred"
    TRIGGER = "triggered"
    WITHDRAW = "withdrew"


Actions: TypeAlias = list[tuple[Verb, str]]
"""The actions of an operation: verbs, each with the words that follow it."""

_UNREADABLE: Final = "a change that this version of twinledger cannot read"


def describe(operation: operation_pb2.Operation, *, done: bool) -> str:
    """Returns the words that follow an operation's authors, such as `set pump-7's flow to 13.0`.

    Args:
        operation: The operation as it was signed; it may be hostile.
        done: Whether it took effect. If not, the verbs are infinitives, to follow `asked to`.
    """
    try:
        message, actions = _read(operation)
        conditions = _conditions(message)
    except LedgerError:
        actions, conditions = [(Verb.MAKE, _UNREADABLE)], []
    if not done and operation.WhichOneof("kind") in ("propose", "vote"):
        # An approver must know that it may be the vote of their own company.
        conditions.append("as the vote of the first signer who may vote, and of their company")
    clauses = [f"{verb.value if done else verb.name.lower()} {rest}" for verb, rest in actions]
    return ", ".join([listing(clauses), *conditions])


def property_phrase(twin_id: str, path: str, *, desired: bool) -> str:
    """Returns `pump-7's flow`, or `the desired value of pump-7's flow`."""
    return f"{'the desired value of ' if desired else ''}{name(twin_id)}'s {name(path)}"


def content_phrase(twin_id: str, path: str) -> str:
    """Returns `pump-7's private price`, or `pump-7's file manual.pdf`."""
    top, _, rest = path.partition("/")
    kinds = {"reported": "private", "desired": "private desired", "file": "file"}
    if top not in kinds:
        raise LedgerError(Code.BAD_PATH)
    return f"{name(twin_id)}'s {kinds[top]} {name(rest)}"


def readers_phrase(readers: Iterable[str]) -> str:
    """Returns `the company maker and every device of utility`."""
    return listing([subject_phrase(each) for each in readers] or ["nobody"])


def link_phrase(source_id: str, relationship: str, target_id: str) -> str:
    """Returns `link (feeds) from pump-7 to tank-1`."""
    return (
        f"link ({phrases.relationship(relationship)}) from {name(source_id)} to {name(target_id)}"
    )


def request_phrase(twin_id: str, command: str, number: int) -> str:
    """Returns `request 12 (reboot) to pump-7`."""
    return f"request {number} ({name(command)}) to {name(twin_id)}"


def answer_phrase(result: CanonicalValue, error: str) -> str:
    """Returns the words that follow `answered`: `as done`, or `as failed, saying "jammed"`."""
    if error:
        return f"as failed, saying {value(error)}"
    return "as done" if result is None else f"as done, with the result {value(result)}"


def _read(operation: operation_pb2.Operation) -> tuple[Any, Actions]:
    # A field of a newer version could change the meaning of those that are known.
    known = operation_pb2.Operation()
    known.CopyFrom(operation)
    known.DiscardUnknownFields()
    if known.SerializeToString() != operation.SerializeToString():
        raise LedgerError(Code.UNKNOWN_FIELD)
    kind, message = _choice(operation, "kind")
    return message, ACTIONS[kind](message)


def _choice(message: Any, oneof: str) -> tuple[str, Any]:
    field = message.WhichOneof(oneof)
    if field is None:
        raise LedgerError(Code.UNKNOWN_OPERATION)
    return field, getattr(message, field)


def _conditions(message: Any) -> list[str]:
    fields = {field.name: content for field, content in message.ListFields()}
    conditions = []
    if "expected_version" in fields:
        twin = name(fields.get("twin_id") or fields.get("source_id", ""))
        conditions.append(f"on condition that {twin} was at version {fields['expected_version']}")
    if "observed_at_us" in fields:
        conditions.append(f"stating that this was observed on {moment(fields['observed_at_us'])}")
    if "unless_late" in fields:
        conditions.append("on condition that it replaced no value that was observed later")
    if "reason" in fields:
        conditions.append(for_reason(fields["reason"]))
    return conditions


# Twins.


def _create(message: operation_pb2.CreateTwin) -> Actions:
    model = f" of model {value(message.model)}" if message.model else ""
    return [(Verb.CREATE, f"the twin {name(message.twin_id)}{model}"), *_changes(message)]


def _migrate(message: operation_pb2.MigrateTwin) -> Actions:
    moved = f"the twin {name(message.twin_id)} to the model {value(message.model)}"
    return [(Verb.MOVE, moved), *_changes(message)]


def _changes(
    message: operation_pb2.CreateTwin | operation_pb2.UpdateTwin | operation_pb2.MigrateTwin,
) -> Actions:
    return [_change(message.twin_id, each) for each in message.changes]


def _change(twin_id: str, change: operation_pb2.PropertyChange) -> tuple[Verb, str]:
    desired = change.section == operation_pb2.SECTION_DESIRED
    target = property_phrase(twin_id, change.path, desired=desired)
    kind, content = _choice(change, "change")
    if kind == "delete":
        return Verb.DELETE, target
    amount = value(values.from_wire(content, _ANY_DEPTH))
    if kind == "increment":
        return Verb.ADD, f"{amount} to {target}"
    return Verb.SET, f"{target} to {amount}"


def _link(message: operation_pb2.Relate | operation_pb2.Unrelate) -> str:
    return link_phrase(message.source_id, message.name, message.target_id)


def _relate(message: operation_pb2.Relate) -> Actions:
    content = _optional_value(message, "properties")
    given = "" if content is None else f" with the properties {value(content)}"
    return [(Verb.ADD, f"a {_link(message)}{given}")]


def _retire(message: operation_pb2.RetireTwin) -> Actions:
    successor = f" in favour of {name(message.successor_id)}" if message.successor_id else ""
    return [(Verb.RETIRE, f"the twin {name(message.twin_id)}{successor}")]


_GRANTING: Final = ", granting the writes named there beyond revocation"


def _transfer(message: operation_pb2.TransferTwin) -> Actions:
    rules = f" (bound there by {names(message.rules)})" if message.rules else ""
    rules += _GRANTING * message.grants_writes
    rules += ", while the seller keeps custody" if message.keeps_custody else ""
    return [
        (Verb.TRANSFER, f"the twin {name(message.twin_id)} to {name(message.new_owner)}{rules}")
    ]


def _hand_over(message: custody_pb2.HandOver) -> Actions:
    text = f"over {name(message.twin_id)} from {name(message.giver)} to {name(message.receiver)}"
    text += f" as a part of {name(message.container)}" if message.container else ""
    text += f", with the note {value(message.note)}" if message.note else ""
    return [
        (Verb.HAND, text + (f", with the photo {name(message.photo)}" if message.photo else ""))
    ]


def _report_custody(message: custody_pb2.ReportCustody) -> Actions:
    fault = "has lost" if message.lost else "does not answer about"
    text = f"that {name(message.custodian)} {fault} {name(message.twin_id)}"
    return [(Verb.REPORT, text)]


def _approve(message: operation_pb2.Approve) -> Actions:
    but = f", with the reservation {value(message.reservation)}" if message.reservation else ""
    return [(Verb.APPROVE, f"approval {message.approval}{but}")]


def _record(message: telemetry_pb2.Record) -> Actions:
    merged: dict[str, telemetry_pb2.Batch] = {}
    for batch in message.batches:
        merged.setdefault(batch.series, telemetry_pb2.Batch()).MergeFrom(batch)
    if not merged or not all(each.times_us for each in merged.values()):
        raise LedgerError(Code.BAD_BATCH)
    return [(Verb.RECORD, _samples(message.twin_id, each)) for each in merged.values()]


def _samples(twin_id: str, batch: telemetry_pb2.Batch) -> str:
    first, last = moment(min(batch.times_us)), moment(max(batch.times_us))
    dates = first if first == last else f"from {first} to {last}"
    phrase = f"{plural(len(batch.times_us), 'sample')} of {name(twin_id)}'s {name(batch.series)}"
    if len(batch.times_us) == len(batch.doubles) + len(batch.ints) + len(batch.values) == 1:
        others = [values.from_wire(each, _ANY_DEPTH) for each in batch.values]
        phrase += f" with the value {value((*batch.doubles, *batch.ints, *others)[0])}"
    return f"{phrase} (dated {dates})"


def _recount(message: telemetry_pb2.RecountSamples) -> Actions:
    count = plural(sum(len(batch.times_us) for batch in message.batches), "sample")
    series = f"{name(message.twin_id)}'s {name(message.series)}"
    hour = f"the hour from {moment(message.hour_us)}"
    return [(Verb.PRESENT, f"{count} of {series} in {hour} for a correction")]


def _correct(message: telemetry_pb2.CorrectSamples) -> Actions:
    if not message.changes:
        raise LedgerError(Code.BAD_CORRECTION)
    actions = []
    for change in message.changes:
        old = value(values.from_wire(change.old_value, _ANY_DEPTH))
        series = f"{name(message.twin_id)}'s {name(message.series)}"
        sample = f"the sample of {series} dated {moment(change.time_us)}"
        kind, content = _choice(change, "change")
        if kind == "withdraw":
            actions.append((Verb.WITHDRAW, f"{sample}, which was {old}"))
        else:
            new = value(values.from_wire(content, _ANY_DEPTH))
            actions.append((Verb.CORRECT, f"{sample} from {old} to {new}"))
    return actions


def _send(message: operation_pb2.SendCommand) -> Actions:
    content = _optional_value(message, "value")
    given = "" if content is None else f" with the value {value(content)}"
    device = f" by {name(message.device)}" if message.device else ""
    due = f"to be answered{device} before {moment(message.deadline_us)}"
    command = f"the command {name(message.name)}{given}"
    return [(Verb.SEND, f"{command} to {name(message.twin_id)} ({due})")]


def _answer(message: operation_pb2.AnswerCommand) -> Actions:
    if message.HasField("error") and not message.error:
        raise LedgerError(Code.BAD_COMMAND)
    request = request_phrase(message.twin_id, message.name, message.number)
    answer = answer_phrase(_optional_value(message, "result"), message.error)
    return [(Verb.ANSWER, f"{request} {answer}")]


def _raise(message: operation_pb2.RaiseEvent) -> Actions:
    content = _optional_value(message, "value")
    given = "" if content is None else f" with the value {value(content)}"
    return [(Verb.RAISE, f"the event {name(message.name)}{given} on {name(message.twin_id)}")]


def _close_alarm(message: operation_pb2.CloseAlarm) -> Actions:
    alarms = f"the alarms {name(message.name)} of {name(message.twin_id)}"
    return [(Verb.CLOSE, f"{alarms} (those raised up to version {message.through_version})")]


def _optional_value(message: Any, field: str) -> CanonicalValue:
    content = optional(message, field)
    return None if content is None else values.from_wire(content, _ANY_DEPTH)


# Private properties and files.


def _put_content(message: content_pb2.PutContent) -> Actions:
    verb = Verb.ATTACH if is_file(message.path) else Verb.SET
    target = content_phrase(message.twin_id, message.path)
    return [(verb, f"{target} (for {readers_phrase(message.readers)})")]


def _share_content(message: content_pb2.ShareContent) -> Actions:
    target = content_phrase(message.twin_id, message.path)
    actions = []
    if message.add or not message.remove:
        actions.append((Verb.SHARE, f"{target} with {readers_phrase(message.add)}"))
    if message.remove:
        actions.append((Verb.STOP, f"sharing {target} with {readers_phrase(message.remove)}"))
    return actions


# Policies.


def _put_rule(message: operation_pb2.PutAccessRule | operation_pb2.PutFleetRule) -> Actions:
    rule = message.rule
    right = f"the right to {_permissions(rule)} {_part(message, rule.path)}"
    caveat = "other access rules and the rights of admins and auditors may override it"
    return [(Verb.ADD, f"an access rule that {_effect(rule)} {right}{_expiry(rule)} ({caveat})")]


def _delete_rule(
    message: operation_pb2.DeleteAccessRule | operation_pb2.DeleteFleetRule,
) -> Actions:
    part = _part(message, message.path)
    return [(Verb.REMOVE, f"the access rule that {_effect(message)} rights to {part}")]


def _put_sign_off(message: operation_pb2.PutSignOff) -> Actions:
    sign_off = message.sign_off
    parties = (
        f"{sign_off.required} of these parties ({'; '.join(map(subject_phrase, sign_off.parties))})"
    )
    use = f"{_permissions(sign_off)} {_part(message, sign_off.path)}"
    return [(Verb.REQUIRE, f"the signatures of {parties} to {use}{_expiry(sign_off)}")]


def _delete_sign_off(message: operation_pb2.DeleteSignOff) -> Actions:
    return [(Verb.REMOVE, f"the demand for signatures on {_part(message, message.path)}")]


def _effect(rule: Any) -> str:
    verb = {"grant": "grants", "revoke": "denies"}.get(json_form.to_json(rule).get("effect"))
    if verb is None:
        raise LedgerError(Code.UNKNOWN_FIELD)
    return f"{verb} {subject_phrase(rule.subject)}"


def subject_phrase(subject: str) -> str:
    """Returns whom a rule is about, such as `every device of utility`."""
    match [name(part) for part in subject.split(":")]:
        case ["everyone", role]:
            return f"every {role}"
        case ["member", member]:
            return f"the company {member}"
        case ["member", member, role]:
            return f"every {role} of {member}"
        case ["custodian", role]:
            return f"every {role} of the custodian"
        case ["identity", identity]:
            return identity
        case _:
            return "the custodian" if subject == "custodian" else name(subject)


def _permissions(message: Any) -> str:
    return names(map(str, json_form.to_json(message).get("permissions", ())))


def _part(message: Any, path: str) -> str:
    if isinstance(message, operation_pb2.PutFleetRule | operation_pb2.DeleteFleetRule):
        whole = f"every twin of the model {value(message.model)} that the author's company owns"
    else:
        whole = name(message.twin_id)
    return f"the part {name(path)} of {whole}" if path else whole


def _expiry(message: Any) -> str:
    expires_at_us = optional(message, "expires_at_us")
    return "" if expires_at_us is None else f" until {moment(expires_at_us)}"


# Approvals.


def _ask(message: operation_pb2.AskApproval) -> Actions:
    if not message.operations or any(it.HasField("ask_approval") for it in message.operations):
        raise LedgerError(Code.BAD_APPROVAL)
    parties = listing(map(subject_phrase, message.parties))
    if message.required != len(message.parties):
        parties = f"{message.required} of {parties}"
    wanted = "; and to ".join(describe(each, done=False) for each in message.operations)
    return [(Verb.ASK, f"{parties} for approval (to {wanted})")]


# Rules that act by themselves.


def _add_rule(message: rule_pb2.AddRule) -> Actions:
    rule = message.definition
    scope = name(rule.twin_id) if rule.twin_id else f"twins of the model {value(rule.model)}"
    scope += " and its subtypes" if rule.second.subtypes else ""
    scope += ", which follows its twins" if rule.second.follows else ""
    scope += f", which ends only with {names(rule.second.parties)}" if rule.second.parties else ""
    scope += f", which protects its {names(rule.second.protects)}" if rule.second.protects else ""
    scope += ", which writes without a grant" * rule.second.writes_without_grant
    scope += f", offered to {names(message.offered_to)}" if message.offered_to else ""
    return [(Verb.ADD, f"version {message.version} of the rule {name(rule.name)} for {scope}")]


def _accept_rule(message: rule_pb2.AcceptRule) -> Actions:
    rule = f"version {message.version} of the rule {name(message.rule)}"
    return [(Verb.ACCEPT, rule + _GRANTING * message.grants_writes)]


def _disable_rule(message: rule_pb2.DisableRule) -> Actions:
    whose = "every company's" if message.everywhere else "one company's"
    return [(Verb.DISABLE, f"the rule {name(message.rule)} for {whose} twins")]


def _rule_for_twin(message: rule_pb2.TriggerRule | rule_pb2.EndRule) -> str:
    return f"the rule {name(message.rule)} for {name(message.twin_id)}"


# Identities, votes and nodes.


def _admit(message: operation_pb2.AdmitIdentity) -> Actions:
    role = json_form.to_json(message).get("role", "none")
    start = f" from {moment(message.valid_from_us)}" if message.valid_from_us else ""
    end = f" until {moment(message.valid_until_us)}" if message.valid_until_us else ""
    return [(Verb.ADMIT, f"{name(message.identity)} in the role {role}{start}{end}")]


def _propose(message: governance_pb2.Propose) -> Actions:
    kind, change = _choice(message, "change")
    return [(Verb.PROPOSE, f"that {PROPOSALS[kind](change)}")]


def _newcomer(change: governance_pb2.AdmitMember) -> str:
    try:
        return f"the company {name(JoinFile.parse(change.join_file).member.name)} be admitted"
    except LedgerError:
        return "a company with an invalid join file be admitted"


def _new_rules(change: governance_pb2.ChangeRules) -> str:
    settings = [*change.rules, *change.limits]
    return listing(f"{name(each.name)} be set to {each.value}" for each in settings)


def _grant(change: governance_pb2.GrantNamespaces) -> str:
    right = f"the right to register models under {names(change.namespaces)}"
    if change.member:
        return f"{right} be given to the company {name(change.member)}"
    return f"{right} be taken back"


def _vote(message: governance_pb2.Vote) -> Actions:
    # However many authors signed, only the first admin's member votes.
    side = "for" if message.approve else "against"
    return [(Verb.CAST, f"one company's vote {side} proposal {message.proposal}")]


_NODE_PARTS: Final = {
    "peer_address": "address for other servers",
    "client_address": "address for clients",
    "witness_key": "key for signing the ledger",
    "log_key": "key for signing its log",
    "add_certificate": "certificates",
    "remove_certificate": "certificates",
}


def _update_node(message: governance_pb2.UpdateNode) -> Actions:
    parts = [_NODE_PARTS[each.name] for each, _ in message.ListFields() if each.name in _NODE_PARTS]
    about = f", giving its {listing(dict.fromkeys(parts))}" if parts else ""
    return [(Verb.CHANGE, f"the entry of the server {name(message.node_id)}{about}")]


def _replace_node(message: governance_pb2.ReplaceNode) -> Actions:
    if message.node_id:
        return [(Verb.REPLACE, f"the server {name(message.node_id)} with a new one")]
    return [(Verb.ADD, "a server for a company that had none")]


# Private series.


def series_readers(readers: Iterable[str]) -> str:
    """Returns the words for the readers of a private series, among whom may be `all`."""
    subjects = ["every company" if each == "all" else subject_phrase(each) for each in readers]
    return listing(subjects) or "nobody"


def _private_for(message: series_pb2.BindSeries | series_pb2.SetPrivateModel) -> str:
    kept = plural(message.keep_days, "day") if message.keep_days else "ever"
    return f"private for {series_readers(message.readers)}, kept for {kept}"


def _bind_series(it: series_pb2.BindSeries) -> Actions:
    terms = _private_for(it) + ", in place of any present readers" * it.replaces
    terms += ", also in periods that were erased" * it.reopens
    return [(Verb.MAKE, f"{name(it.twin_id)}'s series {names(it.series)} {terms}")]


def _private_samples(it: series_pb2.UnshareSeries | series_pb2.EraseSeries) -> str:
    period = it.former_owner and f" from when it belonged to {name(it.former_owner)}"
    return f"the private samples of {name(it.twin_id)}'s series {names(it.series)}{period}"


def _set_private_model(message: series_pb2.SetPrivateModel) -> Actions:
    series = f"the series of their company's twins of model {value(message.model)}"
    if not message.readers:
        return [(Verb.STOP, f"making {series} private")]
    return [(Verb.MAKE, f"{series} {_private_for(message)}")]


def _day_of(it: series_pb2.CommitSegment | series_pb2.SealDay | series_pb2.AnswerSeal) -> str:
    return f"{phrases.day(it.day * DAY_US)} in the collection {name(it.collection)}"


def complete(table: Mapping[str, Any], choices: Iterable[Any]) -> None:
    """Raises INTERNAL unless the table has words under the `name` of every choice."""
    missing = [each.name for each in choices if each.name not in table]
    invariant(not missing, f"{__package__} has no words for {', '.join(missing)}")


PROPOSALS: Final[dict[str, Callable[[Any], str]]] = {
    "admit_member": _newcomer,
    "remove_member": lambda change: f"the company {name(change.member)} be removed",
    "change_rules": _new_rules,
    "change_protocol": lambda change: (
        f"protocol version {change.version} apply from block {change.activation_height} on"
    ),
    "grant_namespaces": _grant,
    "release_sign_offs": lambda change: (
        f"demands for signatures be changeable without the removed company {name(change.member)}"
    ),
}
"""The words for each proposed change, by its field in ``Propose.change``."""

ACTIONS: Final[dict[str, Callable[[Any], Actions]]] = {
    "create_twin": _create,
    "update_twin": _changes,
    "relate": _relate,
    "unrelate": lambda message: [(Verb.REMOVE, f"the {_link(message)}")],
    "record": _record,
    "recount_samples": _recount,
    "correct_samples": _correct,
    "send_command": _send,
    "answer_command": _answer,
    "raise_event": _raise,
    "close_alarm": _close_alarm,
    "put_content": _put_content,
    "share_content": _share_content,
    "erase_content": lambda message: [(Verb.ERASE, content_phrase(message.twin_id, message.path))],
    "bind_series": _bind_series,
    "unshare_series": lambda it: [
        (Verb.STOP, f"sharing {_private_samples(it)} with {series_readers(it.readers)}")
    ],
    "erase_series": lambda it: [(Verb.ERASE, _private_samples(it))],
    "set_private_model": _set_private_model,
    "commit_segment": lambda it: [
        (Verb.ADD, f"private {'corrections' if it.corrects else 'samples'} to {_day_of(it)}")
    ],
    "seal_day": lambda it: [
        (Verb.MAKE, f"seal {it.number} of {_day_of(it)}, over {plural(it.segments, 'segment')}")
    ],
    "answer_seal": lambda it: [
        (Verb.CONFIRM if it.confirms else Verb.DISPUTE, f"seal {it.number} of {_day_of(it)}")
    ],
    "retire_twin": _retire,
    "migrate_twin": _migrate,
    "transfer_twin": _transfer,
    "hand_over": _hand_over,
    "report_custody": _report_custody,
    "register_model": lambda message: [(Verb.REGISTER, f"the model {value(message.model.id)}")],
    "put_access_rule": _put_rule,
    "delete_access_rule": _delete_rule,
    "put_fleet_rule": _put_rule,
    "delete_fleet_rule": _delete_rule,
    "put_sign_off": _put_sign_off,
    "delete_sign_off": _delete_sign_off,
    "ask_approval": _ask,
    "approve": _approve,
    "decline": lambda message: [(Verb.DECLINE, f"approval {message.approval}")],
    "add_rule": _add_rule,
    "accept_rule": _accept_rule,
    "disable_rule": _disable_rule,
    "trigger_rule": lambda message: [(Verb.TRIGGER, _rule_for_twin(message))],
    "end_rule": lambda message: [(Verb.END, _rule_for_twin(message))],
    "admit_identity": _admit,
    "revoke_identity": lambda message: [(Verb.REVOKE, f"the identity {name(message.identity)}")],
    "rotate_key": lambda message: [(Verb.GIVE, f"{name(message.identity)} a new signing key")],
    "propose": _propose,
    "vote": _vote,
    "withdraw": lambda message: [(Verb.WITHDRAW, f"proposal {message.proposal}")],
    "update_node": _update_node,
    "replace_node": _replace_node,
    "submit_evidence": lambda _: [(Verb.SUBMIT, "evidence that a server signed two histories")],
}
"""The actions of each kind of operation, by its field in ``Operation.kind``."""

complete(ACTIONS, operation_pb2.Operation.DESCRIPTOR.oneofs_by_name["kind"].fields)
complete(PROPOSALS, governance_pb2.Propose.DESCRIPTOR.oneofs_by_name["change"].fields)
