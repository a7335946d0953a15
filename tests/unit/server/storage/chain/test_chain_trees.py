"""Both Merkle trees on disk: their proofs, their pruning, and the effects of damage."""

import random
from collections.abc import Callable, Iterator
from pathlib import Path

import plyvel
import pytest

from tests.support.ledger.refusals import refused
from tests.support.ledger.trees import naive_state_root
from tests.support.storage.executing import Node
from tests.support.storage.journals import forge
from tests.support.storage.power import Edit, newest, put, removed, shorten
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.trees.history_proof import verify_consistency, verify_inclusion
from twinledger.core.ledger.trees.history_tree import SubtreeId
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.ledger.trees.state_proof import verify_absence, verify_presence
from twinledger.core.ledger.trees.state_tree import TreeUpdate
from twinledger.core.ledger.trees.state_tree_page import (
    EMPTY_PAGE,
    PageKey,
    encode_page,
    page_key,
)
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.chain.records import (
    OLDEST_KEY,
    PAGE_PREFIX,
    STATE_PREFIX,
    encode_height,
    history_key,
)
from twinledger.server.storage.chain.trees import PageCache
from twinledger.server.storage.disk import journal
from twinledger.server.storage.disk.database import SeekingView

KEPT = 4
State = dict[bytes, bytes]


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    monkeypatch.setattr(journal, "SEGMENT_BYTES", 3_000)  # a few blocks
    made = Node.create(tmp_path, KEPT)
    yield made
    made.close()


def grown(node: Node, blocks: int, source: random.Random) -> list[State]:
    """The state after every height, of blocks that set and delete a few keys each."""
    states = [{b"consortium": b"members"}]
    for _ in range(blocks):
        changes = {
            b"twin/%d" % source.randrange(40): source.choice([None, source.randbytes(3)])
            for _ in range(source.randrange(6))
        }
        node.commit(changes)
        state = {**states[-1], **changes}
        states.append({key: value for key, value in state.items() if value is not None})
    return states


KEYS = [b"consortium", *(b"twin/%d" % n for n in range(41))]


def check_height(node: Node, height: int, state: State) -> None:
    """Every key, present or not, is proven as it was at a height."""
    root = node.chain.header(height).state_root
    assert root == naive_state_root(state)
    with node.chain.snapshot() as snapshot:
        for key in KEYS:
            value, proof = ChainProofs(snapshot).state(key, height)
            assert value == state.get(key)
            if value is None:
                verify_absence(root, key, proof)
            else:
                verify_presence(root, key, value, proof)


def test_every_kept_height_is_proven_and_older_ones_are_pruned(node: Node) -> None:
    states = grown(node, 30, random.Random(1))
    assert node.chain.trees.oldest_height == 30 - KEPT
    for height in range(30 - KEPT, 31):
        check_height(node, height, states[height])
    with refused(Code.PRUNED, "oldest height it keeps is 26"):
        ChainProofs(node.chain).state(b"consortium", 25)


def test_the_newest_certified_state_stays_however_far_certification_lags(node: Node) -> None:
    node.certified_height = 6
    states = grown(node, 30, random.Random(7))
    assert node.chain.trees.oldest_height == 6
    check_height(node, 6, states[6])
    node.certified_height = 28
    for _ in range(12):
        node.commit({})
    assert node.chain.trees.oldest_height == 28


def test_a_node_that_keeps_no_older_height_keeps_one(node: Node) -> None:
    node = node.restarted(0)
    states = grown(node, 20, random.Random(4))
    assert node.chain.trees.oldest_height == 19
    check_height(node, 20, states[20])
    node.close()


def test_a_restarted_node_proves_the_same_and_goes_on(node: Node) -> None:
    source = random.Random(2)
    states = grown(node, 12, source)
    node = node.restarted(KEPT)
    check_height(node, 9, states[9])
    node.commit({b"twin/1": b"after"})
    check_height(node, 13, {**states[12], b"twin/1": b"after"})
    node.close()


def test_pruning_leaves_nothing_behind(node: Node) -> None:
    for height in range(1, 60):
        node.commit({b"twin/%d" % (height % 7): b"%d" % height})
    assert len(list(node.chain.view.scan(b"q", b"r"))) <= 3
    assert node.chain.replaced.heights.start > 40
    assert len(list((node.folder / "chain" / "replaced").iterdir())) <= 3
    node.commit({b"twin/%d" % number: None for number in range(7)})
    assert [key for key, _ in node.chain.view.scan(b"q", b"r")] == [ROOT_PAGE]


