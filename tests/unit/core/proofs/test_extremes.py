"""Each check of docs/formats/verify.py ends on extreme input, with the verdict of the product's.

The file is meant to be copied, so its functions must hold without the checks that precede them.
"""

import random
from base64 import b64encode
from collections.abc import Callable, Iterator
from dataclasses import replace
from hashlib import sha256
from itertools import product
from typing import Any

import pytest

from tests.support.ledger.trees import MemoryHistory
from tests.support.lengths import endurance
from tests.support.proofs.cases import cases, world
from tests.support.proofs.corruptions import slots, taken, written
from tests.support.proofs.verdicts import REFERENCE, both
from twinledger.core.ledger import canonical
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.trees.history_proof import (
    decode_path,
    verify_consistency,
    verify_inclusion,
)
from twinledger.core.ledger.trees.history_tree import consistency_proof, root
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash
from twinledger.core.ledger.trees.state_proof import StateProof, verify_absence, verify_presence
from twinledger.core.proofs import signed_transactions

pytestmark = pytest.mark.timeout(120)

SIZES = [-(1 << 64), -2, -1, 0, 1, 2, 3, 4, 7, 8, (1 << 63) - 1, 1 << 63, 1 << 64, (1 << 64) + 1]
HASH = sha256(b"any").digest()
ROUNDS = [400, pytest.param(endurance(full=4_000, soak=40_000), marks=pytest.mark.full)]


def passes(check: Callable[..., object], *arguments: object) -> bool:
    """Any exception but a verifier's own refusal fails the test."""
    try:
        check(*arguments)
    except LedgerError, REFERENCE.Refused:
        return False
    return True


def consistent(first: int, first_root: bytes, second: int, second_root: bytes, path: bytes) -> bool:
    ours = passes(
        lambda: verify_consistency(first_root, first, second_root, second, decode_path(path))
    )
    heads = {"size": first, "root": first_root}, {"size": second, "root": second_root}
    assert passes(REFERENCE.check_consistency, *heads, path) == ours, (first, second, len(path))
    return ours


def test_a_first_size_of_zero_is_refused():
    assert not consistent(0, HASH, 5, HASH, HASH)


def test_consistency_ends_and_agrees_for_any_sizes_and_lengths():
    for first, second, length in product(SIZES, SIZES, (0, 1, 2, 63, 64, 65)):
        # The root that this path leads to, so that nothing but the sizes can be the reason.
        grown = HASH
        for _ in range(length):
            grown = node_hash(grown, HASH)
        consistent(first, HASH, second, grown, HASH * length)


def test_a_true_consistency_path_agrees_under_every_other_size():
    history = MemoryHistory.of([bytes([n]) for n in range(9)])
    for second in range(1, 10):
        for first in range(1, second + 1):
            path = b"".join(consistency_proof(history, first, second))
            old, new = root(history, first), root(history, second)
            assert consistent(first, old, second, new, path)
            for other in (path[:-32], path[:-1], path + HASH):
                assert other == path or not consistent(first, old, second, new, other)
            for size in SIZES:
                consistent(size, old, second, new, path)
                consistent(first, old, size, new, path)


def included(height: int, size: int, length: int, *, on_the_left: bool) -> bool:
    header = replace(world().blocks[1].header, height=height).encode()
    top = leaf_hash(header)
    for _ in range(length):
        top = node_hash(HASH, top) if on_the_left else node_hash(top, HASH)
    ours = passes(verify_inclusion, top, size, height, header, [HASH] * length)
    head, block = {"size": size, "root": top}, {"header": header, "path": HASH * length}
    assert passes(REFERENCE.check_inclusion, head, block) == ours, (height, size, length)
    return ours


def test_inclusion_ends_and_agrees_for_any_height_size_and_length():
    heights = [0, 1, 2, 7, (1 << 63) - 1, 1 << 63, (1 << 64) - 1]
    trials = product(heights, SIZES, (0, 1, 2, 3, 63, 64, 65), (True, False))
    verdicts = {included(h, size, length, on_the_left=left) for h, size, length, left in trials}
    assert verdicts == {True, False}


