"""Reads, signs and checks a recovery file. It needs no data folder and no server library."""

from dataclasses import replace
from pathlib import Path

from twinledger.client import Identity, Profile
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.judging import judge, judge_content, missing
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.core.proofs.verify import at_fork
from twinledger.system.credentials.profile import TrustedNode
from twinledger.system.files.signed_files import load_recovery
from twinledger.system.node_addresses import node_faults


def read_recovery(path: Path) -> RecoveryFile:
    """Reads a recovery file and checks its parts and the signatures that it has so far."""
    recovery = load_recovery(path)
    judge_content(recovery, at_fork(recovery).consortium, recovery.chain_id)
    return recovery


def signatures_missing(recovery: RecoveryFile) -> int:
    """Returns how many more members must sign."""
    return missing(recovery, at_fork(recovery).consortium)


def address_warnings(recovery: RecoveryFile) -> list[Finding]:
    """Returns a warning for each address or certificate that cannot lead to its fresh node."""
    before = at_fork(recovery).consortium
    after = replace(before, members=tuple(join.member for join in recovery.members))
    advice = "Make that join file anew, and draft again before anybody signs."
    return [
        Finding("NODE_ADDRESS", f"A node would be unreachable: {fault}. {advice}")
        for fault in node_faults(before, after)
    ]


def check_complete(recovery: RecoveryFile) -> None:
    """Raises a LedgerError unless the recovery is valid and enough members have signed it."""
    judge(recovery, at_fork(recovery).consortium, recovery.chain_id)


def with_signature(recovery: RecoveryFile, admin: Identity) -> RecoveryFile:
    """Returns the recovery signed by this admin, or raises a LedgerError if it may not sign."""
    signed = recovery.with_signature(Signer(IdentityName(admin.name), admin.key))
    judge_content(signed, at_fork(recovery).consortium, signed.chain_id)
    return signed


def profile_of(recovery: RecoveryFile, key: Path | None) -> Profile:
    """Returns the profile of a complete recovery's new nodes, with `key` as its signing key."""
    check_complete(recovery)
    nodes = tuple(TrustedNode.of(node) for join in recovery.members for node in join.member.nodes)
    height = recovery.fork.height + 1
    return Profile(recovery.chain_id, nodes, height, key=key.resolve() if key else None)
