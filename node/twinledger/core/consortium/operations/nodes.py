"""Operations by which a member changes its own node without a vote: addresses, keys, the node."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.consortium.configuration import leave
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.members import Consortium, Member, load_consortium
from twinledger.core.consortium.nodes import CERTIFICATES_MAX, Node, NodeCertificate, witness_name
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import (
    HASH_SIZE,
    OperationKind,
    read_endorsement,
    read_join_file,
)
from twinledger.core.consortium.own_changes import count_own_change
from twinledger.core.consortium.storing import (
    bury_keys,
    bury_node,
    check_distinct,
    check_keys_unused,
    check_new_node,
    check_record,
    store,
    store_witness_endorsement,
)
from twinledger.core.ledger import keys, names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.endorsement import KeyEndorsement, endorse
from twinledger.core.ledger.key_proof import KeyProof
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.ledger.wire import optional
from twinledger.v1 import governance_pb2


@frozen
class UpdateNode:
    """Changes the record of a node; fields that are None are left unchanged."""

    node_id: NodeId
    peer_address: str | None
    client_address: str | None
    witness_key: bytes | None
    log_key: bytes | None
    add_certificate: tuple[bytes, int] | None
    """The certificate in DER, and the end of its validity in microseconds since 1970."""
    remove_certificate: bytes | None
    """The SHA-256 of its DER."""
    endorsement: KeyEndorsement | None = None
    """The endorsement of the new witness key."""
    witness_key_proof: bytes = b""
    log_key_proof: bytes = b""


def _read_update_node(message: governance_pb2.UpdateNode, _limits: Limits) -> UpdateNode:
    for address in (optional(message, "peer_address"), optional(message, "client_address")):
        if address is not None and not names.is_address(address):
            raise _bad_node(f"{excerpt(address)} is not host:port")
    for key in (optional(message, "witness_key"), optional(message, "log_key")):
        if key is not None:
            keys.check_public_key(key)
    removed = optional(message, "remove_certificate")
    if removed is not None and len(removed) != HASH_SIZE:
        raise _bad_node("remove_certificate is a SHA-256")
    return UpdateNode(
        node_id=_node_id(message.node_id),
        peer_address=optional(message, "peer_address"),
        client_address=optional(message, "client_address"),
        witness_key=optional(message, "witness_key"),
        log_key=optional(message, "log_key"),
        add_certificate=_certificate(message),
        remove_certificate=removed,
        endorsement=read_endorsement(message),
        witness_key_proof=message.witness_key_proof,
        log_key_proof=message.log_key_proof,
    )


def update_node(state: StateDraft, operation: UpdateNode, context: Context) -> Event:
    """Changes a node's record. A replaced key can never be used again.

    A member whose witness key was disqualified counts in certificates again with a new one.

    Raises:
        LedgerError: NODE_NOT_FOUND, ACCESS_DENIED, NO_CHANGE, KEY_USED, MEMBER_CONFLICT, BAD_KEY,
            BAD_CERTIFICATE, LAST_CERTIFICATE, BAD_ENDORSEMENT.
    """
    consortium = load_consortium(state)
    member, previous = _node_of(consortium, operation.node_id)
    context.require_admin(member.name)
    count_own_change(state, member.name, context.time_us)
    after = replace(
        previous,
        peer_address=operation.peer_address or previous.peer_address,
        client_address=operation.client_address or previous.client_address,
        witness_key=operation.witness_key or previous.witness_key,
        log_key=operation.log_key or previous.log_key,
        certificates=_certificates(previous, operation),
    )
    if after == previous:
        raise LedgerError(Code.NO_CHANGE, f"the record of {previous.node_id} has these values")
    check_record(after)
    check_keys_unused(state, _keys_only_in_first(after, previous))
    if after.witness_key != previous.witness_key:
        after = replace(after, disqualified=False)
        origin = _origin(context, consortium)
        after = _succeed(state, after, previous, operation.endorsement, member, origin)
    _store_node(state, consortium, member, after)
    bury_keys(state, _keys_only_in_first(previous, after), context.height)
    return Event(EventKind.NODE_UPDATED, after.node_id, 0)


def _update_proofs(operation: UpdateNode) -> list[KeyProof]:
    new_keys = (
        (operation.witness_key, operation.witness_key_proof),
        (operation.log_key, operation.log_key_proof),
    )
    return [KeyProof(operation.node_id, key, proof) for key, proof in new_keys if key is not None]


@frozen
class ReplaceNode:
    """Replaces a member's node with the node of a join file."""

    node_id: NodeId
    join_file: bytes
    endorsement: KeyEndorsement | None = None
    """The endorsement of the new node's witness key."""


@frozen
class BringNode:
    """Gives a member without a node the node of a join file: a ReplaceNode without a node id."""

    join_file: bytes


def _read_replace_node(
    message: governance_pb2.ReplaceNode, _limits: Limits
) -> ReplaceNode | BringNode:
    if not message.node_id:
        return BringNode(read_join_file(message.join_file))
    node_id = _node_id(message.node_id)
    join_file = read_join_file(message.join_file)
    return ReplaceNode(node_id, join_file, read_endorsement(message))


