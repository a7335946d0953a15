"""The limits of a block: the number, bytes and work of its transactions."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain
from tests.support.ledger.wire import admit, create, delete, set_, update
from twinledger.core.execution.prepare import prepare
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS, RANGES, Limits
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.operations import parsed
from twinledger.core.twins.operations.registry import KINDS

CREATES_A_TWIN = parse(Chain().sign(create("a")), DEFAULT_LIMITS).work
BYTES = len(Chain().sign(create("a")))

ROOM_FOR_TWO = {
    "number": replace(DEFAULT_LIMITS, max_block_transactions=2),
    "bytes": replace(DEFAULT_LIMITS, max_block_bytes=3 * BYTES - 1, max_transaction_bytes=BYTES),
    "work": replace(DEFAULT_LIMITS, max_block_work=3 * CREATES_A_TWIN - 1),
}


def lenient(limits: Limits) -> Chain:
    """A chain with limits that no genesis file may have."""
    chain = Chain()
    chain.limit(limits)
    return chain


@pytest.mark.parametrize("limits", ROOM_FOR_TWO.values(), ids=ROOM_FOR_TWO)
def test_the_transactions_that_a_block_has_no_room_for_go_into_a_later_one(limits: Limits):
    chain = lenient(limits)
    transactions = [chain.sign(create(name)) for name in "abcd"]
    outcomes = [receipt.outcome for receipt in chain.append(*transactions)]
    assert outcomes == ["COMMITTED", "COMMITTED", "BLOCK_FULL", "BLOCK_FULL"]
    assert chain.newest.left_over == tuple(transactions[2:])
    assert len(chain.newest.consumed) == 2
    later = chain.append(*chain.newest.left_over)
    assert [receipt.outcome for receipt in later] == ["COMMITTED", "COMMITTED"]


def test_none_after_the_first_that_does_not_fit_is_executed_though_it_would_fit():
    chain = lenient(ROOM_FOR_TWO["work"])
    large = chain.sign(create("b"), create("c"), create("d"))
    (first, *others) = chain.append(chain.sign(create("a")), large, chain.sign(create("e")))
    assert first.committed
    assert [receipt.outcome for receipt in others] == [Code.BLOCK_FULL, Code.BLOCK_FULL]


def test_a_transaction_that_is_too_large_by_now_keeps_none_after_it_out():
    chain = Chain()
    large = chain.sign(*[create(f"t{number}") for number in range(500)])
    chain.limit(replace(DEFAULT_LIMITS, max_block_bytes=2_048, max_transaction_bytes=2_048))
    receipts = chain.append(large, chain.sign(create("a")))
    assert [receipt.outcome for receipt in receipts] == [Code.TOO_LARGE, "COMMITTED"]


def test_a_transaction_that_no_block_has_room_for_is_refused():
    chain = Chain()
    raw = chain.sign(update("a", *[set_(f"p{number}", 1) for number in range(100)]))
    work = parse(raw, DEFAULT_LIMITS).work
    for most, code in ((work, None), (work - 1, Code.TOO_LARGE)):
        limits = replace(DEFAULT_LIMITS, max_block_work=most)
        error = prepare(raw, limits, chain.genesis.chain_id).error
        assert (error.code if error else None) == code


def test_every_operation_fits_the_smallest_budget():
    authors = RANGES["max_authors"][1] * parsed._AUTHOR_WORK
    dearest = max(kind.work for kind in KINDS.values()) + parsed._TRANSACTION_WORK + authors
    assert dearest <= RANGES["max_block_work"][0]


def test_the_largest_value_can_be_deleted_under_the_smallest_budget():
    size = RANGES["max_transaction_bytes"][1]
    chain = lenient(replace(DEFAULT_LIMITS, max_transaction_bytes=size))
    assert chain.submit(create("a", set_("b", bytes(size - 1_000)))).committed
    chain.limit(replace(DEFAULT_LIMITS, max_block_work=RANGES["max_block_work"][0]))
    assert chain.submit(update("a", delete("b"))).committed


def test_the_page_of_formats_has_every_weight():
    page = "".join(each.read_text(encoding="utf-8") for each in Path("docs/formats").glob("*.md"))
    for name, kind in KINDS.items():
        assert f"| `{name}` | {kind.work:,} |" in page


def test_work_is_what_the_page_of_formats_says():
    chain = Chain()
    both = chain.sign(update("a", set_("b", 1), set_("b/c/d", 1)), create("e"), by=[UTILITY, MAKER])
    changes = 2 * 10 + 5 * 2 * (3 + 5)
    assert parse(both, DEFAULT_LIMITS).work == 40 + 105 + 40 + 10 * 2 * (1 + 2) + changes
    admin = admit("utility/b", UTILITY.key.public_key, Role.ADMIN)
    assert parse(chain.sign(admin), DEFAULT_LIMITS).work == 40 + 40 + 10 * 2 + 3_000
