"""Finds the parties that must sign an approval's operations besides the asker, and their signers.

This only advises the asker. Execution judges the rights again, so a mistake here can leave an
approval waiting, but never executes one.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import combinations, islice
from typing import Any, Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.identities import (
    IDENTITIES,
    IdentityRecord,
    find_identity,
    identities_at,
)
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.storing import is_removed
from twinledger.core.ledger import names
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.roles import VOTERS, Role
from twinledger.core.ledger.state import SortedState
from twinledger.core.queries.twin_rules import bindings, moves_of
from twinledger.core.twins.access import KEEPERS, Access, signed_enough
from twinledger.core.twins.access_rules import (
    COMMANDS,
    EVENTS,
    RELATIONSHIPS,
    WHOLE_TWIN,
    Permission,
    SignOff,
    Subject,
    in_force,
    read_sign_off,
    subjects_of,
)
from twinledger.core.twins.custody import find_custody
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.policy import without_released
from twinledger.core.twins.operations.private_series import manages
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.private import contracts
from twinledger.core.twins.private.bindings import find_private_series
from twinledger.core.twins.private.defaults import find_default
from twinledger.core.twins.private.legs import losses
from twinledger.core.twins.records import SeriesSpan, TwinRecord
from twinledger.core.twins.rules import binding, records
from twinledger.core.twins.rules.deciding import NOTICES
from twinledger.core.twins.rules.definitions import RuleKind
from twinledger.core.twins.rules.protection import Objection, Protection
from twinledger.core.twins.state_keys import series_key, series_leaf_key
from twinledger.core.twins.visibility import Visibility
from twinledger.v1.operation_pb2 import Operation

_CHOICES_MAX: Final = 2_000
"""How many sets of parties are tried. Beyond that all are asked, and execution waits for enough."""
_OF_SERIES: Final = ("bind_series", "unshare_series", "erase_series")
_ROLES: Final[dict[str, Collection[Role]]] = {
    **dict.fromkeys(("create_twin", "register_model", "submit_evidence"), KEEPERS),
    **dict.fromkeys(("vote", "accept_rule", "disable_rule", "end_rule"), VOTERS),
    **dict.fromkeys(("recount_samples", "trigger_rule"), frozenset(Role)),
}
"""The roles that need no admin for an operation that no policy decides."""


def updated_twin(operation: Operation) -> TwinId | None:
    """Returns the twin that an operation updates, if it is of such a kind."""
    field = operation.WhichOneof("kind") or ""
    if not isinstance(KINDS.get(field), TwinOperationKind):
        return None
    message = getattr(operation, field)
    return TwinId(getattr(message, "source_id", None) or message.twin_id)


def needed_parties(
    visibility: Visibility[SortedState], operations: Sequence[Operation]
) -> tuple[list[str], int]:
    """Returns the parties for the caller to ask, and the least number of them that must sign.

    These are the parties of all smallest sets that suffice, so none is asked in vain.

    Raises:
        LedgerError: TWIN_NOT_FOUND.
    """
    asker, state = visibility.reader, visibility.state
    demands = [
        demand
        for demand in dict.fromkeys(_demands(visibility, operations))
        if not signed_enough(demand, [asker])
    ]
    parties = [*dict.fromkeys(party for demand in demands for party in demand.parties)]
    parties = [
        subject for subject in parties if stand_in(state, subject, [asker], visibility.time_us)
    ] or parties
    if len(parties) >= load_consortium(state).limits.max_authors:  # too many seats
        admins = {subject.member for subject in parties if subject.role is Role.ADMIN}
        parties = [
            subject
            for subject in parties
            if not (subject.role is Role.DELEGATE and subject.member in admins)
        ]
    signers = {subject: least_signer(subject) for subject in parties}
    tried = 0
    for count in range(1, len(parties) + 1):
        choices = list(islice(combinations(parties, count), _CHOICES_MAX - tried))
        tried += len(choices)
        if tried == _CHOICES_MAX:
            return [subject.text for subject in parties], count
        enough = {
            party
            for choice in choices
            if all(
                signed_enough(demand, [asker, *map(signers.__getitem__, choice)])
                for demand in demands
            )
            for party in choice
        }
        if enough:
            return [subject.text for subject in parties if subject in enough], count
    return [subject.text for subject in parties], len(parties)


def least_signer(party: Subject) -> IdentityRecord:
    """Returns an identity that could approve for a party, and has no other standing."""
    name = party.identity or IdentityName(f"{party.member}/")
    return IdentityRecord(name, b"", party.role or Role.OPERATOR)


def stand_in(
    state: SortedState, party: Subject, taken: Iterable[IdentityRecord], time_us: int
) -> IdentityRecord | None:
    """Returns an identity that could approve for a party, an admin if possible; or None."""
    others = {identity_record.identity for identity_record in taken}
    for name in _identities_of(state, party):
        record = None if name in others else find_identity(state, name)
        if record is None or record.revoked or not record.valid_at(time_us):
            continue
        may_answer = record.role in KEEPERS or (
            record.role is Role.DEVICE and (party.identity or party.role)
        )
        if may_answer and party.text in subjects_of(record.identity, record.role):
            return record
    return None


def _identities_of(state: SortedState, party: Subject) -> Iterator[IdentityName]:
    if party.identity:
        yield party.identity
    elif party.member and (member := load_consortium(state).member(party.member)):
        yield from map(member.identity, member.admins)
        if party.role is not Role.ADMIN:
            records = state.scan(IDENTITIES + f"{party.member}/".encode())
            yield from identities_at(key for key, _ in records)


def _demands(
    visibility: Visibility[SortedState], operations: Sequence[Operation]
) -> Iterator[SignOff]:
    """Yields the signatures that operations need, each in the form of a sign-off."""
    asker = visibility.reader
    state = visibility.state
    created = set[str]()
    transferred = set[str]()
    for operation in operations:
        kind = operation.WhichOneof("kind") or ""
        twin_id = updated_twin(operation)
        message = getattr(operation, kind)
        buyer = operation.transfer_twin.new_owner
        if buyer and (asker.member != buyer or asker.role not in KEEPERS):
            yield _demand(buyer, of_admin=asker.member == buyer)
        if operation.transfer_twin.rules:
            yield _voter_of(buyer)
        if kind in ("accept_rule", "disable_rule"):
            yield from _consents(state, _ended_for_member(state, asker.member, operation))
        if kind == "create_twin":
            created.add(message.twin_id)
        if twin_id is None or twin_id in created:
            yield from _admin_demands(asker, kind, message)
        elif kind in _WITHOUT_POLICY:
            yield from _WITHOUT_POLICY[kind](visibility, visibility.load(twin_id), operation)
        else:
            twin = visibility.load(twin_id)
            yield from _policy_demands(visibility, twin, kind, message)
            objections = _objections(state, twin, asker, operation)
            yield from _consents(state, [objection.contract.version for objection in objections])
            yield from _series_demands(visibility, twin, kind, message)
            yield from _consents(state, _mended(state, twin, operation.correct_samples))
            if operation.close_alarm.name in NOTICES:
                yield from _consents(state, bindings(state, twin).versions)
            if kind == "transfer_twin" and twin_id not in transferred:
                transferred.add(twin_id)
                ended = bindings(state, twin, moves_of(twin_id, operations)).ended
                yield from _consents(state, ended)


def _policy_demands(
    visibility: Visibility[SortedState], twin: TwinRecord, kind: str, message: Any
) -> Iterator[SignOff]:
    """Yields the demands of a twin's policy. A change of a sign-off needs no released member."""
    access = visibility.access(twin)
    is_repair = kind in ("put_sign_off", "delete_sign_off") and any(
        sign_off.path == getattr(message, "sign_off", message).path
        and in_force(sign_off, access.time_us)
        for sign_off in access.policy.sign_offs
    )
    for demand in _twin_demands(access, visibility.reader, kind, message):
        yield without_released(visibility.state, demand) if is_repair else demand


