"""What a member changes about its own node by its admin alone: addresses, keys, the node itself."""

from __future__ import annotations

from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

from twinledger.consensus import NodeId
from twinledger.consortium.configuration import leave
from twinledger.consortium.files.join_file import JoinFile
from twinledger.consortium.members import Consortium, Member, load_consortium
from twinledger.consortium.nodes import CERTIFICATES_MAX, Node, NodeCertificate, witness_name
from twinledger.consortium.operations.kind import (
    HASH_SIZE,
    Context,
    OperationKind,
    optional,
    read_endorsement,
    read_join_file,
)
from twinledger.consortium.own_changes import count_own_change
from twinledger.consortium.storing import (
    bury_keys,
    bury_node,
    check_distinct,
    check_keys_unused,
    check_new_node,
    check_record,
    store,
    store_witness_endorsement,
)
from twinledger.ledger import keys, names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.checkpoint import origin_of
from twinledger.ledger.heads.endorsement import KeyEndorsement, endorse
from twinledger.ledger.key_proof import KeyProof
from twinledger.ledger.limits import Limits
from twinledger.ledger.receipt import Event, EventKind
from twinledger.ledger.state import StateDraft
from twinledger.ledger.transaction import Signer
from twinledger.v1 import governance_pb2


@dataclass(frozen=True, slots=True)
class UpdateNode:
    """Changes the record of a node; what is None stays."""

    node_id: NodeId
    peer_address: str | None
    client_address: str | None
    witness_key: bytes | None
    log_key: bytes | None
    add_certificate: tuple[bytes, int] | None
    """DER, and until when it counts in microseconds since 1970."""
    remove_certificate: bytes | None
    """The SHA-256 of its DER."""
    endorsement: KeyEndorsement | None = None
    """Of the new witness key."""
    witness_key_proof: bytes = b""
    log_key_proof: bytes = b""


def _read_update_node(message: governance_pb2.UpdateNode, _limits: Limits) -> UpdateNode:
    """Raises BAD_NODE or BAD_KEY."""
    for address in (optional(message, "peer_address"), optional(message, "client_address")):
        if address is not None and not names.is_address(address):
            raise _bad_node(f"{names.shown(address)} is not host:port")
    for key in (optional(message, "witness_key"), optional(message, "log_key")):
        if key is not None:
            keys.check_public_key(key)
    removed = optional(message, "remove_certificate")
    if removed is not None and len(removed) != HASH_SIZE:
        raise _bad_node("remove_certificate is a SHA-256")
    return UpdateNode(
        _node_id(message.node_id),
        optional(message, "peer_address"),
        optional(message, "client_address"),
        optional(message, "witness_key"),
        optional(message, "log_key"),
        _certificate(message),
        removed,
        read_endorsement(message),
        message.witness_key_proof,
        message.log_key_proof,
    )


def update_node(state: StateDraft, operation: UpdateNode, context: Context) -> Event:
    """Changes a node's record. A key that is changed is dead for ever.

    With another witness key a member whose key was disqualified has a voice in certificates again.

    Raises:
        LedgerError: NODE_NOT_FOUND, ACCESS_DENIED, NO_CHANGE, KEY_USED, MEMBER_CONFLICT, BAD_KEY,
            BAD_CERTIFICATE, LAST_CERTIFICATE, BAD_ENDORSEMENT.
    """
    consortium = load_consortium(state)
    member, before = _node_of(consortium, operation.node_id)
    context.require_admin(member.name)
    count_own_change(state, member.name, context.time_us)
    after = replace(
        before,
        peer_address=operation.peer_address or before.peer_address,
        client_address=operation.client_address or before.client_address,
        witness_key=operation.witness_key or before.witness_key,
        log_key=operation.log_key or before.log_key,
        certificates=_certificates(before, operation),
    )
    if after == before:
        raise LedgerError(Code.NO_CHANGE, before.node_id)
    check_record(after)
    check_keys_unused(state, _differing(after, before))
    if after.witness_key != before.witness_key:
        after = replace(after, disqualified=False)
        origin = _origin(context, consortium)
        after = _succeed(state, after, before, operation.endorsement, member, origin)
    _store_node(state, consortium, member, after)
    bury_keys(state, _differing(before, after), context.height)
    return Event(EventKind.NODE_UPDATED, after.node_id, 0)