def damaged(raw: bytes, chance: random.Random) -> bytes:
    """The bytes with a few of them cut out, or replaced by an extreme size or number."""
    extremes = [b"", b"\0", b"\0" * 4, b"\xff", b"\xff" * 4, b"\x80" * 11, b"\x01\x01", b"\n", b"-"]
    start = chance.choice([chance.randrange(8), chance.randrange(len(raw) + 1)])
    new = chance.choice([*extremes, b"9" * 19, b"\x08\0\0\0\x01" * 20, chance.randbytes(1)])
    return raw[:start] + new + raw[start + chance.choice([0, len(new), len(new), 32, len(raw)]) :]


def state_checks(key: bytes) -> tuple[bytes, Callable[[bytes], object], Callable[[bytes], object]]:
    top, (value, proof) = world().blocks[9].header.state_root, world().state_at(key, 9)
    path = REFERENCE.domain("state-path", key)
    value_hash = None if value is None else REFERENCE.domain("state-value", value)

    def ours(raw: bytes) -> None:
        if value is None:
            verify_absence(top, key, StateProof.decode(raw))
        else:
            verify_presence(top, key, value, StateProof.decode(raw))

    return proof.encode(), ours, lambda raw: REFERENCE.check_state(top, path, value_hash, raw, "")


def parsers() -> Iterator[tuple[bytes, Callable[[bytes], object], Callable[[bytes], object]]]:
    """Valid bytes, the product's check of them, and the file's."""

    def whole_value(raw: bytes) -> None:
        REFERENCE.need(REFERENCE.read_value(raw)[1] == len(raw), "")

    def signatures(raw: bytes) -> None:
        parts = REFERENCE.read_message(raw, REFERENCE.SIGNED_TRANSACTION, "")
        REFERENCE.check_signatures(*parts, "")

    value: Any = {"a": [None, True, -1, 0.5, "\u00e9", b"x"], "b": {"c": canonical.Timestamp(1)}}
    yield canonical.encode(value), canonical.decode, whole_value
    note = world().certificate(9)
    yield note, lambda raw: Checkpoint.decode(SignedNote.parse(raw).text), REFERENCE.read_note
    signed = world().blocks[3].transactions[0]
    yield signed, lambda raw: signed_transactions.check(signed_transactions.split(raw)), signatures
    yield from map(state_checks, (b"twin/pump-7", b"twin/none", b"twin/other"))


@pytest.mark.parametrize("rounds", ROUNDS)
def test_values_notes_transactions_and_state_proofs_agree_when_damaged(rounds: int):
    chance = random.Random(rounds)
    for valid, ours, theirs in parsers():
        assert passes(ours, valid)
        for _ in range(rounds):
            raw = damaged(valid, chance)
            assert passes(ours, raw) == passes(theirs, raw), raw


@pytest.mark.parametrize("size", [0, 4, 5, 8192, 8193])
def test_both_bound_the_size_of_a_signature_line(size: int):
    note = world().certificate(9) + "\u2014 z/z ".encode() + b64encode(bytes(size)) + b"\n"
    assert passes(SignedNote.parse, note) == passes(REFERENCE.read_note, note) == (4 < size <= 8192)


@pytest.mark.slow
@pytest.mark.parametrize("every", [16, pytest.param(1, marks=pytest.mark.full)])
def test_an_extreme_number_anywhere_in_a_bundle_is_refused_alike(every: int):
    for case in cases()[1::every]:
        content = taken(case.raw)
        for container, key, _ in list(slots(content)):
            if type(before := container[key]) is int:
                for number in {canonical.INT_MIN, -1, 0, 1 << 32, canonical.INT_MAX} - {before}:
                    container[key] = number
                    ours, theirs = both(case, written(content))
                    assert ours == theirs != "PROVEN", (case.name, key, number)
                container[key] = before


@pytest.mark.parametrize("record", [b"", b"\0", b"\x08\0\0\0\0", b"\x09\0\0\0\0"])
def test_nonsense_under_a_correct_hash_is_refused_and_does_not_crash(record: bytes):
    """Nobody's signature is checked in a trusted head's file, and a quorum may sign anything."""
    header = {"consortium": REFERENCE.domain("consortium", record), "receipts": leaf_hash(record)}
    assert not passes(REFERENCE.set_of_record, record, header)
    outcome = {"transaction": record, "receipt": record, "sides": 0}
    paths = {"transaction_path": b"", "receipt_path": b""}
    roots = {**header, "transactions": leaf_hash(record)}
    assert not passes(REFERENCE.check_outcome, outcome | paths, roots)
    assert not passes(REFERENCE.read_twin, record)
