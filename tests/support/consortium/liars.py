"""Evidence against witnesses whose keys follow from their nodes' names, as in `execution.chain`."""

from tests.support.execution.chain import signer
from tests.support.ledger.heads import NOW_S, branch, head_of
from tests.support.ledger.trees import MemoryHistory
from twinledger.consensus import NodeId
from twinledger.core.consortium.nodes import witness_name
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.heads.evidence import Claim, Evidence, SignedHead, find_evidence
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.names import MemberName

ONE, TWO = (MemoryHistory.of(branch(3, name, 9)) for name in (b"one", b"two"))


def evidence_against(
    member: str,
    chain_id: bytes,
    *,
    sizes: tuple[int, int] = (5, 8),
    epoch: int = 0,
    node_id: str = "",
    named: str = "",
    keys: tuple[MessageSigner, MessageSigner] | None = None,
) -> Evidence:
    """What convicts a member's node that signed one tree at the first size, another at the second.

    `named` is the name it signed under, when it is not its own. `keys` signed the two heads, when
    it was not its own that signed both; the second is accused.
    """
    node = node_id or f"{member}-1"
    signers = keys or (signer(f"{node} witness").key,) * 2
    name = named or witness_name(MemberName(member), NodeId(node))
    origin = origin_of(chain_id, epoch)
    heads = (head_of(tree, size, origin) for tree, size in zip((ONE, TWO), sizes, strict=True))
    signed = [
        Claim(key.public_key, SignedHead(head, cosign(key, name, head, NOW_S)))
        for key, head in zip(signers, heads, strict=True)
    ]
    evidence = find_evidence(TWO, signers[1].public_key, *signed)
    assert evidence is not None, "the two heads are consistent"
    return evidence