def test_retention_shrinks_at_once_and_grows_as_blocks_come(node: Node) -> None:
    node = node.restarted(100)
    states = grown(node, 20, random.Random(3))
    assert node.chain.trees.oldest_height == 0
    check_height(node, 0, states[0])
    node = node.restarted(2)
    for _ in range(20):
        node.commit({})
        assert node.chain.trees.oldest_height == (node.chain.applied_height or 0) - 2
    node = node.restarted(10)
    node.commit({})
    assert node.chain.trees.oldest_height == 38
    check_height(node, 38, states[20])
    node.close()


def test_a_snapshot_proves_what_is_pruned_meanwhile(node: Node) -> None:
    states = grown(node, 10, random.Random(4))
    root = node.chain.header(6).state_root
    with node.chain.snapshot() as snapshot:
        grown(node, 10, random.Random(5))
        proofs = ChainProofs(snapshot)
        assert snapshot.trees.oldest_height == 6
        for key, value in states[6].items():
            verify_presence(root, key, value, proofs.state(key, 6).proof)
        with refused(Code.HEIGHT_NOT_REACHED):
            proofs.state(b"consortium", 11)


@pytest.mark.parametrize("height", [-1, 3, 2**64])
def test_a_height_that_is_not_there_is_not_proven(node: Node, height: int) -> None:
    node.commit({})
    with refused(Code.PRUNED if height < 0 else Code.HEIGHT_NOT_REACHED):
        ChainProofs(node.chain).state(b"consortium", height)


def test_the_history_of_the_headers_is_proven_at_any_size(node: Node) -> None:
    headers = [node.chain.header_bytes(0), *(node.commit({}).header_bytes for _ in range(20))]
    node = node.restarted(KEPT)
    proofs = ChainProofs(node.chain)
    assert proofs.size == 21
    roots = [proofs.history_root(size) for size in range(22)]
    assert roots == [tree_hash(headers[:size]) for size in range(22)]
    for size in range(1, 22):
        for height in range(size):
            audit_path = proofs.inclusion(height, size)
            verify_inclusion(roots[size], size, height, headers[height], audit_path)
            audit_path = proofs.consistency(height + 1, size)
            verify_consistency(roots[height + 1], height + 1, roots[size], size, audit_path)
    node.close()


def test_sizes_and_heights_that_are_not_there_have_no_proof(node: Node) -> None:
    node.commit({})
    proofs = ChainProofs(node.chain)
    asked: list[tuple[Code, Callable[[], object]]] = [
        (Code.HEIGHT_NOT_REACHED, lambda: proofs.history_root(3)),
        (Code.BAD_REQUEST, lambda: proofs.history_root(-1)),
        (Code.HEIGHT_NOT_REACHED, lambda: proofs.inclusion(0, 3)),
        (Code.BAD_REQUEST, lambda: proofs.inclusion(1, 1)),
        (Code.BAD_REQUEST, lambda: proofs.inclusion(-1, 1)),
        (Code.HEIGHT_NOT_REACHED, lambda: proofs.consistency(1, 3)),
        (Code.BAD_REQUEST, lambda: proofs.consistency(0, 2)),
        (Code.BAD_REQUEST, lambda: proofs.consistency(2, 1)),
    ]
    for code, ask in asked:
        with refused(code):
            ask()


def test_upper_pages_are_not_read_again_from_the_disk(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.commit({b"twin/%d" % n: b"" for n in range(100)})
    read, get = list[bytes](), SeekingView.get
    monkeypatch.setattr(SeekingView, "get", lambda view, key: read.append(key) or get(view, key))
    for n in range(20):
        node.commit({b"twin/%d" % n: b"new"})
    node.chain.parent_state.get(b"twin/absent")
    assert read == [b"stwin/absent"]


def written(*keys: PageKey, stale: tuple[PageKey, ...] = ()) -> TreeUpdate:
    return TreeUpdate(bytes(32), dict.fromkeys(keys, EMPTY_PAGE), dict.fromkeys(stale, EMPTY_PAGE))


@pytest.mark.parametrize(("prefix", "tree"), [(b"abcde", b""), (b"", b"a"), (b"", b"pump")])
def test_lower_pages_are_bounded_and_do_not_crowd_out_the_upper_ones(
    prefix: bytes, tree: bytes
) -> None:
    cache = PageCache(2)
    keys = [page_key(0, b"abcd"), *(page_key(height, prefix, tree) for height in range(3))]
    cache.advance(written(*keys))
    assert [cache.get(key) for key in keys] == [EMPTY_PAGE, None, EMPTY_PAGE, EMPTY_PAGE]
    cache.advance(written(stale=tuple(keys[:3])))
    assert [cache.get(key) for key in keys] == [None, None, None, EMPTY_PAGE]


def test_proofs_of_old_heights_do_not_fill_the_cache() -> None:
    cache, newest = PageCache(2), page_key(1000, b"abcde")
    cache.advance(written(newest))
    keys = [page_key(height, b"") for height in range(1000)]
    for key in keys:
        cache.add_loaded(key, EMPTY_PAGE)
    assert 0 < sum(cache.get(key) is not None for key in keys) <= 512
    assert cache.get(newest) is not None


# Damage: LevelDB finds the records whole, but they are not what was written.


ROOT_PAGE = PAGE_PREFIX + b"\0"
FIFTH = encode_height(5)


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        (removed(ROOT_PAGE), "page '' of height 5 is missing"),
        (put(ROOT_PAGE, FIFTH + b"short"), "page '' of height 5 is not readable"),
        (put(ROOT_PAGE, FIFTH + encode_page(EMPTY_PAGE)), "state tree is not that of height 5"),
        (removed(history_key(SubtreeId(0, 5))), "hash 5 of level 0 is missing"),
        (put(history_key(SubtreeId(0, 5)), bytes(32)), "does not end with height 5"),
        (put(history_key(SubtreeId(0, 5)), b"short"), "hash 5 of level 0 is missing"),
        (removed(OLDEST_KEY), "not readable"),
    ],
)
def test_a_tree_that_is_not_the_heads_is_found_at_start(
    node: Node, edit: Edit, message: str
) -> None:
    folder = damaged_after(node, edit)
    with pytest.raises(LedgerError, match=message) as raised:
        Node(folder)
    assert raised.value.code is Code.DATA_DAMAGED
    assert "move the folder 'chain' out" in raised.value.next_step


