"""Converts records to protobuf messages. Nothing is read or decided here."""

from collections.abc import Callable, Iterable
from dataclasses import asdict
from typing import Any, Final, cast

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Member
from twinledger.core.ledger.block import executed_transactions
from twinledger.core.ledger.catalogue.fields import derived_fields
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.access_rules import AnyRule, FleetRule, Permission, SignOff
from twinledger.core.twins.commands import Command
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.records import Origin, Property, Relationship, Series, TwinRecord
from twinledger.core.twins.series.range_totals import Totals
from twinledger.core.twins.state_kinds import read_leaf
from twinledger.core.twins.visibility import sees_detail
from twinledger.server.calls.readers import check_read
from twinledger.server.ordering.statuses import Expired, Settled, SubmissionStatus, Waiting
from twinledger.server.storage.chain.reader import StoredBlock
from twinledger.v1 import (
    access_pb2,
    block_pb2,
    consortium_service_pb2,
    governance_pb2,
    ledger_service_pb2,
    operation_pb2,
    twin_service_pb2,
)

_SECTIONS: Final = {
    Section.REPORTED: operation_pb2.SECTION_REPORTED,
    Section.DESIRED: operation_pb2.SECTION_DESIRED,
}


def render_status(
    status: ledger_service_pb2.TransactionStatus,
    transaction_id: TransactionId,
    submitted: SubmissionStatus | None,
    certified_height: int,
    reader: IdentityRecord,
) -> None:
    """Renders a transaction's status for a reader. `submitted` is None if it is not known here.

    It fills `status` inside its response: building and copying a message costs as much again.
    """
    status.transaction_id = transaction_id
    match submitted:
        case Settled():
            status.stage = _settled_stage(submitted, certified_height)
            render_receipt(status.receipt, submitted, reader)
        case Waiting():
            status.stage = ledger_service_pb2.STAGE_PENDING
        case Expired():
            status.stage = ledger_service_pb2.STAGE_EXPIRED
        case None:
            status.stage = ledger_service_pb2.STAGE_UNKNOWN


def _settled_stage(settled: Settled, certified_height: int) -> ledger_service_pb2.Stage.ValueType:
    if not settled.receipt.committed:
        return ledger_service_pb2.STAGE_REJECTED
    if settled.height <= certified_height:
        return ledger_service_pb2.STAGE_CERTIFIED
    return ledger_service_pb2.STAGE_COMMITTED


def render_receipt(message: block_pb2.Receipt, settled: Settled, reader: IdentityRecord) -> None:
    """Fills a message with a receipt, and the detail of a refusal if the reader may see it."""
    receipt, refusal = settled.receipt, settled.refusal
    message.transaction_id = receipt.transaction_id
    message.height = settled.height
    message.index = settled.index
    message.outcome = receipt.outcome
    message.block_time_us = settled.block_time_us
    add = message.events.add
    for source in receipt.events:
        event = add()
        event.kind = source.kind
        event.subject = source.subject
        event.version = source.version
        if source.effect:
            event.effect = source.effect
    if refusal is not None:
        message.code = refusal.code
        message.detail = refusal.detail if sees_detail(reader, refusal.author) else ""
        message.fields.update(derived_fields(message.code, message.detail))
        if refusal.failed_operation is not None:
            message.failed_operation = refusal.failed_operation
    for rule_refusal in settled.rule_refusals:
        # They may come from another node's snapshot, and no hash vouches for the position.
        if rule_refusal.failed_operation is not None and rule_refusal.failed_operation < len(
            message.events
        ):
            event = message.events[rule_refusal.failed_operation]
            event.code = rule_refusal.code
            event.detail = rule_refusal.detail if reader.role in READ_ALL else ""


def block_message(block: StoredBlock) -> block_pb2.Block:
    """Renders a block: every byte string as it was hashed."""
    return block_pb2.Block(
        header=block.header,
        kind=cast("block_pb2.EntryKind.ValueType", int(block.kind)),
        transactions=executed_transactions(block.payload, len(block.receipts)),
        receipts=block.receipts,
        refusals=[
            block_pb2.Refusal(
                index=refusal.index,
                code=refusal.code,
                failed_operation=refusal.failed_operation,
            )
            for refusal in block.refusals
        ],
    )


def summary_message(twin: TwinRecord) -> twin_service_pb2.Twin:
    """Renders a twin's own record."""
    return twin_service_pb2.Twin(
        twin_id=twin.twin_id,
        model=twin.model,
        owner=twin.owner,
        version=twin.version,
        history_head=twin.history_head,
        retired=twin.retired,
        successor_id=twin.successor_id or "",
    )


def twin_message(twin: TwinRecord, leaves: Iterable[tuple[bytes, bytes]]) -> twin_service_pb2.Twin:
    """Renders a twin with `leaves`, each given as its key and its record.

    One leaf at a time, within the limits of the read: a byte of a record can be an item of a list,
    so the leaves that a read may scan can take minutes and gigabytes to render.
    """
    message = summary_message(twin)
    origins = dict[Origin, twin_service_pb2.Origin]()
    for key, raw in leaves:
        check_read(0)
        field, item = read_leaf(twin.twin_id, key, raw)
        if isinstance(item, Property):
            _add_property(message, item, origins)
        else:
            getattr(message, field).append(_LEAF_MESSAGES[field](item))
    message.commands.sort(key=lambda command: command.number)
    return message


def _add_property(
    twin: twin_service_pb2.Twin, item: Property, origins: dict[Origin, twin_service_pb2.Origin]
) -> None:
    """Renders a property in place. Properties of one write share their origin's message."""
    origin = origins.get(item.origin)
    if origin is None:
        origin = origins[item.origin] = origin_message(item.origin)
    message = twin.properties.add()
    message.path, message.section = item.path, _SECTIONS[item.section]
    message.value.CopyFrom(to_wire(item.value))
    message.origin.CopyFrom(origin)


