"""Validates a recovery against the consortium exactly after the fork, and against nothing else.

A certificate quorum of the members must have signed, one admin for each. Any two such quorums share
a member, so two groups cannot both recover unnoticed: two complete recoveries of one epoch always
expose a member that signed both, unless the members changed between their forks.
"""

from __future__ import annotations

from dataclasses import replace

from twinledger.core.consortium.distinct import describe_duplicate
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.members import Consortium, Member
from twinledger.core.consortium.nodes import Node
from twinledger.core.consortium.recovery.file import RecoveryFile, signed_bytes
from twinledger.core.consortium.witnesses import witness_set
from twinledger.core.ledger import keys
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.untrusted import excerpt


def judge(recovery: RecoveryFile, consortium: Consortium, chain_id: bytes) -> Consortium:
    """Checks a complete recovery and returns the consortium of the new epoch.

    Args:
        recovery: The file.
        consortium: The consortium exactly after the fork's block.
        chain_id: The id of that consortium's chain.

    Raises:
        LedgerError: WRONG_CHAIN, RECOVERY_INVALID, STATEMENT_INVALID, RECOVERY_SIGNER,
            RECOVERY_QUORUM, RECOVERY_SEALED; NODE_ID_USED, KEY_USED, MEMBER_CONFLICT,
            QUORUM_IMPOSSIBLE for the new nodes.
    """
    after = judge_content(recovery, consortium, chain_id)
    signed = len(signers(recovery, consortium))
    needed = witness_set(consortium).quorum
    if signed < needed:
        raise LedgerError(Code.RECOVERY_QUORUM, f"signed by {signed} of the {needed} needed")
    if signed > needed:
        raise LedgerError(Code.RECOVERY_SEALED, f"{signed} members signed, exactly {needed} must")
    return after


def judge_content(recovery: RecoveryFile, consortium: Consortium, chain_id: bytes) -> Consortium:
    """Checks a recovery like ``judge``, but does not count its signatures.

    Raises:
        LedgerError: as ``judge``, except for too few or too many signatures.
    """
    if recovery.chain_id != chain_id:
        raise LedgerError(Code.WRONG_CHAIN, f"the recovery is of {recovery.chain_id.hex()}")
    if recovery.epoch != consortium.epoch + 1:
        detail = f"it opens epoch {recovery.epoch}, but the current epoch is {consortium.epoch}"
        raise LedgerError(Code.RECOVERY_INVALID, detail)
    for statement in recovery.statements:
        statement.check(consortium.member(statement.statement.member))
    after = _new_consortium(recovery, consortium)
    signers(recovery, consortium)
    return after


def signers(recovery: RecoveryFile, consortium: Consortium) -> frozenset[MemberName]:
    """Checks every signature and returns the members whose admins signed.

    Raises:
        LedgerError: RECOVERY_SIGNER if a signer is not an admin of a witness's member, or two
            admins of one member signed; RECOVERY_INVALID for an invalid signature.
    """
    witnesses = {witness.member for witness in witness_set(consortium).witnesses}
    members = set()
    for line in recovery.signatures:
        member = MemberName(line.name.partition("/")[0])
        public_key = _admin_keys(consortium, member).get(IdentityName(line.name))
        if public_key is None or member not in witnesses:
            detail = f"{excerpt(line.name)} is no admin of a member that certified the fork"
            raise LedgerError(Code.RECOVERY_SIGNER, detail)
        if member in members:
            raise LedgerError(Code.RECOVERY_SIGNER, f"two admins of {member} signed")
        try:
            keys.verify(public_key, signed_bytes(recovery.id), line.signature)
        except LedgerError:
            detail = f"the signature of {line.name} does not verify"
            raise LedgerError(Code.RECOVERY_INVALID, detail) from None
        members.add(member)
    return frozenset(members)


def missing(recovery: RecoveryFile, consortium: Consortium) -> int:
    """Returns how many more members must sign."""
    return witness_set(consortium).quorum - len(signers(recovery, consortium))


def _new_consortium(recovery: RecoveryFile, consortium: Consortium) -> Consortium:
    """Returns the new epoch's consortium, in which only members that bring a node have one."""
    brought = {file.member.name: _new_node(file, consortium) for file in recovery.members}
    members = tuple(
        replace(member, nodes=(brought[member.name],) if member.name in brought else ())
        for member in consortium.members
    )
    if fault := describe_duplicate(members):
        raise LedgerError(Code.MEMBER_CONFLICT, fault)
    after = replace(
        consortium,
        members=members,
        epoch=consortium.epoch + 1,
        set_number=consortium.set_number + 1,
        leaving=(),
    )
    needed = witness_set(consortium).quorum
    if len(brought) < needed:
        detail = f"{len(brought)} members bring a node, {needed} must"
        raise LedgerError(Code.RECOVERY_QUORUM, detail)
    return after


def _new_node(join: JoinFile, consortium: Consortium) -> Node:
    """Returns the node that a member brings, after checking that its id and keys are new."""
    joining, (node,) = join.member, join.member.nodes
    member = consortium.member(joining.name)
    if member is None or not set(joining.admins) <= set(member.admins):
        detail = (
            f"the join file of {joining.name} does not match a member and its admins at the fork"
        )
        raise LedgerError(Code.RECOVERY_INVALID, detail)
    for _, old in consortium.nodes:
        if old.node_id == node.node_id:
            raise LedgerError(Code.NODE_ID_USED, node.node_id)
        for key in (node.witness_key, node.log_key):
            if key in (old.witness_key, old.log_key):
                raise LedgerError(Code.KEY_USED, key.hex())
        if {certificate.der for certificate in old.certificates} & {
            certificate.der for certificate in node.certificates
        }:
            detail = f"the certificate of {node.node_id} already belongs to {old.node_id}"
            raise LedgerError(Code.RECOVERY_INVALID, detail)
    return node


def _admin_keys(consortium: Consortium, name: MemberName) -> dict[IdentityName, bytes]:
    member: Member | None = consortium.member(name)
    if member is None:
        return {}
    return {member.identity(admin): admin.public_key for admin in member.admins}


def double_signers(
    recovery: tuple[RecoveryFile, Consortium], other: tuple[RecoveryFile, Consortium]
) -> tuple[MemberName, ...]:
    """Returns the members that signed two recoveries of the same chain and epoch, sorted.

    Args:
        recovery: A recovery, with the consortium at its fork.
        other: Another recovery, with the consortium at its own fork.

    Raises:
        LedgerError: RECOVERY_INVALID if they are not two different recoveries of one epoch; the
            errors of ``signers``.
    """
    first, _ = recovery
    second, _ = other
    if (first.chain_id, first.epoch) != (second.chain_id, second.epoch):
        raise LedgerError(Code.RECOVERY_INVALID, "they are of two chains or of two epochs")
    if first.id == second.id:
        raise LedgerError(Code.RECOVERY_INVALID, "both say the same: it is one recovery")
    return tuple(sorted(signers(*recovery) & signers(*other)))