def _update_proofs(operation: UpdateNode) -> list[KeyProof]:
    new_keys = (
        (operation.witness_key, operation.witness_key_proof),
        (operation.log_key, operation.log_key_proof),
    )
    return [KeyProof(operation.node_id, key, proof) for key, proof in new_keys if key is not None]


@dataclass(frozen=True, slots=True)
class ReplaceNode:
    """Puts the node of a join file in the place of another of the same member."""

    node_id: NodeId
    join_file: bytes
    endorsement: KeyEndorsement | None = None
    """Of the new node's witness key."""


@dataclass(frozen=True, slots=True)
class BringNode:
    """Gives the node of a join file to its member, which has none: a replacement of nothing."""

    join_file: bytes


def _read_replace_node(
    message: governance_pb2.ReplaceNode, _limits: Limits
) -> ReplaceNode | BringNode:
    """Raises BAD_NODE or BAD_PROPOSAL."""
    if not message.node_id:
        return BringNode(read_join_file(message.join_file))
    node_id, join_file = _node_id(message.node_id), read_join_file(message.join_file)
    return ReplaceNode(node_id, join_file, read_endorsement(message))


def replace_node(state: StateDraft, operation: ReplaceNode | BringNode, context: Context) -> Event:
    """Puts a new node in the place of a member's own, whose id and keys are then dead for ever.

    The new one learns until it has caught up, then it votes; until then the old one orders, if it
    works. In certificates the new one speaks for its member at once, if the old one did.

    Raises:
        LedgerError: NODE_NOT_FOUND, ACCESS_DENIED, JOIN_INVALID, NODE_ID_USED, KEY_USED,
            MEMBER_CONFLICT, BAD_ENDORSEMENT.
    """
    if isinstance(operation, BringNode):
        return _bring_node(state, operation, context)
    consortium = load_consortium(state)
    member, before = _node_of(consortium, operation.node_id)
    context.require_admin(member.name)
    count_own_change(state, member.name, context.time_us)
    after = _learner(JoinFile.parse(operation.join_file).member, member)
    if after.node_id == before.node_id:
        raise LedgerError(Code.NODE_ID_USED, after.node_id)
    check_new_node(state, after)
    origin = _origin(context, consortium)
    after = _succeed(state, after, before, operation.endorsement, member, origin)
    consortium = leave(state, consortium, member.name, [before])
    _store_node(state, consortium, member, after)
    bury_node(state, before, context.height)
    return Event(EventKind.NODE_REPLACED, after.node_id, 0)


def _bring_node(state: StateDraft, operation: BringNode, context: Context) -> Event:
    """Gives a member that has no node, as it brought none to a recovery, one again.

    No quorum changes here: the node learns. Once it votes there is one seat more to certify, which
    asks for one signature more at the most, and its own is there.

    Raises:
        LedgerError: ACCESS_DENIED, JOIN_INVALID, MEMBER_NOT_FOUND, SEAT_TAKEN, NODE_ID_USED,
            KEY_USED, MEMBER_CONFLICT.
    """
    context.require_any_admin()  # whose node it is, only the file says
    consortium = load_consortium(state)
    joining = JoinFile.parse(operation.join_file).member
    member = consortium.member(joining.name)
    if member is None:
        raise LedgerError(Code.MEMBER_NOT_FOUND, joining.name)
    context.require_admin(member.name)
    if member.nodes:
        raise LedgerError(Code.SEAT_TAKEN, f"{member.name} has {member.nodes[0].node_id}")
    count_own_change(state, member.name, context.time_us)
    brought = _learner(joining, member)
    check_new_node(state, brought)
    _store_node(state, consortium, member, brought)
    return Event(EventKind.NODE_REPLACED, brought.node_id, 0)


