"""A snapshot is installed as a chain, or refused if any part does not follow from its head."""

import tracemalloc
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain
from tests.support.execution.chain import signer
from tests.support.ledger.refusals import refused
from tests.support.storage.snapshot_files import MANIFEST, Records, flip, installed, remade, written
from tests.support.storage.snapshots import snapshot_of
from tests.support.twins.build import model, relationship
from twinledger.client import operations as op
from twinledger.client.operations import propose
from twinledger.consensus import Configuration, EntryKind, Index, NodeId
from twinledger.core.consortium.governance.changes import ChangeProtocol, ChangeRules
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.core.proofs.building.sources import UpdateLocation
from twinledger.core.twins.approvals import approval_key, find_approval
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.records import (
    block_updates_key,
    decode_block_updates,
    encode_block_updates,
    header_key,
    receipts_key,
)
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.disk.failure import REBUILD_CHAIN
from twinledger.server.storage.snapshots.content import remembered_blocks
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import (
    CHUNK_BYTES,
    Pair,
    encode_chunks,
    kind_of,
    read_chunks,
)
from twinledger.server.storage.snapshots.install import _batches
from twinledger.v1.operation_pb2 import Operation


def test_the_installed_chain_proves_the_same_as_the_original(
    grown: Chain, taken: SnapshotFiles, tmp_path: Path
) -> None:
    fresh, height = installed(tmp_path / "chain", taken, grown), grown.height
    here, there = ChainProofs(fresh), ChainProofs(grown.stores.chain)
    for key, _ in grown.stores.chain.scan(b""):
        if key.startswith(b"twin/"):
            twin = TwinId(key[5:].decode())
            assert here.twin(twin, height) == there.twin(twin, height)
            assert fresh.updates(twin, 0, 1000) == grown.stores.chain.updates(twin, 0, 1000)
            assert list(fresh.incoming(twin)) == list(grown.stores.chain.incoming(twin))
        if not key.startswith((b"property/", b"relationship/")):
            assert here.state(key, height) == there.state(key, height)
    tallies = list(grown.stores.chain.view.scan(b"k", b"l"))
    assert tallies
    assert list(fresh.view.scan(b"k", b"l")) == tallies
    for size in range(1, height + 2):
        assert here.history_root(size) == there.history_root(size)
        assert here.inclusion(size - 1, height + 1) == there.inclusion(size - 1, height + 1)
        assert here.consistency(size, height + 1) == there.consistency(size, height + 1)
    fresh.close()


