"""Packing, excerpts and erasure of segments and seals."""

import random
import struct
import zlib

import pytest

from tests.support.lengths import seeds
from tests.support.reference import second_segments as second
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.segments import files, tree
from twinledger.core.segments.files import SEGMENT, SegmentFile, pack
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private.keys import KeyParts, slot_of

ODD = [0.0, -0.0, 5e-324, 1e280, 0.1 + 0.2, 2.0**53, INT_MIN, INT_MAX, 5, 5.0, True, None, "é", b""]


def some_leaves(chance, count):
    makers = [
        lambda: round(chance.gauss(50, 9), 2),
        chance.random,
        lambda: chance.randrange(-9, 9),
        lambda: chance.choice([INT_MIN, INT_MAX, 0]),
        lambda: chance.choice(ODD[:6]),
        lambda: chance.choice([*ODD, {"lat": 1.5}, [1, [2]]]),
    ]
    makers = chance.sample(makers, chance.choice([1, 1, 6]))
    is_seal, leaves = chance.random() < 0.5, []
    for twin in sorted(chance.sample(range(1, 3 * count + 1), count)):
        size, make = chance.choice([1, 1, 2, 20]), chance.choice(makers)
        times = [1_800_000_000_000_000 + chance.randrange(3600) * 1000 for _ in range(size)]
        numbers = [*range(1, size + 1)] * is_seal
        notes = [[times[0], 1, [], "why"]] * (chance.random() < 0.01)
        leaves.append(
            Leaf(KeyParts(twin, 1, 0, 7).key, times, [make() for _ in times], numbers, notes)
        )
    return leaves


def exactly(leaves):
    return [(each.key, each.body(b"")) for each in leaves if not each.blank]


def leaves_in(file):
    return [leaf for _, page in file.pages() if page for leaf in page.leaves]


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(files, "_PAGE_WEIGHT", 60)


@pytest.mark.parametrize("seed", seeds(12, 300))
def test_every_bit_comes_back_also_to_a_reader_written_from_the_specification(seed):
    chance = random.Random(seed)
    leaves = some_leaves(chance, chance.choice([1, 2, 7, 70]))
    packed, raw = pack(leaves)
    assert exactly(leaves_in(SegmentFile.of(raw, packed.root))) == exactly(leaves)
    read = second.read_leaves(raw)
    assert [(key, encode([b"", *body[1:]])) for key, body in read] == exactly(leaves)
    assert (second.root_of(read), packed.hours) == (packed.root, 1 << 7)


@pytest.mark.parametrize("value", [*ODD, -7, 2**62 + 1])
def test_a_leaf_of_one_sample_has_the_hash_of_the_specification(value):
    salt = bytes(range(16))
    expected = second.root_of([(1 << 24, [salt, [-5], [value], [], []])])
    leaf = Leaf(1 << 24, [-5], [value])
    assert leaf.node(salt) == expected
    packed, raw = pack([leaf])
    assert exactly(leaves_in(SegmentFile.of(raw, packed.root))) == exactly([leaf])


@pytest.mark.parametrize("value", [float("nan"), float("inf"), INT_MAX + 1])
def test_a_single_value_without_an_encoding_is_refused(value):
    with pytest.raises(LedgerError):
        pack([Leaf(1 << 24, [0], [value])])


def test_an_excerpt_hashes_its_page_once_and_the_directory_no_more(monkeypatch):
    packed, raw = pack(Leaf(twin << 24, [0], [1.5]) for twin in range(1, 200))
    file, parents, parent = SegmentFile.of(raw, packed.root), [], tree.parent
    monkeypatch.setattr(tree, "parent", lambda *pair: parents.append(pair) or parent(*pair))
    file.excerpt([1 << 24], lambda _: True)
    assert len(parents) == file.rows[0].leaves - 1


def test_pages_whose_keys_do_not_ascend_have_no_tree():
    nodes = [Leaf(twin << 24, [0], [1]).node(bytes(16)) for twin in (2, 1)]
    with pytest.raises(LedgerError, match="do not ascend"):
        tree.Tree(nodes, [1, 1])


def test_the_same_samples_never_have_the_same_hashes():
    first, again = (pack([Leaf(1 << 24, [0], [True])])[0] for _ in range(2))
    assert first.root != again.root
    assert first.file != again.file


@pytest.mark.parametrize("seed", seeds(3, 50))
def test_an_excerpt_shows_its_keys_or_their_absence_and_no_other_leaf(seed):
    chance = random.Random(seed)
    leaves = {each.key: each for each in some_leaves(chance, 21)}
    packed, raw = pack(leaves.values())
    file = SegmentFile.of(raw, packed.root)
    for key in (KeyParts(twin, 1, 0, 7).key for twin in range(66)):
        excerpt = tree.Excerpt(packed.root, file.excerpt([key], lambda _: seed % 2 == 0))
        expected = [leaves[key]] if key in leaves else []
        assert not excerpt.hiding([key])
        assert [*excerpt.figures.values()] == [each.figures for each in expected]
        assert [*excerpt.leaves.values()] == ([] if seed % 2 else expected)
        assert all(excerpt.hiding([other]) for other in leaves if other != key)