def replace_node(state: StateDraft, operation: ReplaceNode | BringNode, context: Context) -> Event:
    """Replaces a member's node. The old node's id and keys can never be used again.

    The new node is a learner until it has caught up; until then the old one keeps voting, if it
    works. In certificates the new node counts for its member at once, if the old one did.

    Raises:
        LedgerError: NODE_NOT_FOUND, ACCESS_DENIED, JOIN_INVALID, NODE_ID_USED, KEY_USED,
            MEMBER_CONFLICT, BAD_ENDORSEMENT.
    """
    if isinstance(operation, BringNode):
        return _bring_node(state, operation, context)
    consortium = load_consortium(state)
    member, previous = _node_of(consortium, operation.node_id)
    context.require_admin(member.name)
    count_own_change(state, member.name, context.time_us)
    after = _learner(JoinFile.parse(operation.join_file).member, member)
    if after.node_id == previous.node_id:
        raise LedgerError(Code.NODE_ID_USED, after.node_id)
    check_new_node(state, after)
    origin = _origin(context, consortium)
    after = _succeed(state, after, previous, operation.endorsement, member, origin)
    consortium = leave(state, consortium, member.name, [previous])
    _store_node(state, consortium, member, after)
    bury_node(state, previous, context.height)
    return Event(EventKind.NODE_REPLACED, after.node_id, 0)


def _bring_node(state: StateDraft, operation: BringNode, context: Context) -> Event:
    """Gives a node to a member that has none because it brought none to a recovery.

    No quorum changes here, because the node starts as a learner. Once it votes there is one more
    witness, which raises the certificate quorum by at most one: its own signature.

    Raises:
        LedgerError: ACCESS_DENIED, JOIN_INVALID, MEMBER_NOT_FOUND, SEAT_TAKEN, NODE_ID_USED,
            KEY_USED, MEMBER_CONFLICT.
    """
    context.require_any_admin()  # the member is known only once the file is parsed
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
    """Signs the endorsement of a new witness key, for `update_node` and `replace_node`.

    Args:
        consortium: The consortium as it will be when the operation is executed.
        chain_id: The chain, 32 bytes.
        admin: An admin of the node's member, who signs.
        node_id: The node whose witness key is replaced.
        public_key: The new witness key.
        successor_id: The node that has the new key: another one, or the same.

    Raises:
        LedgerError: NODE_NOT_FOUND.
    """
    member, previous = _node_of(consortium, node_id)
    name = witness_name(member.name, successor_id)
    origin = origin_of(chain_id, consortium.epoch)
    signature = endorse(admin.key, origin, previous.witness_key, public_key, name)
    return KeyEndorsement(admin.identity.partition("/")[2], signature)


def _learner(joining: Member, member: Member) -> Node:
    """Returns the node of a member's join file, as a learner that does not vote or cosign yet."""
    if joining.name != member.name or not set(joining.admins) <= set(member.admins):
        raise LedgerError(
            Code.JOIN_INVALID, f"it does not match {member.name} and its current admins"
        )
    (node,) = joining.nodes
    return replace(node, voter=False)


def _succeed(
    state: StateDraft,
    after: Node,
    previous: Node,
    endorsement: KeyEndorsement | None,
    member: Member,
    origin: str,
) -> Node:
    """Returns the node with its witness key as successor of the previous one, if that cosigned."""
    if not previous.cosigns:
        return after
    name = witness_name(member.name, after.node_id)
    keys = (previous.witness_key, after.witness_key)
    store_witness_endorsement(state, member, keys, name, endorsement, origin)
    return replace(
        after, previous_key=previous.witness_key, previous_disqualified=previous.disqualified
    )


def _origin(context: Context, consortium: Consortium) -> str:
    return origin_of(context.chain_id, consortium.epoch)


def _node_of(consortium: Consortium, node_id: NodeId) -> tuple[Member, Node]:
    for member in consortium.members:
        for node in member.nodes:
            if node.node_id == node_id:
                return member, node
    raise LedgerError(Code.NODE_NOT_FOUND, node_id)


def _certificates(previous: Node, operation: UpdateNode) -> tuple[NodeCertificate, ...]:
    certificates = {certificate.der: certificate for certificate in previous.certificates}
    if operation.add_certificate is not None:
        added = NodeCertificate(*operation.add_certificate)
        certificates[added.der] = added
    if operation.remove_certificate is not None:
        named = [
            der for der in certificates if sha256(der).digest() == operation.remove_certificate
        ]
        if not named:
            digest = operation.remove_certificate.hex()
            detail = f"{previous.node_id} has none with SHA-256 {digest}"
            raise LedgerError(Code.BAD_CERTIFICATE, detail)
        del certificates[named[0]]
    if not 1 <= len(certificates) <= CERTIFICATES_MAX:
        detail = f"{previous.node_id} would have {len(certificates)} certificates"
        raise LedgerError(Code.LAST_CERTIFICATE, detail)
    return tuple(certificates.values())


def _keys_only_in_first(node: Node, other: Node) -> tuple[bytes, ...]:
    """Returns the keys of the first node that the second does not have."""
    others = (other.witness_key, other.log_key)
    return tuple(key for key in (node.witness_key, node.log_key) if key not in others)


def _store_node(state: StateDraft, consortium: Consortium, member: Member, node: Node) -> None:
    """Stores a node as its member's only one."""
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