def endorse_witness(
    consortium: Consortium,
    chain_id: bytes,
    admin: Signer,
    node_id: NodeId,
    public_key: bytes,
    successor_id: NodeId,
) -> KeyEndorsement:
    """Signs, as an admin of the node's member, what `update_node` and `replace_node` ask for.

    Args:
        consortium: As it is when the operation is executed.
        chain_id: The chain, 32 bytes.
        admin: Who signs.
        node_id: The node whose witness key goes.
        public_key: The witness key that comes.
        successor_id: The node that has it: another one, or the same.

    Raises:
        LedgerError: NODE_NOT_FOUND.
    """
    member, before = _node_of(consortium, node_id)
    name = witness_name(member.name, successor_id)
    origin = origin_of(chain_id, consortium.epoch)
    signature = endorse(admin.key, origin, before.witness_key, public_key, name)
    return KeyEndorsement(admin.identity.partition("/")[2], signature)


def _learner(joining: Member, member: Member) -> Node:
    """The node of a member's join file; it speaks for the member from its promotion on."""
    if joining.name != member.name or not set(joining.admins) <= set(member.admins):
        raise LedgerError(Code.JOIN_INVALID, f"it is not of {member.name} and its admins now")
    (node,) = joining.nodes
    return replace(node, voter=False)


def _succeed(
    state: StateDraft,
    after: Node,
    before: Node,
    given: KeyEndorsement | None,
    member: Member,
    origin: str,
) -> Node:
    """The node once its witness key has taken over the voice of the one before, if that had one."""
    if not before.cosigns:
        return after
    name, keys = witness_name(member.name, after.node_id), (before.witness_key, after.witness_key)
    store_witness_endorsement(state, member, keys, name, given, origin)
    return replace(
        after, previous_key=before.witness_key, previous_disqualified=before.disqualified
    )


def _origin(context: Context, consortium: Consortium) -> str:
    return origin_of(context.chain_id, consortium.epoch)


def _node_of(consortium: Consortium, node_id: NodeId) -> tuple[Member, Node]:
    for member in consortium.members:
        for node in member.nodes:
            if node.node_id == node_id:
                return member, node
    raise LedgerError(Code.NODE_NOT_FOUND, node_id)


def _certificates(before: Node, operation: UpdateNode) -> tuple[NodeCertificate, ...]:
    kept = {each.der: each for each in before.certificates}
    if operation.add_certificate is not None:
        added = NodeCertificate(*operation.add_certificate)
        kept[added.der] = added
    if operation.remove_certificate is not None:
        named = [der for der in kept if sha256(der).digest() == operation.remove_certificate]
        if not named:
            shown = operation.remove_certificate.hex()
            raise LedgerError(Code.BAD_CERTIFICATE, f"the record has none with SHA-256 {shown}")
        del kept[named[0]]
    if not 1 <= len(kept) <= CERTIFICATES_MAX:
        raise LedgerError(Code.LAST_CERTIFICATE, before.node_id)
    return tuple(kept.values())


def _differing(these: Node, those: Node) -> tuple[bytes, ...]:
    """The keys of these that those do not have."""
    others = (those.witness_key, those.log_key)
    return tuple(key for key in (these.witness_key, these.log_key) if key not in others)


def _store_node(state: StateDraft, consortium: Consortium, member: Member, node: Node) -> None:
    """Keeps a member's node; it has one."""
    changed = consortium.with_member(replace(member, nodes=(node,)))
    check_distinct(changed.members)
    store(state, consortium, changed)


def _node_id(text: str) -> NodeId:
    if not names.is_name(text):
        raise _bad_node("the node's id is not 1 to 64 of A-Z a-z 0-9 . _ -")
    return NodeId(text)


def _certificate(message: governance_pb2.UpdateNode) -> tuple[bytes, int] | None:
    if not message.HasField("add_certificate"):
        return None
    added = message.add_certificate
    if added.valid_until_us < 0:
        raise _bad_node("a certificate counts until a time after 1970")
    return added.der, added.valid_until_us


def _bad_node(detail: str) -> LedgerError:
    return LedgerError(Code.BAD_NODE, detail)


KINDS: Final = (
    OperationKind(
        message=governance_pb2.UpdateNode,
        read=_read_update_node,
        apply=update_node,
        work=3_500,
        may_end_keys=False,
        key_proofs=_update_proofs,
    ),
    OperationKind(
        message=governance_pb2.ReplaceNode,
        read=_read_replace_node,
        apply=replace_node,
        work=7_000,
        may_end_keys=False,
    ),
)