def _objections(
    state: SortedState, twin: TwinRecord, asker: IdentityRecord, operation: Operation
) -> Iterator[Objection]:
    """Yields what the rules that protect a twin have against an operation."""
    protection = Protection(state, twin)
    if not protection.contracts:
        return
    for change in operation.update_twin.changes:
        yield from protection.to_change(path_of(change), asker.identity, deletes=change.delete)
    for batch in operation.record.batches:
        raw = state.get(series_key(twin.twin_id, batch.series))
        if raw and batch.times_us and batch.times_us[0] <= SeriesSpan.decode(raw).latest_us:
            yield from protection.to_backfill(series_leaf_key(batch.series), [asker])
    if series := operation.correct_samples.series:
        yield from protection.to_rewrite(series_leaf_key(series), "")
    for series in operation.erase_series.series:
        yield from protection.to_erase(series_leaf_key(series))
    yield from protection.to_close(operation.close_alarm.name)
    if operation.HasField("migrate_twin"):
        yield from protection.to_migrate()
    if operation.HasField("put_sign_off"):
        sign_off = read_sign_off(operation.put_sign_off.sign_off, WIDEST_LIMITS)
        yield from protection.to_sign_off(sign_off)


def _custody_demands(
    visibility: Visibility[SortedState], twin: TwinRecord, operation: Operation
) -> Iterator[SignOff]:
    """Yields the members that must sign. After a report the owner may stand in for the giver."""
    asker = visibility.reader
    record = find_custody(visibility.state, twin.twin_id)
    members = [twin.owner, operation.hand_over.receiver]
    if operation.HasField("hand_over") and not (
        record and record.report and asker.member != record.custodian
    ):
        members[0] = MemberName(operation.hand_over.giver)
    for member in filter(None, members):
        if asker.member != member or asker.role not in KEEPERS:
            yield _demand(member, of_admin=asker.member == member)


