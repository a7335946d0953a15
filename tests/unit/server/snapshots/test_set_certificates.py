"""The certificates of all witness changes accompany a snapshot, because proofs need them."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from scripts.benchmark.chain import Chain
from tests.support.ledger.refusals import refused
from tests.support.storage.rotations import CHANGES, certificate, of_changes, rotate
from tests.support.storage.snapshots import joined_by_snapshot, snapshot_of
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.change_paths import ChangePaths
from twinledger.core.proofs.verify import verify
from twinledger.server.services.proving import ProvenSnapshot
from twinledger.server.snapshots.certifying import CertifiedHeads
from twinledger.server.storage.chain.set_changes import set_changes
from twinledger.server.storage.folder.data_folder import Stores
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.server.storage.snapshots.set_certificates import (
    CERTIFICATES_NAME,
    decode_certificates,
    encode_certificates,
    write_certificates,
)
from twinledger.server.storage.snapshots.switch import prepare_switch

HEIGHT = 40


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Chain]:
    """A node that was there from genesis on, through two changes of the witnesses."""
    chain = Chain.create(tmp_path_factory.mktemp("old") / "data")
    for height in CHANGES:
        chain.grow(height - 1 - chain.height)
        rotate(chain)
    chain.grow(HEIGHT - chain.height)
    chain.close()
    chain = Chain.open(chain.folder.path)
    for height in CHANGES:
        chain.stores.heads.note_change(height + 1, certificate(chain, height + 1))
    yield chain
    chain.close()


@pytest.fixture
def snapshot(old: Chain) -> SnapshotFiles:
    return snapshot_of(old)


def bundle(stores: Stores, chain: Chain, raw: bytes) -> bytes:
    with stores.chain.snapshot() as reader:
        paths = ChangePaths(stores.heads, chain.genesis.body, partial(find_endorsement, reader))
        builder = Builder(ProvenSnapshot(reader), paths, raw)
        return builder.bundle(builder.twin_claim(TwinId("pump-3")))


def test_a_chain_lists_every_change_of_its_witnesses(old: Chain) -> None:
    assert tuple(change.height for change in set_changes(old.stores.chain)) == CHANGES
    assert [height for height, _ in old.stores.heads.members()] == list(CHANGES)


def test_a_node_that_came_by_a_snapshot_serves_the_same_bundles_through_the_changes(
    old: Chain, snapshot: SnapshotFiles, tmp_path: Path
) -> None:
    write_certificates(snapshot.path, of_changes(old))
    late = joined_by_snapshot(tmp_path / "data", old, snapshot)
    newest = certificate(old, HEIGHT + 1)
    made = bundle(late.stores, late, newest)
    assert made == bundle(old.stores, old, newest)
    assert verify(made, old.genesis.chain_id).certificate.checkpoint.size == HEIGHT + 1
    late.close()


def test_without_the_certificates_a_node_reports_that_it_cannot_prove_yet(
    old: Chain, snapshot: SnapshotFiles, tmp_path: Path
) -> None:
    (snapshot.path / CERTIFICATES_NAME).unlink(missing_ok=True)
    late = joined_by_snapshot(tmp_path / "data", old, snapshot)
    assert list(late.stores.heads.members()) == list(old.stores.heads.members())
    with refused(Code.NOT_CERTIFIED):
        bundle(late.stores, late, certificate(old, HEIGHT + 1))
    late.close()


def test_an_invalid_certificate_is_left_out_and_the_others_stay(
    old: Chain, snapshot: SnapshotFiles, tmp_path: Path
) -> None:
    first, second = of_changes(old)
    last = first.rstrip(b"\n")[-8:]
    write_certificates(snapshot.path, [first.replace(last, b"AAAA" + last[4:]), second])
    late = joined_by_snapshot(tmp_path / "data", old, snapshot)
    assert of_changes(late) == [second]
    late.close()


def test_fetching_a_snapshot_returns_the_certificates_that_were_checked(
    old: Chain, snapshot: SnapshotFiles, tmp_path: Path
) -> None:
    prepare_switch_into(tmp_path, old, snapshot)
    heads = CertifiedHeads(tmp_path / "chain.new", snapshot.manifest)
    heads.certificate(of_changes(old), certificate(old, HEIGHT + 1))
    assert heads.changes == of_changes(old)
    heads.close()


@pytest.mark.parametrize("kept", [[0], [1], []], ids=["the first", "the second", "none"])
def test_a_snapshot_with_a_change_that_nobody_certified_is_refused(
    old: Chain, snapshot: SnapshotFiles, tmp_path: Path, kept: list[int]
) -> None:
    prepare_switch_into(tmp_path, old, snapshot)
    heads = CertifiedHeads(tmp_path / "chain.new", snapshot.manifest)
    with pytest.raises(LedgerError):
        heads.certificate([of_changes(old)[n] for n in kept], certificate(old, HEIGHT + 1))
    heads.close()


def prepare_switch_into(path: Path, old: Chain, files: SnapshotFiles) -> None:
    prepare_switch(path, old.genesis.raw, files, check_room=None)


def test_the_file_is_read_as_it_was_written_and_nothing_else_is(old: Chain) -> None:
    raw = encode_certificates(of_changes(old))
    assert list(decode_certificates(raw)) == of_changes(old)
    assert decode_certificates(encode_certificates([])) == ()
    backwards = encode_certificates(reversed(of_changes(old)))
    twice = encode_certificates(2 * of_changes(old)[:1])
    for wrong in (b"", raw[:-1], raw + b"\0", backwards, twice, encode_certificates([b"no note"])):
        with refused(Code.SNAPSHOT_INVALID):
            decode_certificates(wrong)
