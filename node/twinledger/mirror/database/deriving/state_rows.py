"""Derives the rows of the state tables from records. It is pure.

A kind of record that is to be readable in SQL gets a table in `schema` and an entry in
`PROJECTIONS`. All others are only kept in `records`.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from sqlalchemy import Table

from twinledger.core.consortium.governance.plan import change_value
from twinledger.core.consortium.governance.proposals import PROPOSALS, Proposal
from twinledger.core.consortium.identities import IDENTITIES, IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium
from twinledger.core.consortium.storing import DEAD_MEMBERS, decode_dead_member
from twinledger.core.ledger import names
from twinledger.core.ledger.json_form import record_to_json, to_json
from twinledger.core.ledger.limits import HOUR_US, PATH_DEPTH_MAX
from twinledger.core.ledger.names import IdentityName, TwinId
from twinledger.core.ledger.state import decode_leaf, last_of_leaf, split_leaf
from twinledger.core.twins import custody
from twinledger.core.twins.access_rules import RELATIONSHIPS as RELATIONSHIP_PATHS
from twinledger.core.twins.access_rules import AnyRule, Permission
from twinledger.core.twins.approvals import APPROVALS
from twinledger.core.twins.content.records import CONTENTS, Content
from twinledger.core.twins.fleets import FLEETS, decode_fleet, fleet_rules
from twinledger.core.twins.models.records import (
    COMPILED_MODELS,
    MODELS,
    ModelRecord,
    decode_compiled,
)
from twinledger.core.twins.policy import POLICIES, Policy
from twinledger.core.twins.records import (
    PROPERTY_FORM,
    SERIES_FORM,
    Origin,
    TwinRecord,
    relationship_origin,
    relationship_properties,
)
from twinledger.core.twins.rules import binding, progress
from twinledger.core.twins.rules import records as rule_records
from twinledger.core.twins.rules.definitions import RuleKind
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.printing import print_rule
from twinledger.core.twins.series.adding import read_fields
from twinledger.core.twins.series.corrections import CORRECTIONS, Correction, split_hour_record_key
from twinledger.core.twins.series.totals import TOTALS, Period
from twinledger.core.twins.state_keys import PROPERTIES, RELATIONSHIPS, TELEMETRY, TWINS
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving import approval_rows
from twinledger.mirror.database.deriving.typed_values import typed_rows
from twinledger.mirror.database.schema import Values
from twinledger.mirror.database.values import NO_VALUE, columns, json_text, origin_columns, storable

_LATER_HOURS: Final = {f"T{hour:02}": hour * HOUR_US for hour in range(1, 24)}
_PERIODS: Final = {len("2026-12"): "month", len("2026-12-24"): "day", len("2026-12-24T18"): "hour"}


@dataclass(frozen=True, slots=True)
class Projection:
    """The rows that one kind of record has in one table.

    Attributes:
        table: The table.
        key: Returns the leading columns of a record's rows, given its key without the prefix.
        rows: Returns the remaining columns of each row, given those and the record's value.
    """

    table: Table
    key: Callable[[str], Values]
    rows: Callable[[Values, bytes], list[Values]]


def prefix_of(key: bytes) -> bytes:
    """Returns the part of a key by which `PROJECTIONS` knows its kind."""
    return key[: key.find(b"/") + 1] or key


def projections_of(key: bytes) -> list[tuple[Projection, Values]]:
    """Returns the projections of a record, each with the leading columns of its rows."""
    prefix = prefix_of(key)
    name = key[len(prefix) :].decode()
    return [(projection, projection.key(name)) for projection in PROJECTIONS.get(prefix, ())]


def rows_of(key: bytes, raw: bytes) -> list[tuple[Table, Values]]:
    """Returns the rows of a record with their tables, or raises DATA_DAMAGED."""
    return [
        (projection.table, leading + rest)
        for projection, leading in projections_of(key)
        for rest in projection.rows(leading, raw)
    ]


def _whole(name: str) -> Values:
    return (name,)


def _parts(count: int) -> Callable[[str], Values]:
    return lambda name: tuple(name.split("/", count - 1))


def _twin(key: Values, raw: bytes) -> list[Values]:
    twin = TwinRecord.decode(TwinId(key[0]), raw)
    return [(twin.model, twin.owner, twin.version, twin.retired, twin.successor_id)]


def _custody(_key: Values, raw: bytes) -> list[Values]:
    record = custody.CustodyRecord.decode(raw)
    return [(record.custodian, record.since_us, record.entries, record.report or None)]


def _entry_key(name: str) -> Values:
    twin_id, _, number = name.partition("/#")
    return twin_id, int(number)


def _custody_entry(_key: Values, raw: bytes) -> list[Values]:
    entry = custody.CustodyEntry.decode(raw)
    texts = storable(entry.note), storable(entry.reservation)
    details = (
        detail or None
        for detail in (*texts, entry.seen, entry.photo, entry.photo_version, entry.container)
    )
    passage = entry.kind.value, entry.giver, entry.receiver, entry.since_us
    return [(*passage, *details, *origin_columns(entry.origin))]


def _property(_key: Values, raw: bytes) -> list[Values]:
    origin, _, value = split_leaf(PROPERTY_FORM, raw)
    return [columns(value) + origin_columns(Origin.read(origin))]


def _relationship(_key: Values, raw: bytes) -> list[Values]:
    properties = relationship_properties(raw)
    json = columns(properties)[-1] if properties else None
    return [(*origin_columns(relationship_origin(raw)), json)]


def _series(_key: Values, raw: bytes) -> list[Values]:
    *span, origin, _, value = split_leaf(SERIES_FORM, raw)
    return [(*span, *columns(value), *origin_columns(Origin.read(origin)))]


def _typed_property(key: Values, raw: bytes) -> list[Values]:
    return typed_rows(key[1], decode_leaf(last_of_leaf(PROPERTY_FORM, raw)))


def _series_key(name: str) -> Values:
    twin_id, _, series = name.partition("/")
    return twin_id, f"telemetry/{series}"


def _typed_sample(key: Values, raw: bytes) -> list[Values]:
    return typed_rows(key[1], decode_leaf(last_of_leaf(SERIES_FORM, raw)))


def _content(key: Values, raw: bytes) -> list[Values]:
    content = Content.decode(key[0], key[1], raw)
    return [
        (
            *(content.number, content.commitment.hex(), " ".join(content.readers)),
            *(content.provider, content.erased, *origin_columns(content.origin)),
        )
    ]


def _holders(key: Values, raw: bytes) -> list[Values]:
    holders = Content.decode(key[0], key[1], raw).holders
    return [(holder.member, holder.since, holder.asked) for holder in holders]


def _totals_key(name: str) -> Values:
    series, _, period = name.rpartition("/")
    return _series_columns(series) + _period_columns(period)


@lru_cache(maxsize=1)  # the totals of a series follow one another
def _series_columns(name: str) -> Values:
    twin_id, _, series = name.partition("/")
    return names.twin_id(twin_id), names.path(series, PATH_DEPTH_MAX)


@lru_cache(maxsize=1_024)
def _period_columns(name: str) -> Values:
    if (since_us := _LATER_HOURS.get(name[-3:])) is not None:  # history has too many for the cache
        kind, from_us = _period_columns(f"{name[:-3]}T00")
        return kind, from_us + since_us
    from_us = Period.parse(name).from_us
    return _PERIODS[len(name)], from_us


def _totals(_key: Values, raw: bytes) -> list[Values]:
    _, samples, numbers, least, greatest, total, _, _, _, *corrected = read_fields(raw)
    if least is not None:
        least = least + 0.0
        greatest = greatest + 0.0
    return [(samples, numbers, least, greatest, total + 0.0, corrected[0] if corrected else 0)]


def _correction_key(name: str) -> Values:
    (twin_id, series, hour), revision = split_hour_record_key(name)
    return twin_id, series, hour.from_us, int(revision)


def _changed_samples(_key: Values, raw: bytes) -> list[Values]:
    correction = Correction.decode(raw)
    shared = (storable(correction.reason), correction.version, *origin_columns(correction.origin))
    rows: list[Values] = []
    for position, change in enumerate(correction.changes):
        _, number, _, json = columns(change.old)
        new = NO_VALUE if change.withdrawn else columns(change.new)
        rows.append((position, change.time_us, number, json, change.withdrawn, *new, *shared))
    return rows


def _rules(_key: Values, raw: bytes) -> list[Values]:
    return [(rule.subject.text, *_rule_columns(rule)) for rule in Policy.decode(raw).rules]


def _fleet_rules(_key: Values, raw: bytes) -> list[Values]:
    rules = fleet_rules(decode_fleet(raw))
    return [(rule.subject.text, rule.model, *_rule_columns(rule)) for rule in rules]


def _rule_columns(rule: AnyRule) -> Values:
    reads = Permission.READ in rule.permissions
    permissions = " ".join(to_json(rule.permissions))
    return rule.path, to_json(rule.effect), reads, permissions, rule.expires_at_us


def _sign_offs(_key: Values, raw: bytes) -> list[Values]:
    return [
        (
            *(sign_off.path, Permission.ADMINISTER in sign_off.permissions),
            *(" ".join(to_json(sign_off.permissions)), sign_off.required),
            *(" ".join(party.text for party in sign_off.parties), sign_off.expires_at_us),
        )
        for sign_off in Policy.decode(raw).sign_offs
    ]


def _families(key: Values, raw: bytes) -> list[Values]:
    return [(family,) for family in decode_compiled(key[0], raw).lineage()]


def _model(_key: Values, raw: bytes) -> list[Values]:
    record = ModelRecord.decode(raw)
    model = record.model
    names = {label.language: label.text for label in model.labels.display_name}
    name = storable(names.get("en") or next(iter(names.values()), ""))
    definition = json_text(to_json(model))
    return [(name, " ".join(model.extends), definition, *origin_columns(record.origin))]


def _rule_head(_key: Values, raw: bytes) -> list[Values]:
    head = rule_records.RuleHead.decode(raw)
    return [(head.latest, head.withdrawn)]


def _rule_version(_key: Values, raw: bytes) -> list[Values]:
    record = rule_records.VersionRecord.decode(raw)
    rule = record.definition
    text = storable(print_rule(rule.to_message()))
    offered_to = None if record.offered_to is None else " ".join(record.offered_to)
    terms: Values = (None, None, None)
    if second := rule.second:
        duration_us = second.duration_us if rule.kind is RuleKind.WHEN else None
        terms = (second.terms.follows, " ".join(second.terms.parties), duration_us)
    return [(rule.kind.value, rule.scope, text, offered_to, *origin_columns(record.origin), *terms)]


def _rule_inputs(_key: Values, raw: bytes) -> list[Values]:
    rule = rule_records.VersionRecord.decode(raw).definition
    rows: list[Values] = [(path, None) for path in rule.watched_paths]
    rows += [(path, related_path(path)[0]) for path in rule.paths if path.startswith(RELATED)]
    if action := rule.fan_out:
        rows.append((f"{RELATIONSHIP_PATHS}/{action.relationship}", action.relationship))
    return rows


def _followed(_key: Values, raw: bytes) -> list[Values]:
    return [*map(rule_records.split_version_name, binding.Followed.decode(raw).rules)]


def _run(_key: Values, raw: bytes) -> list[Values]:
    run = progress.Watch.decode(raw).run
    return [] if run is None else [(run.since_us, run.until_us, run.acted_us or None)]


def _fan_out(_key: Values, raw: bytes) -> list[Values]:
    fan_out = progress.FanOut.decode(raw)
    return [
        (
            fan_out.version,
            fan_out.time_us,
            fan_out.total,
            fan_out.done,
            fan_out.failed,
            fan_out.finished,
        )
    ]


def _acceptance_key(name: str) -> Values:
    rule, _, member = name.rpartition("/")
    return rule, member


def _acceptance(_key: Values, raw: bytes) -> list[Values]:
    acceptance = rule_records.Acceptance.decode(raw)
    return [(acceptance.version, *origin_columns(acceptance.origin))]


def _members(_key: Values, raw: bytes) -> list[Values]:
    return [
        (member.name, " ".join(map(member.identity, member.admins)), json_text(to_json(member)))
        for member in Consortium.decode(raw).members
    ]


def _nodes(_key: Values, raw: bytes) -> list[Values]:
    consortium = Consortium.decode(raw)
    return [
        (
            *(node.node_id, member, node.peer_address, node.client_address),
            *(node.voter, node.disqualified, leaving),
        )
        for leaving, nodes in ((False, consortium.nodes), (True, consortium.leaving))
        for member, node in nodes
    ]


def _identity(key: Values, raw: bytes) -> list[Values]:
    record = IdentityRecord.decode(IdentityName(key[0]), raw)
    validity = (record.valid_from_us or None, record.valid_until_us or None)
    return [
        (record.member, to_json(record.role), record.revoked, record.public_key.hex(), *validity)
    ]


def _number(name: str) -> Values:
    return (int(name),)


def _proposal(key: Values, raw: bytes) -> list[Values]:
    proposal = Proposal.decode(key[0], raw)
    change = to_json(change_value(proposal.change))
    fields = record_to_json(proposal, change=change, plan=proposal.plan)
    if not proposal.basis:  # of protocol 1, so its row stays as earlier releases wrote it
        fields = {
            name: content for name, content in fields.items() if name not in ("reason", "basis")
        }
    return [
        (
            *(proposal.status.value, change["kind"], proposal.proposer, proposal.height),
            *(proposal.expires_at_us, proposal.decided_height or None),
            json_text(fields),
        )
    ]


def _votes(key: Values, raw: bytes) -> list[Values]:
    return list(Proposal.decode(key[0], raw).votes.items())


PROJECTIONS: Final = {
    TWINS: (Projection(schema.twins, _whole, _twin),),
    custody.CUSTODY: (Projection(schema.custody, _whole, _custody),),
    custody.ENTRIES: (Projection(schema.custody_entries, _entry_key, _custody_entry),),
    PROPERTIES: (
        Projection(schema.properties, _parts(3), _property),
        Projection(schema.typed_values, _parts(2), _typed_property),
    ),
    RELATIONSHIPS: (Projection(schema.relationships, _parts(3), _relationship),),
    TELEMETRY: (
        Projection(schema.series, _parts(2), _series),
        Projection(schema.typed_values, _series_key, _typed_sample),
    ),
    CONTENTS: (
        Projection(schema.contents, _parts(2), _content),
        Projection(schema.content_holders, _parts(2), _holders),
    ),
    TOTALS: (Projection(schema.totals, _totals_key, _totals),),
    CORRECTIONS: (Projection(schema.corrections, _correction_key, _changed_samples),),
    POLICIES: (
        Projection(schema.rules, _whole, _rules),
        Projection(schema.sign_offs, _whole, _sign_offs),
    ),
    FLEETS: (Projection(schema.fleet_rules, _whole, _fleet_rules),),
    COMPILED_MODELS: (Projection(schema.model_families, _whole, _families),),
    APPROVALS: (
        Projection(schema.approvals, _number, approval_rows.approval),
        Projection(schema.approval_seats, _number, approval_rows.seats),
        Projection(schema.approval_twins, _number, approval_rows.twins),
        Projection(schema.approval_hand_overs, _number, approval_rows.hand_overs),
    ),
    MODELS: (Projection(schema.models, _whole, _model),),
    rule_records.RULES: (Projection(schema.twin_rules, _whole, _rule_head),),
    rule_records.VERSIONS: (
        Projection(schema.rule_versions, rule_records.split_version_name, _rule_version),
        Projection(schema.rule_inputs, rule_records.split_version_name, _rule_inputs),
    ),
    rule_records.ACCEPTANCES: (Projection(schema.rule_acceptances, _acceptance_key, _acceptance),),
    binding.FOLLOWED: (Projection(schema.followed_rules, _whole, _followed),),
    progress.WATCHES: (Projection(schema.rule_runs, _parts(2), _run),),
    progress.FAN_OUTS: (Projection(schema.fan_outs, _parts(2), _fan_out),),
    CONSORTIUM_KEY: (
        Projection(schema.members, lambda _: (), _members),
        Projection(schema.nodes, lambda _: (), _nodes),
    ),
    DEAD_MEMBERS: (
        Projection(schema.removed_members, _whole, lambda _, raw: [decode_dead_member(raw)[:1]]),
    ),
    IDENTITIES: (Projection(schema.identities, _whole, _identity),),
    PROPOSALS: (
        Projection(schema.proposals, _number, _proposal),
        Projection(schema.votes, _number, _votes),
    ),
}
"""The projections by the prefix of a kind of records."""