def _ending_demands(
    visibility: Visibility[SortedState], twin: TwinRecord, operation: Operation
) -> Iterator[SignOff]:
    yield _voter_of(twin.owner)
    followed = bindings(visibility.state, twin).followed
    rule = operation.end_rule.rule
    yield from _consents(
        visibility.state,
        [followed_name for followed_name in followed if followed_name.startswith(f"{rule}@")],
    )


_WITHOUT_POLICY: Final = {
    "hand_over": _custody_demands,
    "report_custody": _custody_demands,
    "end_rule": _ending_demands,
}
"""The demands of the operations on a twin that its policy does not decide."""


def _ended_for_member(state: SortedState, member: str, operation: Operation) -> list[str]:
    """Returns the names under which the terms stand that accepting or disabling a rule ends."""
    rule = operation.accept_rule.rule or operation.disable_rule.rule
    ended = [rule] if operation.disable_rule.everywhere else []
    accepted = records.find_acceptance(state, rule, member)
    if accepted is not None and accepted.version != operation.accept_rule.version:
        name = records.version_name(rule, accepted.version)
        ended += [name] if binding.is_in_force(state, name) else []
    return ended


def _mended(state: SortedState, twin: TwinRecord, correction: Any) -> Iterator[str]:
    """Yields the requirements that compare a latest sample, which is corrected, with the last."""
    if not correction.changes or not Feature.CORRECTION_OUTLINES.is_in(
        load_protocol(state).version
    ):
        return
    raw = state.get(series_key(twin.twin_id, correction.series))
    latest_us = None if raw is None else SeriesSpan.decode(raw).latest_us
    if any(change.time_us == latest_us for change in correction.changes):
        for name in contracts.rules_reading(state, twin).get(correction.series, ()):
            rule = records.VersionRecord.decode(state.get(records.version_key(name)) or b"")
            second = rule.definition.second
            if rule.definition.kind is RuleKind.REQUIRE and second and second.reads_before:
                yield name


def _consents(state: SortedState, rules: Iterable[str]) -> Iterator[SignOff]:
    """Yields a demand for each remaining party of `rules`."""
    for terms in filter(None, (binding.find_terms(state, rule) for rule in rules)):
        yield from (
            _voter_of(party) for party in terms.parties if not is_removed(state, MemberName(party))
        )


def _voter_of(member: str) -> SignOff:
    """Returns the demand for an admin or a delegate, which no single subject expresses."""
    parties = tuple(Subject.parse(f"member:{member}:{role}") for role in ("admin", "delegate"))
    return SignOff(WHOLE_TWIN, Permission.ADMINISTER, 1, parties, None)


def _demand(member: str, *, of_admin: bool) -> SignOff:
    party = Subject.parse(f"member:{member}:admin" if of_admin else f"member:{member}")
    return SignOff(WHOLE_TWIN, Permission.ADMINISTER, 1, (party,), None)


def _admin_demands(asker: IdentityRecord, kind: str, message: Any) -> Iterator[SignOff]:
    """Yields the demand of an operation that no existing twin's policy decides, if it has one."""
    member: str = asker.member
    roles = _ROLES.get(kind, ())
    if kind not in _ROLES and isinstance(KINDS[kind], TwinOperationKind):
        # It is for a twin that the asker's member creates.
        rights = {permission for permission, _ in _rights(kind, message)}
        roles = () if Permission.ADMINISTER in rights else KEEPERS
    elif identity := getattr(message, "identity", ""):
        member = names.member_of(IdentityName(identity))
        roles = set(Role) if kind == "rotate_key" and identity == asker.identity else ()
    elif node_id := getattr(message, "node_id", ""):
        member = names.owner_of(node_id)
    if asker.role not in roles or getattr(message, "everywhere", False):
        yield _demand(member, of_admin=True)


