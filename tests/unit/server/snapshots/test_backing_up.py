"""A running node sends its backup in bounded parts, to a few callers at once."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import Chain
from tests.support.storage.rotations import certificate, of_changes, rotate
from tests.support.storage.snapshots import backing_up, pruned, sent, snapshot_of, taken
from twinledger.consensus import Index, NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.auditing.audit import audit_folder
from twinledger.server.maintenance.backup import restore_backup, write_backup
from twinledger.server.maintenance.backup_folder import BackupFolder
from twinledger.server.maintenance.live_backup import BackupReceiver
from twinledger.server.snapshots.backup import MAX_BACKUPS
from twinledger.server.storage.snapshots import manifest_parts
from twinledger.server.storage.snapshots.format import CHUNK_BYTES, raft_snapshot
from twinledger.server.storage.snapshots.set_certificates import read_certificates
from twinledger.v1.operator_service_pb2 import BackupRequest, BackupResponse

pytestmark = pytest.mark.slow


def files_of(path: Path) -> dict[str, bytes]:
    files = [each for each in path.rglob("*") if each.is_file()]
    return {str(each.relative_to(path)): each.read_bytes() for each in files}


def test_it_is_the_backup_of_the_stopped_node_file_by_file(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(10)
    rotate(chain)
    chain.grow(30)
    chain.stores.heads.note_change(12, certificate(chain, 12))
    chain.stores.heads.note_newest(newest := certificate(chain, 40))
    assert taken(chain, tmp_path / "running") == 41
    assert BackupFolder(tmp_path / "running").newest_certificate == newest
    assert list(read_certificates(tmp_path / "running")) == of_changes(chain)
    chain.close()
    write_backup(tmp_path / "data", tmp_path / "stopped")
    assert files_of(tmp_path / "running") == files_of(tmp_path / "stopped")


def test_a_restored_node_knows_the_certificates_of_its_changes(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(10)
    rotate(chain)
    chain.stores.heads.note_change(12, certificate(chain, 12))
    taken(chain, tmp_path / "backup")
    restore_backup(tmp_path / "backup", tmp_path / "new", NodeId("other"), reserve_bytes=1 << 20)
    again = Chain.open(tmp_path / "new")
    assert of_changes(again) == of_changes(chain)
    again.close()
    chain.close()


def test_a_node_without_its_oldest_blocks_sends_its_snapshot_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manifest_parts, "WHOLE_BYTES_MAX", 100)
    monkeypatch.setattr(manifest_parts, "PART_BYTES", 50)
    chain = Chain.open(pruned(tmp_path / "data"))
    out = tmp_path / "backup"
    assert taken(chain, out) == 140
    request = BackupReceiver(BackupFolder(out), chain.genesis.chain_id).request
    chain.grow(3)
    kinds = [part.WhichOneof("part") for part in sent(backing_up(chain), request)]
    assert kinds == ["genesis", "certificates", "blocks", "height"]
    assert taken(chain, out) == 143
    chain.close()
    restore_backup(out, tmp_path / "new", NodeId("other"), reserve_bytes=1 << 20)
    report = audit_folder(tmp_path / "new")
    assert report.sound, report.findings.listed


def test_of_a_newer_snapshot_only_the_chunks_that_the_backup_lacks_are_sent(
    tmp_path: Path,
) -> None:
    chain = Chain.open(pruned(tmp_path / "data"))
    out = tmp_path / "backup"
    taken(chain, out)
    request = BackupReceiver(BackupFolder(out), chain.genesis.chain_id).request
    chain.grow(3)
    newer = snapshot_of(chain)
    chunks = [part.chunk for part in sent(backing_up(chain), request) if part.HasField("chunk")]
    assert len(chunks) == len(newer.manifest.chunks) - 1, "the consortium is as it was"
    assert taken(chain, out) == 143
    chain.close()
    restore_backup(out, tmp_path / "new", NodeId("other"), reserve_bytes=1 << 20)
    assert audit_folder(tmp_path / "new").height == 143


@pytest.mark.full
def test_the_snapshot_is_a_certified_one_and_no_block_after_it_is_skipped(tmp_path: Path) -> None:
    chain = Chain.open(pruned(tmp_path / "data"))
    newest = snapshot_of(chain)
    chain.stores.heads.note_newest(certificate(chain, 131))
    taken(chain, tmp_path / "backup")
    assert BackupFolder(tmp_path / "backup").ends_certified

    async def prune_during_the_snapshot() -> None:
        async for part in backing_up(chain).parts(BackupRequest()):
            if part.HasField("manifest"):
                chain.stores.log.compact(Index(120), raft_snapshot(newest.manifest))
                chain.stores.log.prune(Index(120))

    with pytest.raises(LedgerError, match="PRUNED"):
        asyncio.run(prune_during_the_snapshot())
    chain.close()


def test_blocks_of_another_history_are_not_added(tmp_path: Path) -> None:
    """The backup's last blocks may have been cut off by a recovery meanwhile."""
    chain = Chain.create(tmp_path / "data")
    other = Chain.create(tmp_path / "other")
    chain.grow(3)
    other.configuration()
    other.grow(4)
    assert taken(chain, tmp_path / "backup") == 3
    with pytest.raises(LedgerError, match="of another history") as raised:
        taken(other, tmp_path / "backup")
    assert raised.value.code is Code.BACKUP_INVALID
    chain.close()
    other.close()


