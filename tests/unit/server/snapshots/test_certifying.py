"""A snapshot is valid only under a head that the witnesses certified, traced from genesis."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import Chain
from tests.support.ledger.refusals import refused
from tests.support.storage.snapshot_files import installed
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.witnesses import certify, witness_set
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.keys import SigningKey
from twinledger.server.snapshots import certifying as snapshot_certifying
from twinledger.server.snapshots.certifying import CertifiedHeads
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.v1.peer_service_pb2 import GetCertificatesResponse, PeerHello

WITNESS = SigningKey.load(b"utility".ljust(32, b"."))


@pytest.fixture
def heads(grown: Chain, taken: SnapshotFiles, tmp_path: Path) -> CertifiedHeads:
    installed(tmp_path / "chain", taken, grown).close()
    return CertifiedHeads(tmp_path / "chain", taken.manifest)


def note(grown: Chain, size: int, root: bytes, key: SigningKey = WITNESS) -> bytes:
    witnesses = witness_set(Consortium.decode(grown.stores.chain.consortium_at(0)))
    checkpoint = Checkpoint(origin_of(grown.genesis.chain_id), size, root)
    signed = cosign(key, witnesses.witnesses[0].name, checkpoint, 1_795_000_000)
    return certify(witnesses, checkpoint, [signed]).encode()


def test_a_certified_head_of_the_snapshot_s_own_size_counts(
    grown: Chain, heads: CertifiedHeads
) -> None:
    root = ChainProofs(grown.stores.chain).history_root(121)
    heads.check_extends(heads.certificate([], note(grown, 121, root)), ())
    heads.close()


def test_a_head_that_the_witnesses_did_not_certify_does_not_count(
    grown: Chain, heads: CertifiedHeads
) -> None:
    root = ChainProofs(grown.stores.chain).history_root(121)
    with pytest.raises(LedgerError):
        heads.certificate([], note(grown, 121, root, SigningKey.load(bytes(32))))
    with refused(Code.HEIGHT_NOT_REACHED):
        heads.certificate([], note(grown, 120, root))
    with refused(Code.HEIGHT_NOT_REACHED):
        heads.certificate([], b"")
    other = heads.certificate([], note(grown, 121, bytes(32)))
    with refused(Code.PROOF_INVALID):
        heads.check_extends(other, ())
    heads.close()


def test_a_node_that_answers_with_certificates_without_end_is_given_up(
    monkeypatch: pytest.MonkeyPatch,
):
    class Endless:
        async def ask(self, *_: object) -> GetCertificatesResponse:
            return GetCertificatesResponse(changes=[b"x\n5\n" + bytes(1_000)])

    monkeypatch.setattr(snapshot_certifying, "MAX_BYTES", 100_000)
    peer: Any = Endless()
    with refused(Code.SNAPSHOT_INVALID, "100000 bytes"):
        asyncio.run(snapshot_certifying._certificates(peer, PeerHello()))
