"""The state tree against its definition, rebuilt from scratch."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.ledger.refusals import refused
from tests.support.ledger.trees import MemoryPages, naive_root, naive_state_root
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.trees.state_tree import update
from twinledger.core.ledger.trees.state_tree_page import (
    BRANCH_SIZE,
    EMPTY_PAGE,
    Branch,
    PageKey,
    decode_page,
    encode_page,
    hash_value,
    leaf_hash,
    make_leaf,
    page_hash,
    page_key,
    path_of,
    replace_slots,
    split_page_key,
)

TOP = page_key(1, b"")
FIRST_LEAF = make_leaf(bytes(32), bytes(32))

keys = st.integers(0, 40).map(lambda n: b"key/%d" % n)
values = st.integers(0, 3).map(lambda n: b"%d" % n)
batches = st.lists(st.dictionaries(keys, st.none() | values, max_size=12), min_size=1, max_size=8)

# Paths that part late, as those of keys never do: every depth of the tree has its day.
late = st.tuples(st.sampled_from([0, 1, 3, 4, 5, 8, 127, 200, 254, 255]), st.booleans()).map(
    lambda pair: ((1 << 255 - pair[0]) - int(pair[1])).to_bytes(32, "big")
)
late_batches = st.lists(
    st.dictionaries(late, st.none() | values.map(hash_value), max_size=8), min_size=1, max_size=6
)


def apply(state: dict[bytes, bytes], changes: dict[bytes, bytes | None]) -> None:
    for key, value in changes.items():
        if value is None:
            state.pop(key, None)
        else:
            state[key] = value


@pytest.mark.slow
@given(batches)
def test_every_update_leads_to_the_root_of_the_tree_built_anew(
    history: list[dict[bytes, bytes | None]],
):
    tree, state = MemoryPages(), dict[bytes, bytes]()
    for changes in history:
        apply(state, changes)
        assert tree.change(changes).root == naive_state_root(state)


@pytest.mark.slow
@given(late_batches)
def test_paths_that_diverge_at_any_depth_have_the_root_of_the_tree_built_anew(
    history: list[dict[bytes, bytes | None]],
):
    tree, leaves = MemoryPages(), dict[bytes, bytes]()
    for changes in history:
        apply(leaves, changes)
        made = [
            (path, b"" if value_hash is None else make_leaf(path, value_hash))
            for path, value_hash in changes.items()
        ]
        assert tree.change_leaves(made).root == naive_root(leaves)


@pytest.mark.slow
@given(batches)
def test_the_tree_consists_of_the_pages_that_are_neither_stale_nor_replaced(
    history: list[dict[bytes, bytes | None]],
):
    tree, live = MemoryPages(), set[PageKey]()
    for changes in history:
        done = tree.change(changes)
        assert set(done.stale) <= live, "nothing is stale twice, or before it was there"
        live = live - set(done.stale) | set(done.pages)
        assert live == reachable(tree, tree.root, b"")


def reachable(tree: MemoryPages, branch: Branch, prefix: bytes) -> set[PageKey]:
    key = page_key(branch.height, prefix)
    matching = {key}
    for slot, below in enumerate(tree.pages[key][16:]):
        if len(below) == BRANCH_SIZE:
            matching |= reachable(
                tree, Branch(below[:32], int.from_bytes(below[32:], "big")), prefix + b"%x" % slot
            )
    return matching


@given(st.dictionaries(keys, values, min_size=1), st.randoms(use_true_random=False))
def test_the_order_and_the_number_of_updates_do_not_matter(
    state: dict[bytes, bytes], source: random.Random
):
    order = list(state.items())
    source.shuffle(order)
    one, many = MemoryPages(), MemoryPages()
    one.change(state)
    for key, value in order:
        many.change({key: value})
    assert one.root.hash == many.root.hash


@given(st.dictionaries(keys, values), st.dictionaries(keys, values))
def test_deleting_what_was_added_restores_the_root(
    state: dict[bytes, bytes], more: dict[bytes, bytes]
):
    tree = MemoryPages()
    before = tree.change(state).root
    tree.change(more)
    assert tree.change({key: state.get(key) for key in more}).root == before


def test_the_empty_tree_the_single_leaf_and_two():
    tree = MemoryPages()
    assert tree.change({}).root == bytes(32)
    assert tree.change({b"a": b"1"}).root == leaf_hash(path_of(b"a"), hash_value(b"1"))
    assert tree.change({b"b": b"2"}).root == naive_state_root({b"a": b"1", b"b": b"2"})
    assert tree.change({b"a": None, b"b": None, b"never": None}).root == bytes(32)
    assert [split_page_key(key)[1] for key in tree.pages] == [b""] * 4


def test_an_update_without_effect_writes_the_roots_page_alone():
    tree = MemoryPages()
    before = tree.change({b"%d" % n: b"" for n in range(500)}).root
    done = tree.change({b"7": b"", b"gone": None})
    assert done.root == before
    assert list(done.pages) == [page_key(1, b"")]
    assert list(done.stale) == [page_key(0, b"")]


@pytest.mark.slow
def test_an_update_reads_each_page_once_and_as_many_as_the_logarithm_says():
    tree = MemoryPages()
    tree.change({b"%d" % n: b"" for n in range(20_000)})
    tree.reads.clear()
    done = tree.change({b"7": b"new"})
    assert len(tree.reads) == len(done.pages) == len(done.stale) <= 5
    tree.reads.clear()
    tree.change({b"%d" % n: b"newer" for n in range(300)})
    assert len(tree.reads) == len(set(tree.reads)) < 300 * 3


def test_an_update_changes_no_page_that_is_stored():
    tree = MemoryPages()
    tree.change({b"%d" % n: b"" for n in range(100)})
    before = dict(tree.pages)
    update(tree, tree.root, 1, {b"7": b"new", b"8": None})
    assert dict(tree.pages) == before


def test_a_substituted_page_is_detected():
    tree = MemoryPages()
    tree.change({b"%d" % n: b"" for n in range(100)})
    key = next(key for key in tree.pages if split_page_key(key)[1])
    tree.pages[key] = EMPTY_PAGE
    with refused(Code.DATA_DAMAGED, f"'{split_page_key(key)[1].decode()}' of height 0"):
        tree.change({b"%d" % n: b"new" for n in range(100)})


@given(st.dictionaries(keys, values))
def test_a_page_comes_back_from_its_bytes(state: dict[bytes, bytes]):
    tree = MemoryPages()
    for key, page in tree.change(state).pages.items():
        assert decode_page(key, encode_page(page)) == page


@pytest.mark.parametrize("cut", [0, 3, 15, 16, 35, -1, None])
def test_bytes_that_are_no_page_are_malformed(cut: int | None):
    raw = encode_page(replace_slots(EMPTY_PAGE, {0: FIRST_LEAF, 9: Branch(bytes(32), 7).pack()}))
    decode_page(TOP, raw)
    with refused(Code.MALFORMED):
        decode_page(TOP, raw[:cut] if cut is not None else raw + b"\0")


def test_a_slot_has_one_of_three_sizes():
    page = encode_page(replace_slots(EMPTY_PAGE, {0: FIRST_LEAF}))
    for size in (1, 39, 64, 255):
        with refused(Code.MALFORMED):
            decode_page(TOP, page[:15] + bytes([size]) + page[16:])


def test_a_leaf_in_another_slot_is_noticed_although_the_hash_is_the_same():
    """Otherwise the next change of its key would add a second leaf, and give another root."""
    right, moved = [replace_slots(EMPTY_PAGE, {slot: FIRST_LEAF}) for slot in (0, 1)]
    assert page_hash(right) == page_hash(moved)
    with refused(Code.MALFORMED):
        decode_page(TOP, encode_page(moved))