def _relationship_message(item: Relationship) -> twin_service_pb2.Relationship:
    properties = dict(item.properties)
    return twin_service_pb2.Relationship(
        properties=to_wire(properties) if properties else None,
        name=item.name,
        target_id=item.target_id,
        origin=origin_message(item.origin),
    )


def _series_message(item: Series) -> twin_service_pb2.Series:
    return twin_service_pb2.Series(
        name=item.name,
        count=item.count,
        earliest_us=item.earliest_us,
        latest_us=item.latest_us,
        value=to_wire(item.value),
        origin=origin_message(item.origin),
    )


def _command_message(command: Command) -> twin_service_pb2.Command:
    return twin_service_pb2.Command(
        number=command.number,
        name=command.name,
        value=to_wire(command.value),
        sender=command.sender,
        deadline_us=command.deadline_us,
        device=command.device or "",
        answered=command.answered,
        result=to_wire(command.result),
        error=command.error or "",
        origin=origin_message(command.origin),
    )


def content_message(content: Content) -> twin_service_pb2.ContentRecord:
    """Renders the record of a private property or a file."""
    return twin_service_pb2.ContentRecord(
        path=content.path,
        number=content.number,
        commitment=content.commitment,
        origin=origin_message(content.origin),
        readers=content.readers,
        provider=content.provider,
        holders=[twin_service_pb2.ContentHolder(**asdict(holder)) for holder in content.holders],
        erased_through=content.erased_through,
        erasure=None if content.erasure is None else origin_message(content.erasure),
    )


def private_series_message(series: PrivateSeries) -> twin_service_pb2.PrivateSeriesRecord:
    """Renders the record of a private series."""
    message = twin_service_pb2.PrivateSeriesRecord(
        name=series.name, number=series.number, origin=origin_message(series.origin)
    )
    for binding in series.bindings:
        fields = {name: getattr(binding, name) for name in binding.__match_args__}
        fields["removed"] = [{"reader": name, "height": height} for name, height in binding.removed]
        message.bindings.add(**fields)
    return message


_LEAF_MESSAGES: Final[dict[str, Callable[[Any], object]]] = {
    "relationships": _relationship_message,
    "series": _series_message,
    "commands": _command_message,
    "contents": content_message,
    "private_series": private_series_message,
}


def totals_message(totals: Totals) -> twin_service_pb2.Totals:
    """Renders totals."""
    return twin_service_pb2.Totals(
        from_us=totals.from_us,
        to_us=totals.to_us,
        count=totals.count,
        numbers=totals.numbers,
        min=to_wire(totals.min),
        max=to_wire(totals.max),
        sum=totals.sum,
        first_version=totals.first_version,
        last_version=totals.last_version,
        digest=totals.digest,
        corrections=totals.corrections,
        revisions=totals.revisions,
    )


def origin_message(origin: Origin) -> twin_service_pb2.Origin:
    """Renders the origin of a write."""
    return twin_service_pb2.Origin(
        transaction_id=origin.transaction_id,
        authors=origin.authors,
        observed_at_us=origin.observed_at_us,
        block_time_us=origin.block_time_us,
        cursor=twin_service_pb2.Cursor(height=origin.height, index=origin.index),
    )


def member_message(member: Member) -> consortium_service_pb2.Member:
    """Renders a member with its nodes."""
    return consortium_service_pb2.Member(
        name=member.name,
        nodes=[
            consortium_service_pb2.NodeRecord(
                node_id=node.node_id,
                peer_address=node.peer_address,
                client_address=node.client_address,
                voter=node.voter,
                witness_key=node.witness_key,
                log_key=node.log_key,
                certificates=[
                    governance_pb2.NodeCertificate(
                        der=certificate.der, valid_until_us=certificate.valid_until_us
                    )
                    for certificate in node.certificates
                ],
                disqualified=node.disqualified,
            )
            for node in member.nodes
        ],
    )


def identity_message(record: IdentityRecord) -> consortium_service_pb2.IdentityRecord:
    """Renders an identity."""
    return consortium_service_pb2.IdentityRecord(
        identity=record.identity,
        public_key=record.public_key,
        role=cast("operation_pb2.Role.ValueType", record.role.value),
        revoked=record.revoked,
        valid_from_us=record.valid_from_us,
        valid_until_us=record.valid_until_us,
    )


def fleet_rule_message(rule: FleetRule) -> twin_service_pb2.FleetRule:
    """Renders a fleet rule."""
    return twin_service_pb2.FleetRule(model=rule.model, rule=rule_message(rule))


def rule_message(rule: AnyRule) -> access_pb2.AccessRule:
    """Renders a rule."""
    return access_pb2.AccessRule(
        path=rule.path,
        subject=rule.subject.text,
        effect=cast("Any", int(rule.effect)),
        permissions=_numbers(rule.permissions),
        expires_at_us=rule.expires_at_us,
    )


def sign_off_message(sign_off: SignOff) -> access_pb2.SignOff:
    """Renders a sign-off."""
    return access_pb2.SignOff(
        path=sign_off.path,
        permissions=_numbers(sign_off.permissions),
        required=sign_off.required,
        parties=[party.text for party in sign_off.parties],
        expires_at_us=sign_off.expires_at_us,
    )


def _numbers(permissions: Permission) -> Any:
    return [permission_number(permission) for permission in permissions]


def permission_number(permission: Permission) -> Any:
    """Renders one permission."""
    return access_pb2.Permission.Value(f"PERMISSION_{permission.name}")
