"""Transactions that are signed as a group: each is checked alone, by every implementation alike."""

from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from tests.support.execution.transactions import ADMIN, CHAIN, GATEWAY, UPDATE
from tests.support.ledger.refusals import refused
from tests.support.proofs.verdicts import REFERENCE
from tests.support.reference import second_implementation
from twinledger.core.execution.prepare import prepare
from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.transaction import (
    Author,
    Signer,
    assemble,
    build_body,
    signature,
    transaction_id,
)
from twinledger.core.ledger.trees import signed_group
from twinledger.core.ledger.trees.merkle import leaf_hash, node_hash
from twinledger.core.ledger.trees.signed_group import TRANSACTIONS_MAX, sign_group
from twinledger.core.proofs import signed_transactions


def bodies(count: int, *signers: Signer) -> list[bytes]:
    authors = [Author(s.identity, s.key.public_key, 1) for s in signers or [ADMIN]]
    return [build_body(CHAIN, authors, [UPDATE], 1000, n.to_bytes(16)) for n in range(count)]


def group(count: int, *signers: Signer) -> list[tuple[bytes, bytes]]:
    """Bodies with the signatures that ADMIN made of them as a group."""
    made = bodies(count, *signers)
    return list(zip(made, sign_group([transaction_id(b) for b in made], ADMIN.key), strict=True))


def passes(check: Callable[[], object], refusal: type[Exception]) -> bool:
    with suppress(refusal):
        check()
        return True
    return False


def is_valid(body: bytes, *signatures: bytes) -> bool:
    """The verdict of a node, which the two verifiers and the second implementation must share."""
    raw = assemble(body, signatures)

    def second() -> None:
        signed, read, _ = second_implementation.read_transaction(raw, LIMITS)
        for author, each in zip(read.authors, signed.signatures, strict=True):
            second_implementation.verify_author(author.public_key, body, each)

    (verdict,) = {
        prepare(raw, DEFAULT_LIMITS, CHAIN).error is None,
        passes(lambda: signed_transactions.check(signed_transactions.split(raw)), LedgerError),
        passes(lambda: REFERENCE.check_signatures(body, signatures, ""), REFERENCE.Refused),
        passes(second, second_implementation.RefusedError),
    }
    return verdict


LIMITS = {name: getattr(DEFAULT_LIMITS, name) for name in dir(DEFAULT_LIMITS) if "max_" in name}


@pytest.mark.parametrize("count", [2, 3, 5, 6, 33, TRANSACTIONS_MAX])
def test_each_transaction_of_a_group_is_valid_alone(count: int):
    assert all(is_valid(*each) for each in group(count))


@pytest.mark.parametrize("count", [0, 1, TRANSACTIONS_MAX + 1])
def test_no_group_of_another_size_is_signed(count: int):
    with pytest.raises(ValueError, match="2 to 64"):
        group(count)


def altered(good: bytes) -> Iterator[bytes]:
    for position in range(len(good)):
        yield good[:position] + bytes([good[position] ^ 1]) + good[position + 1 :]
        yield good[:position]
    yield from (good[1:], good[1:65], good + bytes(32), good + b"\0")
    yield good[:65] + good[97:] + good[65:97]


def test_no_altered_signature_is_valid_although_the_good_one_is_remembered():
    (body, good), (other_body, other), *_ = group(4)
    assert is_valid(body, good)
    assert not any(is_valid(body, each) for each in altered(good))
    assert not is_valid(body, other)
    assert not is_valid(other_body, good)
    assert not is_valid(bodies(5)[4], good)


def test_a_bad_copy_that_comes_first_does_not_harm_the_good_one():
    body, good = group(7)[0]
    assert not is_valid(body, good[:1] + bytes(64) + good[65:])
    assert is_valid(body, good)


def test_a_remembered_root_does_not_count_for_another_key():
    body, good = group(2, ADMIN, GATEWAY)[0]
    assert is_valid(body, good, signature(body, GATEWAY.key))
    assert not is_valid(body, good, good)


@pytest.mark.parametrize(("depth", "valid"), [(0, False), (1, True), (6, True), (7, False)])
def test_a_path_has_one_to_six_hashes_whatever_the_author_signs(depth: int, valid: bool):
    (body,) = bodies(1)
    root = leaf_hash(transaction_id(body))
    for _ in range(depth):
        root = node_hash(bytes(32), root)
    signed = b"\x02" + ADMIN.key.sign(domains.SIGN_GROUP + root) + bytes(32 * depth)
    assert is_valid(body, signed) is valid


def test_a_path_does_not_show_the_id_of_another_transaction():
    (_, first), (second, _) = group(2)
    assert bytes(transaction_id(second)) not in first


def test_the_signature_of_a_root_is_checked_once_and_a_wrong_one_every_time():
    remembered = signed_group._verify_root
    remembered.cache_clear()
    for body, each in group(9):
        signed_group.verify_in_group(ADMIN.key.public_key, transaction_id(body), each)
        with refused(Code.BAD_SIGNATURE):
            signed_group.verify_in_group(bytes(keys.PUBLIC_KEY_SIZE), transaction_id(body), each)
    assert tuple(remembered.cache_info()) == (8, 1 + 9, 4096, 1)