def _twin_demands(
    access: Access, asker: IdentityRecord, kind: str, message: Any
) -> Iterator[SignOff]:
    for permission, path in _rights(kind, message):
        if not access.decide(asker, permission, path).allowed:
            of_admin = permission is Permission.ADMINISTER or asker.member == access.owner
            yield _demand(access.owner, of_admin=of_admin)
        yield from access.sign_offs(permission, path)
        if kind in ("share_content", "erase_content"):
            yield from access.sign_offs(Permission.WRITE, path)
        elif kind in ("put_sign_off", "delete_sign_off"):
            yield from filter(None, [access.policy.without_expired(access.time_us).sign_off(path)])
    if kind == "migrate_twin":
        for sign_off in access.policy.sign_offs:
            if sign_off.permissions != Permission.TRANSFER and in_force(sign_off, access.time_us):
                yield sign_off


def _series_demands(
    visibility: Visibility[SortedState], twin: TwinRecord, kind: str, message: Any
) -> Iterator[SignOff]:
    """Yields the demands for private series. Who asks to bind one is taken to be no mere writer."""
    if kind not in _OF_SERIES:
        return
    state = visibility.state
    access = visibility.access(twin)
    guard = Guard(twin, access, (visibility.reader,), rebuilding=False)
    owner = getattr(message, "former_owner", "") or twin.owner
    paths = [series_leaf_key(series) for series in message.series]
    if owner != twin.owner or not all(manages(guard, series) for series in message.series):
        yield _demand(owner, of_admin=True)
    if owner == twin.owner:
        yield from access.sign_offs(Permission.ADMINISTER, *paths)
    if kind == "bind_series":
        yield from access.sign_offs(Permission.WRITE, *paths)
    readings = {} if kind == "erase_series" else contracts.rules_reading(state, twin)
    for name in filter(readings.__contains__, message.series):
        parties = sorted({party for parties in readings[name].values() for party in parties})
        for member in _agreeing(state, twin, name, parties, message):
            if not is_removed(state, MemberName(member)):
                yield _voter_of(member)


def _agreeing(
    state: SortedState, twin: TwinRecord, name: str, parties: list[str], message: Any
) -> list[str]:
    """Returns the members who must agree to other readers for a series that a rule reads."""
    series = find_private_series(state, twin.twin_id, name)
    readers = tuple(message.readers)
    if hasattr(message, "former_owner"):
        owner = message.former_owner or twin.owner
        all_bindings = series.bindings if series else ()
        lost = frozenset(readers)
        lists = [
            loss
            for series_binding in all_bindings
            if series_binding.owner == owner
            for loss in losses(series_binding, lost)
        ]
        return [
            party
            for party in parties
            if any(contracts.loses_reader(party, *group) for group in lists)
        ]
    default = find_default(state, twin.owner, twin.model)
    wanted = (readers, message.keep_days)
    is_default = default is not None and (default.readers, default.keep_days) == wanted
    known = None if message.reopens else series
    agreeing = [party for party in parties if contracts.must_agree(party, known, *wanted)]
    return agreeing if series or is_default else [twin.owner, *agreeing]


def _rights(kind: str, message: Any) -> list[tuple[Permission, str]]:
    """Returns the permissions, with their paths, that an operation on a twin needs."""
    match kind:
        case "create_twin" | "update_twin" | "migrate_twin":
            rights = [(Permission.WRITE, path_of(change)) for change in message.changes]
            if kind == "migrate_twin":
                rights = [*rights, (Permission.ADMINISTER, "")]
            return rights
        case "record" | "bind_series" | "unshare_series" | "erase_series":
            batches = getattr(message, "batches", ())  # the others have `_series_demands`
            return [(Permission.WRITE, series_leaf_key(batch.series)) for batch in batches]
        case "correct_samples":
            return [(Permission.CORRECT, series_leaf_key(message.series))]
        case "relate" | "unrelate":
            return [(Permission.RELATE, f"{RELATIONSHIPS}/{message.name}/{message.target_id}")]
        case "send_command" | "answer_command" | "raise_event" | "close_alarm":
            permission = Permission.COMMAND if kind == "send_command" else Permission.WRITE
            return [(permission, f"{COMMANDS if 'command' in kind else EVENTS}/{message.name}")]
    entry = getattr(message, "rule", None) or getattr(message, "sign_off", message)
    is_parting = kind in ("retire_twin", "transfer_twin")
    return [
        (Permission.TRANSFER, WHOLE_TWIN) if is_parting else (Permission.ADMINISTER, entry.path)
    ]