def test_the_installed_chain_executes_blocks_like_the_original(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(40)
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    other = replace(chain, stores=replace(chain.stores, chain=fresh))
    for _ in range(40):
        before = chain.height
        chain.grow(1)
        assert other.height == before
        other.execute(chain.stores.log.entry(Index(chain.height)))
        assert fresh.header_bytes(chain.height) == chain.stores.chain.header_bytes(chain.height)
    fresh.close()
    chain.close()


@pytest.mark.slow
def test_a_twin_of_many_large_values_is_never_in_memory_as_a_whole(tmp_path: Path) -> None:
    chain, value, paths = Chain.create(tmp_path / "data"), bytes(250_000), range(64)
    updates = [op.update_twin("large", set={f"p{path}": value}) for path in paths]
    for operation in (op.create_twin("large"), *updates):
        height = chain.height + 1
        body = encode_body(TIME_US + height * BLOCK_US, [chain.sign(height, operation)])
        chain.extend([(EntryKind.BLOCK, body)])
    files = snapshot_of(chain)
    tracemalloc.start()
    try:
        installed(tmp_path / "chain", files, chain).close()
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        chain.close()
    assert peak_bytes < len(value) * len(paths) * 3 // 4


def test_the_installed_chain_enforces_models_and_their_multiplicities(tmp_path: Path) -> None:
    chain, pump = Chain.create(tmp_path / "data"), "dtmi:utility:Pump;1"

    def append(*operations: Operation) -> None:
        height = chain.height + 1
        body = encode_body(TIME_US + height * BLOCK_US, [chain.sign(height, *operations)])
        chain.extend([(EntryKind.BLOCK, body)])

    registered = op.register_model(model(pump, relationship("feeds", pump, most=1)))
    twins = [op.create_twin(name, model=pump) for name in "ab"]
    append(registered, *twins, op.relate("a", "feeds", "a"))
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    append(op.relate("a", "feeds", "b"))
    other = replace(chain, stores=replace(chain.stores, chain=fresh))
    (refusal,) = other.execute(chain.stores.log.entry(Index(chain.height))).refusals
    assert "maxMultiplicity is 1" in refusal.detail
    fresh.close()
    chain.close()


def test_the_refusal_of_a_deferred_approval_is_installed(tmp_path: Path) -> None:
    chain, anna = Chain.create(tmp_path / "data"), signer("utility/anna")

    def append(*operations: Operation, by: Signer = ADMIN) -> Execution:
        time_us = TIME_US + (chain.height + 1) * BLOCK_US
        chain_id, salt = chain.genesis.chain_id, bytes(16)
        body = encode_body(time_us, [sign(chain_id, [by], operations, time_us + 10**6, salt)])
        return chain.extend([(EntryKind.BLOCK, body)])[0]

    state = chain.stores.chain
    ground = agreed_terms_hash(load_consortium(state), load_protocol(state))
    append(propose(ground, ChangeProtocol(2, chain.height + 2)))
    append(
        op.admit_identity(anna.identity, anna.key.public_key, Role.OPERATOR),
        op.ask_approval([op.retire_twin("absent")], ["member:utility"], "worn"),
    )
    approval = find_approval(state, 1)
    assert approval is not None
    (refusal,) = append(op.approve(1, approval.hash), by=anna).refusals
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    assert (refusal.code, fresh.get(approval_key(1))) == (
        "TWIN_NOT_FOUND",
        state.get(approval_key(1)),
    )
    fresh.close()
    chain.close()


def test_two_nodes_take_the_same_snapshot(
    grown: Chain, taken: SnapshotFiles, tmp_path: Path
) -> None:
    fresh = installed(tmp_path / "chain", taken, grown)
    other = replace(grown, stores=replace(grown.stores, chain=fresh))
    assert snapshot_of(other).manifest == taken.manifest
    fresh.close()


def test_an_old_transaction_is_remembered_for_as_long_as_it_could_be_replayed(
    tmp_path: Path,
) -> None:
    chain = Chain.create(tmp_path / "data", lifetime_us=20 * BLOCK_US)
    chain.grow(100)
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    assert fresh.receipts_from == 80
    assert fresh.receipts(80) == chain.stores.chain.receipts(80)
    with pytest.raises(LedgerError, match="oldest receipts it keeps are of 80") as raised:
        fresh.receipts(79)
    assert raised.value.code is Code.PRUNED
    for height in range(80, 101):
        for key, value in chain.stores.chain.view.scan(b"t", b"u"):
            if value[:8] == height.to_bytes(8, "big"):
                assert fresh.view.get(key) == value
    fresh.close()
    chain.close()


def test_transactions_of_a_block_that_lowered_the_lifetime_cannot_be_replayed(
    tmp_path: Path,
) -> None:
    """That block was the first for a week: the limit it was executed by is that of none since."""
    week_us, hour_us = RANGES["max_lifetime_us"][1], 3_600_000_000
    chain = Chain.create(tmp_path / "data", lifetime_us=week_us)
    time_us = TIME_US + week_us + hour_us
    rejected, lowering = (
        sign(chain.genesis.chain_id, [ADMIN], [operation], time_us + 3 * hour_us, salt)
        for operation, salt in (
            (op.update_twin("pump-1", set={"flow": 1.0}), b"r" * 16),
            (_changing_the_lifetime(chain, hour_us), b"l" * 16),
        )
    )
    chain.extend([(EntryKind.BLOCK, encode_body(time_us, [rejected, lowering]))])
    chain.extend([(EntryKind.BLOCK, encode_body(time_us + 2 * hour_us, []))])
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    other = replace(chain, stores=replace(chain.stores, chain=fresh))
    (again,) = chain.extend([(EntryKind.BLOCK, encode_body(0, [rejected]))])
    assert [refusal.code for refusal in again.refusals] == ["DUPLICATE"]
    assert other.execute(chain.stores.log.entry(Index(3))).header == again.header
    fresh.close()
    chain.close()


def test_a_raised_lifetime_asks_for_nothing_that_was_forgotten_before(tmp_path: Path) -> None:
    """Otherwise, for a week, nobody could use the snapshot of a synced or pruning node."""
    chain = Chain.create(tmp_path / "data", lifetime_us=20 * BLOCK_US)
    chain.grow(100)
    fresh = installed(tmp_path / "chain", snapshot_of(chain), chain)
    assert fresh.receipts_from == 80
    other = replace(chain, stores=replace(chain.stores, chain=fresh))
    time_us = TIME_US + 101 * BLOCK_US
    raising = _changing_the_lifetime(chain, RANGES["max_lifetime_us"][1])
    raw = sign(chain.genesis.chain_id, [ADMIN], [raising], time_us + 1_000_000, b"r" * 16)
    for transactions in ([raw], [], []):
        body = encode_body(time_us, transactions)
        (executed,) = chain.extend([(EntryKind.BLOCK, body)])
        assert not executed.refusals
        other.execute(chain.stores.log.entry(Index(chain.height)))
    assert snapshot_of(other).manifest == snapshot_of(chain).manifest
    installed(tmp_path / "another", snapshot_of(other), chain).close()
    fresh.close()
    chain.close()


def test_a_chain_without_blocks_has_only_genesis_to_remember(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    assert remembered_blocks(chain.stores.chain, 0) == range(1)
    chain.close()


def _changing_the_lifetime(chain: Chain, lifetime_us: int) -> Operation:
    state = chain.stores.chain
    ground = agreed_terms_hash(load_consortium(state), load_protocol(state))
    return propose(ground, ChangeRules((), (("max_lifetime_us", lifetime_us),)))


def test_chunks_are_cut_between_records(tmp_path: Path) -> None:
    pairs: list[Pair] = [(b"k%05d" % n, bytes(700)) for n in range(4000)]
    pairs += [(b"l", b""), (b"m", b"")]
    pairs.insert(2000, (b"k01999x", bytes(2 * CHUNK_BYTES)))
    chunks = list(encode_chunks(pairs))
    assert all(len(chunk) <= CHUNK_BYTES for chunk in chunks if len(chunk) < 2 * CHUNK_BYTES)
    assert [kind_of(chunk) for chunk in chunks] == [b"k"] * 5 + [b"l", b"m"]
    files = written(SnapshotFolder(tmp_path), pairs, MANIFEST)
    assert list(files.pairs()) == pairs


def test_chunks_that_are_cut_otherwise_are_refused() -> None:
    """A node that installed them could share none of its own chunks with others."""
    small, large = b"k", bytes(CHUNK_BYTES)
    cut: list[list[list[Pair]]] = [
        [[(b"k1", small)], [(b"k2", small)]],
        [[(b"k1", small), (b"l1", small)]],
        [[(b"k1", small), (b"k2", large)]],
        [[(b"k1", large), (b"k2", small)]],
        [[]],
    ]
    for pairs in cut:
        chunks = [b"".join(next(encode_chunks([pair])) for pair in chunk) for chunk in pairs]
        with pytest.raises(LedgerError, match="cut into other chunks"):
            list(read_chunks(chunks))


def test_however_large_records_are_little_is_held_at_once() -> None:
    """A full block of updates makes a record of megabytes, and a snapshot has thousands."""
    drawn = 0

    def records() -> Iterator[Pair]:
        nonlocal drawn
        for number in range(100):
            drawn += 1
            yield number.to_bytes(2, "big"), bytes(1 << 19)

    for count, batch in enumerate(_batches(records()), 1):
        assert len(batch) == 2
        assert drawn == 2 * count


def drop(key: bytes) -> Callable[[Records], None]:
    def change(records: Records) -> None:
        del records[key]

    return change


def put(key: bytes, value: bytes) -> Callable[[Records], None]:
    return lambda records: records.update({key: value})


def other_head(records: Records) -> None:
    header = BlockHeader.decode(records[header_key(120)])
    records[header_key(120)] = replace(header, state_root=bytes(32)).encode()


def updated(height: int, **changes: Any) -> Callable[[Records], None]:
    """Returns a change that alters the only update of a block."""

    def change(records: Records) -> None:
        key = block_updates_key(height)
        ((twin_id, location),) = decode_block_updates(height, records[key])
        records[key] = encode_block_updates([(twin_id, location._replace(**changes))])

    return change


def moved(height: int, to: int) -> Callable[[Records], None]:
    """Returns a change that moves the updates of a block to another block."""

    def change(records: Records) -> None:
        here, there = block_updates_key(height), block_updates_key(to)
        records[here], records[there] = records[there], records[here]

    return change


def relationship_as_property(records: Records) -> None:
    """Moves a record to a key that would be the same leaf of its twin's tree."""
    key = next(key for key in records if key.startswith(b"srelationship/"))
    _, twin_id, rest = key.split(b"/", 2)
    records[b"sproperty/" + twin_id + b"/relationship/" + rest] = records.pop(key)


GHOST = encode_block_updates([("ghost", UpdateLocation(1, 0, 0, 0, bytes(32)))])
FLOW = b"sproperty/pump-3/reported/flow"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (flip(header_key(0)), "header of height 0 does not follow"),
        (flip(header_key(60), 100), "header of height 61 does not follow"),
        (drop(header_key(60)), "header of height 60 does not follow"),
        (drop(header_key(120)), "headers do not lead to height 120"),
        (put(header_key(121), bytes(185)), "header is not readable"),
        (other_head, "headers do not lead to height 120"),
        (flip(receipts_key(60), 40), "receipts of height 60 are wrong"),
        (flip(receipts_key(60)), "a canonical value ends too early"),  # in the refusals
        (drop(receipts_key(60)), "lacks receipts"),
        (drop(receipts_key(120)), "lacks receipts"),
        (put(receipts_key(121), b""), "lacks receipts"),
        (flip(b"sidentity/utility/admin"), "state is not that of height 120"),
        (drop(b"sidentity/utility/admin"), "state is not that of height 120"),
        (put(b"sidentity/utility/other", b"\x00"), "state is not that of height 120"),
        (flip(b"sconsortium"), "consortium is not that of its header"),
        (flip(b"c" + bytes(8)), "consortium of height 0 is wrong"),
        (drop(b"c" + bytes(8)), "consortium of height 0 is wrong"),
        (put(b"c" + bytes(7) + b"\x05", b"\x00"), "consortium of height 5 is wrong"),
        (put(b"c" + bytes(7) + b"\xff", b"\x00"), "consortiums of unknown blocks"),
        (flip(FLOW), "properties of twin pump-3 are wrong"),
        (drop(FLOW), "properties of twin pump-3 are wrong"),
        (put(b"sproperty/ghost/reported/flow", b"\x00"), "properties of unknown twins"),
        (put(b"sproperty/no-slash", b"\x00"), "properties of unknown twins"),
        (put(b"snote/pump-3/x", b"\x00"), "'note/pump-3/x' is of no known state kind"),
        (put(b"s", b"\x00"), "'' is of no known state kind"),
        (relationship_as_property, "is of no known state kind"),
        (put(b"stwin/\xff", b"\x00"), "state is not that of height 120"),
        (updated(10, history_id=bytes(32)), "history of twin pump-2 is wrong"),
        (updated(10, operation_index=1), "history of twin pump-2 is wrong"),
        (updated(10, version=2), "history of twin pump-2 has a gap"),
        (updated(10, version=999), "history of twin pump-2 has a gap"),
        (moved(10, 11), "history of twin pump-2 is wrong"),
        (drop(block_updates_key(10)), "history of twin pump-2 has a gap"),
        (put(block_updates_key(121), GHOST), "updates of unknown twins"),
        (put(block_updates_key(10), GHOST), "history of twin pump-2 has a gap"),
        (put(block_updates_key(121), b""), "updates of height 121 are malformed"),
        (put(block_updates_key(10), b"short"), "not readable"),
        (put(block_updates_key(10), GHOST + GHOST), "updates of height 10 are malformed"),
        (put(block_updates_key(10), bytes(3) + b"\x01x"), "not readable"),
        (put(b"t" + bytes(32), bytes(12)), "is unknown or out of order"),
        (put(b"", b""), "cut into other chunks"),
    ],
)
def test_data_that_does_not_follow_from_the_head_is_refused(
    change: Callable[[Records], None],
    message: str,
    grown: Chain,
    taken: SnapshotFiles,
    tmp_path: Path,
) -> None:
    files = remade(taken, tmp_path, change)
    with refused(Code.SNAPSHOT_INVALID) as raised:
        installed(tmp_path / "chain", files, grown)
    assert message in raised.value.message