def test_an_excerpt_with_any_byte_changed_or_item_left_out_is_refused():
    leaves = [Leaf(twin << 24, [0], [1.5]) for twin in range(1, 6)]
    packed, raw = pack(leaves)
    items = SegmentFile.of(raw, packed.root).excerpt([2 << 24], lambda _: True)
    for at, item in enumerate(items):
        changed = [[item[:i] + bytes([item[i] ^ 1]) + item[i + 1 :]] for i in range(len(item))]
        for replacement in [[], *changed]:
            with pytest.raises(LedgerError) as refusal:
                tree.Excerpt(packed.root, [*items[:at], *replacement, *items[at + 1 :]])
            assert refusal.value.code is Code.BAD_SEGMENT


def test_a_tree_that_has_a_key_twice_proves_neither_leaf():
    key, bodies = 1 << 24, [[bytes(16), [0], [value], [], []] for value in (1, 2)]
    root = second.root_of([(key, body) for body in bodies])
    hidden = tree.CUT + second.root_of([(key, bodies[1])])
    with pytest.raises(LedgerError, match="do not ascend"):
        tree.Excerpt(root, [tree.BODY + key.to_bytes(8) + encode(bodies[0]), hidden, tree.PARENT])


@pytest.mark.parametrize("seed", seeds(4, 100))
def test_erasing_keeps_the_root_and_all_other_leaves(seed):
    chance = random.Random(seed)
    leaves = some_leaves(chance, 30)
    packed, raw = pack(leaves)
    file = SegmentFile.of(raw, packed.root)
    while leaves:
        slots = sorted(slot_of(each.key) for each in chance.sample(leaves, 10))
        assert file.holds_any(slots)
        raw = b"".join(file.without(slots))
        file = SegmentFile.of(raw, packed.root, is_original=False)
        leaves = [each for each in leaves if slot_of(each.key) not in slots]
        assert not file.holds_any(slots)
        assert exactly(leaves_in(file)) == exactly(leaves)
        assert second.root_of(second.read_leaves(raw)) == packed.root


def test_after_erasing_nothing_is_left_to_test_a_guess_with():
    packed, raw = pack([Leaf(1 << 24, [0], [72]), Leaf(2 << 24, [0], [64])])
    seed, salt = decode(zlib.decompress(raw))[3][1:], second.read_leaves(raw)[0][1][0]
    page = zlib.decompress(b"".join(SegmentFile.of(raw, packed.root).without([1 << 24])))
    assert seed not in page
    assert salt not in page


def test_a_damaged_page_stops_no_other_and_is_dropped_by_an_erasure():
    leaves = [Leaf(twin << 24, [0] * 50, [twin] * 50) for twin in (1, 2, 3)]
    packed, raw = pack(leaves)
    file = SegmentFile.of(raw[:20] + bytes([raw[20] ^ 1]) + raw[21:], packed.root)
    assert leaves_in(file) == leaves[1:]
    erased = SegmentFile.of(b"".join(file.without([1 << 24])), packed.root)
    assert (erased.rows[0].length, leaves_in(erased)) == (0, leaves[1:])


def file_of(page, node, leaves, samples, expanded=None):
    packed = zlib.compress(page)
    row = struct.pack(">48sIIII", node, leaves, samples, expanded or len(page), len(packed))
    return SegmentFile.of(packed + row + b"\0\0\0\1TLS1", node)


def test_a_page_with_any_byte_changed_never_gives_other_samples():
    leaves = [Leaf(1 << 24, [0, 9], [1.5, 2.25]), Leaf(2 << 24, [3], ["a"], notes=[1])]
    packed, raw = pack(leaves)
    page = zlib.decompress(raw)
    assert leaves_in(file_of(page, packed.root, 2, 3)) == leaves
    for at in range(len(page)):
        for bit in (1, 32, 128):
            changed = page[:at] + bytes([page[at] ^ bit]) + page[at + 1 :]
            assert leaves_in(file_of(changed, packed.root, 2, 3)) in ([], leaves)


def test_a_file_that_expands_beyond_a_limit_is_not_expanded():
    root = pack([Leaf(1 << 24, [0], [1])])[0].root
    assert file_of(bytes(1 << 20), root, 1, 1, expanded=100).page(0) is None
    for samples, expanded in ((SEGMENT.samples + 1, 9), (1, SEGMENT.page_bytes + 1)):
        with pytest.raises(LedgerError, match="exceeds a limit"):
            file_of(b"", root, 1, samples, expanded)


def test_a_file_of_another_root_or_cut_short_is_refused():
    (packed, raw), (_, other) = (pack([Leaf(1 << 24, [0], [1])]) for _ in range(2))
    for wrong in (other, raw[1:], raw[:-1], b""):
        with pytest.raises(LedgerError) as refusal:
            SegmentFile.of(wrong, packed.root)
        assert refusal.value.code is Code.BAD_SEGMENT
