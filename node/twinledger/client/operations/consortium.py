"""Builds the operations on identities, proposals and nodes."""

from collections.abc import Iterable

from twinledger.client.operations._fields import Operation
from twinledger.client.wire import request
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.changes import Change as ProposedChange
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.roles import Role
from twinledger.system.arguments.checking import checked
from twinledger.system.arguments.forms import Microseconds, Time
from twinledger.v1 import governance_pb2, operation_pb2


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
        case ReleaseSignOffs(member):
            message.release_sign_offs.CopyFrom(
                request(governance_pb2.ReleaseSignOffs, member=member)
            )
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
        log_key_proof: The new log key's own signature over the node's id, made by `prove_key`.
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


def _endorsement(endorsement: KeyEndorsement | None) -> governance_pb2.Endorsement | None:
    if endorsement is None:
        return None
    admin, signature = endorsement
    return request(governance_pb2.Endorsement, admin=admin, signature=signature)