def test_a_manifest_that_names_other_nodes_to_order_is_refused(
    grown: Chain, taken: SnapshotFiles, tmp_path: Path
) -> None:
    others = replace(taken.manifest, configuration=Configuration((NodeId("thief"),)).encode())
    files = written(SnapshotFolder(tmp_path / "snapshots"), taken.pairs(), others)
    with pytest.raises(LedgerError, match="configuration does not match"):
        installed(tmp_path / "chain", files, grown)


def test_a_chunk_that_is_not_the_manifest_s_is_refused(
    grown: Chain, taken: SnapshotFiles, tmp_path: Path
) -> None:
    files = remade(taken, tmp_path, lambda _: None)
    path = files.path / "00000000"
    content = bytearray(path.read_bytes())
    content[1000] ^= 1
    path.write_bytes(content)
    with pytest.raises(LedgerError, match="chunk 0 of height 120 has a wrong hash"):
        installed(tmp_path / "chain", files, grown)


def test_a_failed_install_leaves_a_database_that_is_not_mistaken_for_a_chain(
    grown: Chain, taken: SnapshotFiles, tmp_path: Path
) -> None:
    """A half-built chain left by a power cut is not opened: it has a different name."""
    files = remade(taken, tmp_path, flip(FLOW))
    with pytest.raises(LedgerError):
        installed(tmp_path / "chain.new", files, grown)
    Database(tmp_path / "chain.new", REBUILD_CHAIN, cache_bytes=1 << 20).close()
