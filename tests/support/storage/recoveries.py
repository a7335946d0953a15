"""Recovery files and join files for a chain on disk that has lost its quorum."""

from dataclasses import replace
from pathlib import Path

from scripts.benchmark.chain import TIME_US, Chain, admin_of, member, witness_key
from twinledger.client import Identity
from twinledger.consensus import Index, NodeId
from twinledger.core.consortium.files.join_file import JoinFile, build_join
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.nodes import NodeCertificate
from twinledger.core.consortium.recovery.file import RecoveryFile, draft
from twinledger.core.consortium.recovery.statement import SignedStatement, build_statement
from twinledger.core.consortium.witnesses import certify, witness_set
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.keys import SigningKey
from twinledger.server.maintenance.recovery import Survivor, make_draft, make_statement
from twinledger.server.storage.chain.proofs import ChainProofs

FORK, END = 20, 30
FRESH = NodeId("utility-2")
KEYS = {"witness_key": SigningKey.load(b"w" * 32), "log_key": SigningKey.load(b"l" * 32)}
ADMIN = Identity(admin_of("utility").identity, admin_of("utility").key)


def certificate(chain: Chain, size: int, epoch: int = 0) -> bytes:
    """The head of a size, signed by the one witness there is."""
    height = size - 1 if epoch else max(size - 2, 0)
    witnesses = witness_set(Consortium.decode(chain.stores.chain.consortium_at(height)))
    root = ChainProofs(chain.stores.chain).history_root(size)
    head = Checkpoint(origin_of(chain.genesis.chain_id, epoch), size, root)
    key = KEYS["witness_key"] if epoch else witness_key("utility")
    signed = cosign(key, witnesses.witnesses[0].name, head, 1_795_000_000)
    return certify(witnesses, head, [signed]).encode()


def join_file() -> JoinFile:
    """A fresh node of the one member."""
    old = member("utility")
    (node,) = old.nodes
    fresh = replace(
        node,
        node_id=FRESH,
        certificates=(NodeCertificate(b"fresh", 2 * TIME_US),),
        witness_key=KEYS["witness_key"].public_key,
        log_key=KEYS["log_key"].public_key,
    )
    signers = {"utility/admin": admin_of("utility").key, **KEYS}
    return JoinFile.parse(build_join(replace(old, nodes=(fresh,)), signers))


def recovery_of(source: Survivor, *, signed: bool = True) -> RecoveryFile:
    """A recovery that rests on this survivor alone."""
    log_key = SigningKey.load(witness_key("utility").seed[::-1])
    stated = SignedStatement.parse(build_statement(source.statement(), {"log_key": log_key}))
    file = draft(source.folder.chain_id, 1, source.fork(), [stated], [join_file()])
    return file.with_signature(admin_of("utility")) if signed else file


def opened(path: Path) -> Chain:
    """A fresh folder, executed to the end of its log."""
    chain = Chain.open(path, kept_heights=END)
    if chain.stores.chain.applied_height is None:
        chain.begin()
    for index in range(chain.height + 1, chain.stores.log.last_index() + 1):
        chain.execute(chain.stores.log.entry(Index(index)))
    return chain


def drafted(backup: Path) -> RecoveryFile:
    return make_draft(backup, [make_statement(backup, ADMIN)], [join_file()])