def test_parts_are_bounded_and_end_where_it_was_committed_when_it_began(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(5)
    source = backing_up(chain)

    async def run() -> list[BackupResponse]:
        parts = source.parts(BackupRequest())
        first = [await anext(parts)]
        chain.grow(20)
        return first + [part async for part in parts]

    result = asyncio.run(run())
    assert result[-1].height == 5
    assert all(part.ByteSize() <= CHUNK_BYTES + 64 for part in result)
    chain.close()


def test_a_backup_over_the_concurrency_limit_is_asked_to_retry(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(3)
    source = backing_up(chain)

    async def run() -> None:
        begun = [source.parts(BackupRequest()) for _ in range(MAX_BACKUPS)]
        for parts in begun:
            await anext(parts)
        with pytest.raises(LedgerError) as raised:
            await anext(source.parts(BackupRequest()))
        assert raised.value.code is Code.OVERLOADED
        assert raised.value.retry_after_us > 0
        for parts in begun:
            closing: Any = parts
            await closing.aclose()
        assert await anext(source.parts(BackupRequest()))

    asyncio.run(run())
    chain.close()


def test_blocks_pruned_while_they_are_sent_are_reported_with_an_error_code(tmp_path: Path) -> None:
    chain = Chain.open(pruned(tmp_path / "data"))
    source, log = backing_up(chain), chain.stores.log
    following, _ = source._blocks(log.oldest, 90)
    assert following == 91
    newest = log.snapshot()
    assert newest is not None
    log.compact(Index(95), newest)
    log.prune(Index(95))
    with pytest.raises(LedgerError, match="oldest block it keeps is 95") as raised:
        source._blocks(following, 140)
    assert raised.value.code is Code.PRUNED
    chain.close()


def test_a_backup_of_another_chain_or_with_a_gap_is_refused(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(5)
    parts = sent(backing_up(chain), BackupRequest())
    chain.close()
    stranger = BackupReceiver(BackupFolder(tmp_path / "a"), bytes(32))
    with refused("of another chain"):
        stranger.store(parts[0])
    with refused("before the genesis file"):
        stranger.store(parts[1])
    receiver = BackupReceiver(BackupFolder(tmp_path / "b"), chain.genesis.chain_id)
    for part in parts:
        receiver.store(part)
    blocks = next(part for part in parts if part.WhichOneof("part") == "blocks")
    with refused("is there already"):
        receiver.store(blocks)
    with refused("without its manifest"):
        receiver.store(BackupResponse(chunk=b"x"))
    with refused("no known kind"):
        receiver.store(BackupResponse())
    with refused(""):
        receiver.store(BackupResponse(blocks=blocks.blocks[:-1]))


def refused(what: str) -> Any:
    return pytest.raises(LedgerError, match=f"BACKUP_INVALID.*{what}")