def damaged_after(node: Node, edit: Edit) -> Path:
    for height in range(1, 6):
        node.commit({b"twin/%d" % n: b"%d" % height for n in range(30)})
    node.close()
    database = plyvel.DB(str(node.folder / "chain"))
    edit(database)
    database.close()
    return node.folder


def below(database: plyvel.DB) -> bytes:
    """The key of a page of the newest tree other than the root's."""
    _, key, *_ = database.iterator(prefix=ROOT_PAGE, include_value=False)
    assert isinstance(key, bytes)
    return key


@pytest.mark.parametrize(
    ("edit", "message"),
    [
        (lambda database: database.delete(below(database)), "is missing"),
        (
            lambda database: database.put(below(database), FIFTH + encode_page(EMPTY_PAGE)),
            "unexpected content",
        ),
        (put(STATE_PREFIX + b"twin/7", b"forged"), "height 5 does not match its root"),
        (removed(STATE_PREFIX + b"twin/7"), "height 5 does not match its root"),
    ],
)
def test_damage_below_the_root_is_found_on_proving(node: Node, edit: Edit, message: str) -> None:
    damaged = Node(damaged_after(node, edit))
    with pytest.raises(LedgerError, match=message) as raised:
        [ChainProofs(damaged.chain).state(b"twin/%d" % n, 5) for n in range(30)]
    assert raised.value.code is Code.DATA_DAMAGED
    damaged.close()


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        (b"stwin/7", b"forged", "height 4 does not match its root"),
        (b"stwin/7", None, "height 4 does not match its root"),
        (PAGE_PREFIX + page_key(4, b""), encode_page(EMPTY_PAGE), "unexpected content"),
    ],
)
def test_a_forged_older_record_is_found_on_proving(node: Node, key, value, message) -> None:
    folder = damaged_after(node, lambda _: None)
    forge(folder / "chain" / "replaced", 5, key, lambda _: value)
    damaged = Node(folder)
    with refused(Code.DATA_DAMAGED, message):
        [ChainProofs(damaged.chain).state(b"twin/%d" % n, 4) for n in range(30)]
    damaged.close()


# Power cuts: LevelDB and the journal each keep their own part of what was not synced.


@pytest.mark.parametrize("chain_share", [0.0, 0.5, 1.0])
@pytest.mark.parametrize("journal_share", [0.0, 0.5, 1.0])
def test_after_a_power_cut_every_height_is_proven_rightly_or_is_pruned(
    node: Node, chain_share: float, journal_share: float
) -> None:
    states = grown(node, 30, random.Random(8))
    node.close()
    segment = max((node.folder / "chain/replaced").glob("*.data"), key=lambda each: int(each.stem))
    for file, share in (
        (segment, journal_share),
        (newest(node.folder / "chain", "*.log"), chain_share),
    ):
        shorten(file, int(file.stat().st_size * share))
    node = Node(node.folder, KEPT)
    applied, oldest = node.chain.applied_height or 0, node.chain.trees.oldest_height
    assert (oldest == 30 - KEPT) == (chain_share == journal_share == 1)
    for height in range(oldest, applied + 1):
        check_height(node, height, states[height])
    with refused(Code.PRUNED):
        ChainProofs(node.chain).state(b"consortium", oldest - 1)
    for _ in range(KEPT):
        node.execute({b"twin/1": b"%d" % (node.chain.applied_height or 0)})
    check_height(node, applied, states[applied])
    node.close()
