"""The pool: bounded, each transaction once, fair, and nothing lost with a leader."""

import itertools
from collections import Counter
from contextlib import suppress

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import WORK_MAX, Pool

DEVICE = Account("maker", "maker/device")
OTHER = Account("maker", "maker/other")
ELSEWHERE = Account("utility", "utility/device")


def identity(number: int) -> TransactionId:
    return TransactionId(number.to_bytes(32, "big"))


def add(pool: Pool, number: int, account: Account = DEVICE, size: int = 10, work: int = 20) -> None:
    raw = number.to_bytes(4, "big").ljust(size, b"\0")
    pool.add(identity(number), raw, 1_000 + number, work, account)


def pool_of(count: int, *, size: int = 10) -> Pool:
    pool = Pool(max_transactions=1_000, max_bytes=1 << 20)
    for number in range(count):
        add(pool, number, size=size)
    return pool


def taken(pool: Pool, most: int = 1_000, size: int = 1 << 20, work: int = WORK_MAX) -> list[int]:
    return [int.from_bytes(each.id, "big") for each in pool.take(most, size, work)]


def fill(pool: Pool, account: Account, first: int, size: int = 10, work: int = 20) -> int:
    """Add transactions of an account until the pool refuses; return how many it took."""
    for number in itertools.count(first):
        try:
            add(pool, number, account, size, work)
        except LedgerError:
            return number - first
    raise AssertionError


def test_a_transaction_that_waits_already_is_not_counted_twice():
    pool = pool_of(1)
    add(pool, 0)
    assert len(pool) == 1
    assert pool.total_bytes == 10


def test_a_full_pool_refuses_with_a_delay():
    pool = Pool(max_transactions=100, max_bytes=1 << 20)
    brought = fill(pool, DEVICE, 0)
    with pytest.raises(LedgerError) as refused:
        add(pool, brought)
    assert refused.value.code is Code.POOL_FULL
    assert refused.value.retry_after_us > 0


@pytest.mark.parametrize(("size", "work"), [(10, 20), (50_000, 20), (10, 200_000)])
def test_whatever_an_identity_and_its_member_submit_others_have_room(size: int, work: int):
    pool = Pool(max_transactions=1_000, max_bytes=1 << 20)
    alone = fill(pool, DEVICE, 0, size, work)
    assert alone >= 5
    of_its_member = fill(pool, OTHER, 10_000, size, work)
    assert 0 < of_its_member < alone
    for number in range(100):
        fill(pool, Account("maker", f"device {number}"), 20_000 + 1_000 * number, size, work)
    assert fill(pool, ELSEWHERE, 200_000, size, work) >= alone // 2


def test_an_identity_that_keeps_a_pool_full_cannot_block_transactions_from_another_node():
    clock = itertools.count()
    pool = Pool(max_transactions=1_000, max_bytes=1 << 20, now_s=lambda: next(clock) * 1e-6)
    number = itertools.count(step=1_000)

    def refill() -> None:
        for each in range(20):
            fill(pool, Account("maker", each, "its-node"), next(number), work=20_000)

    refill()
    for _ in range(50):
        for block in pool.take(1_000, 1 << 20, 100_000):
            pool.remove(block.id)
        refill()
        with suppress(LedgerError):
            add(pool, next(number), Account("maker", "device", "other-node"), work=350_000)
            return
    raise AssertionError


def test_a_pool_that_many_parties_fill_holds_no_more_than_it_may():
    pool = Pool(max_transactions=100, max_bytes=1 << 20)
    for number in range(200):
        fill(pool, Account(number, number), 1_000 * number)
    assert len(pool) == 100


def test_a_transaction_that_is_a_large_part_of_the_pool_gets_in():
    pool = Pool(max_transactions=100, max_bytes=1_000)
    add(pool, 0, size=10)
    add(pool, 1, ELSEWHERE, size=900)
    assert len(pool) == 2


def test_a_batch_is_bounded_in_number_bytes_and_work_and_keeps_its_order():
    pool = pool_of(10)
    assert taken(pool, most=3) == [0, 1, 2]
    assert taken(pool, size=25) == [3, 4]
    assert taken(pool, work=50) == [5, 6]
    assert taken(pool) == [7, 8, 9]


def test_a_transaction_larger_than_the_bound_is_taken_alone():
    pool = pool_of(2, size=50)
    assert taken(pool, size=20) == [0]
    assert taken(pool, work=1) == [1]


def test_a_block_includes_an_honest_transaction_submitted_after_thousands_from_another():
    pool = Pool(max_transactions=20_000, max_bytes=64 << 20)
    fill(pool, DEVICE, 0)
    add(pool, 100_000, OTHER)
    add(pool, 200_000, ELSEWHERE)
    assert {100_000, 200_000} <= set(taken(pool, most=200))


def test_submitting_through_many_nodes_gains_no_larger_share_of_the_blocks():
    pool, numbers, ordered = Pool(1_000, 1 << 20), itertools.count(), Counter[Account]()
    through = [DEVICE._replace(through=node) for node in range(10)]
    for _ in range(100):
        for account in (*through, OTHER):
            with suppress(LedgerError):
                while True:
                    add(pool, next(numbers), account)
        for pending in pool.take(50, 1 << 20, WORK_MAX):
            ordered[pending.account] += 1
            pool.remove(pending.id)
    assert ordered[OTHER] >= 2_400
    assert min(ordered[each] for each in through) >= 50


def test_a_taken_transaction_is_not_pending_until_it_is_given_back():
    pool = pool_of(4)
    pool.take(3, 1_000, WORK_MAX)
    pool.requeue([identity(1), identity(2)], pool.leadership)
    assert taken(pool) == [1, 2, 3]
    assert not pool.waiting


def test_transactions_that_did_not_fit_a_block_are_pending_again():
    pool = pool_of(3)
    given = pool.take(3, 1_000, WORK_MAX)
    pool.remove(identity(0))
    pool.left_over([each.raw for each in given[1:]] + [b"never seen here"])
    assert taken(pool) == [1, 2]


def test_a_new_leader_is_given_everything_again():
    pool = pool_of(3)
    pool.follow((1, "a"))
    taken(pool)
    pool.follow((1, "a"))
    assert not pool.waiting
    pool.follow((2, "b"))
    assert taken(pool) == [0, 1, 2]


def test_a_settled_transaction_is_forgotten_with_its_bytes():
    pool = pool_of(2)
    pool.remove(identity(0))
    pool.remove(identity(0))
    assert len(pool) == 1
    assert pool.total_bytes == 10
    assert taken(pool) == [1]


def test_nothing_is_kept_of_settled_transactions():
    pool = pool_of(10)
    for number in range(10, 5_000):
        add(pool, number)
        pool.remove(identity(number - 10))
    assert len(pool._by_expiry) <= 2 * len(pool)
    for number in range(5_000):
        pool.remove(identity(number))
    assert (pool._by_expiry, pool._use.shares(), pool.total_bytes) == ([], {}, 0)


def test_a_transaction_expires_only_when_block_time_has_passed_its_expiry():
    pool = pool_of(3)
    assert [p.id for p in pool.expired(1_001)] == [identity(0)]
    assert len(pool) == 2
    assert list(pool.expired(1_001)) == []


def test_a_removed_transaction_does_not_expire_again():
    pool = pool_of(1)
    pool.remove(identity(0))
    assert list(pool.expired(5_000)) == []


LED = (1, "leader")


def refused_pool(*numbers: int) -> Pool:
    """A pool of five of one identity and one of another, of which the leader refused some."""
    pool = pool_of(5)
    add(pool, 9, OTHER)
    pool.follow(LED)
    assert set(taken(pool)) == {0, 1, 2, 3, 4, 9}
    pool.hold_back({identity(number): "POOL_FULL" for number in numbers}, LED)
    return pool


def test_transactions_refused_by_the_leader_wait_for_a_retry_and_keep_their_order():
    pool = refused_pool(2, 3, 4)
    add(pool, 5)
    add(pool, 10, OTHER)
    assert taken(pool) == [10]
    assert pool.try_again(2, 1_000) == 2
    add(pool, 6)
    assert taken(pool, most=1) == [2]
    pool.hold_back({identity(2): "POOL_FULL"}, LED)
    assert taken(pool) == []
    assert pool.try_again(10, 1_000) == 5
    assert taken(pool) == [2, 3, 4, 5, 6]


def test_few_large_transactions_are_retried_at_a_time_but_always_one():
    pool = refused_pool(0, 1, 2, 3, 4)
    assert pool.try_again(10, 25) == 2
    assert taken(pool) == [0, 1]
    assert pool.try_again(10, 1) == 1
    assert taken(pool) == [2]


def test_transactions_refused_by_the_leader_go_to_the_next_one_at_once():
    pool = refused_pool(0, 1)
    pool.follow((2, "another"))
    assert set(taken(pool)) == {0, 1, 2, 3, 4, 9}


def test_a_settled_transaction_is_not_retried():
    pool = refused_pool(0, 1, 2)
    pool.remove(identity(0))
    pool.try_again(1, 1_000)
    pool.remove(identity(1))
    assert taken(pool) == []
    assert pool.try_again(10, 1_000) == 1
    assert taken(pool) == [2]


def test_a_refusal_of_a_previous_leader_holds_nothing_back():
    pool = refused_pool()
    pool.follow((2, "another"))
    pool.hold_back({identity(0): "POOL_FULL"}, LED)
    assert set(taken(pool)) == {0, 1, 2, 3, 4, 9}


def test_a_leader_may_take_longer_for_transactions_in_a_fuller_pool():
    pool = pool_of(201)
    first, last = pool.get(identity(0)), pool.get(identity(200))
    assert first is not None
    assert last is not None
    assert (first.backlog_s, round(last.backlog_s)) == (0, 4)


def test_as_much_can_be_reserved_as_could_be_added_and_nothing_remains_of_it():
    pool = pool_of(0)
    parts = pool.reserve(DEVICE, [bytes(10)] * 1_000)
    assert len(parts) == fill(pool_of(0), DEVICE, 0)
    assert not pool.reserve(DEVICE, [bytes(10)])
    pool.release(DEVICE, sum(parts))
    assert pool._use.shares() == {}


def test_reserved_room_is_kept_when_others_fill_the_pool_but_not_for_a_costlier_transaction():
    pool = pool_of(0)
    part, *_ = pool.reserve(DEVICE, [bytes(10)] * 1_000)
    fill(pool, OTHER, 10_000)
    pool.release(DEVICE, part)
    with pytest.raises(LedgerError):
        pool.add(identity(1), bytes(10), 1_000, 20_000, DEVICE, part)
    pool.add(identity(1), bytes(10), 1_000, 20, DEVICE, part)


def test_a_caller_of_costly_transactions_reserves_only_as_many_as_will_be_added():
    pool = pool_of(0)
    fill(pool, DEVICE, 0, work=50_000)
    for number in taken(pool, most=3):
        pool.remove(identity(number))
    assert len(pool.reserve(DEVICE, [bytes(10)] * 100)) == 3
    for number in taken(pool):
        pool.remove(identity(number))
    assert len(pool.reserve(DEVICE, [bytes(10)] * 100)) == 100


def test_reserving_does_not_pass_a_node_that_is_in_line():
    pool = Pool(max_transactions=1_000, max_bytes=1 << 20, now_s=lambda: 0.0)
    add(pool, 0)
    with pytest.raises(LedgerError):
        add(pool, 1, OTHER._replace(through="other-node"), work=WORK_MAX // 2)
    assert not pool.reserve(DEVICE, [bytes(10)])


def test_blocks_are_filled_by_the_work_that_a_partys_rules_had_and_grow_again_without_it():
    pool = pool_of(240)
    pool.executed([(OTHER, 20, 980)])
    assert len(taken(pool, work=4_000)) == 4
    for _ in range(30):
        pool.executed([(DEVICE, 20, 0)])
    assert len(taken(pool, work=4_000)) == 200


@pytest.mark.parametrize("honest", [OTHER, ELSEWHERE])
def test_an_author_whose_rules_used_up_a_block_waits_for_the_others(honest: Account):
    pool = pool_of(100)
    block = pool.take(100, 1 << 20, WORK_MAX)
    pool.left_over([each.raw for each in block[2:]])
    pool.executed([(DEVICE, 40, 400_000)])
    for number in range(1_000, 1_020):
        add(pool, number, honest)
    assert taken(pool, 21, work=1 << 40) == [*range(1_000, 1_020), 2]


def test_a_leader_is_given_time_for_the_rules_of_the_waiting_party_up_to_a_full_pool():
    def backlog_s() -> float:
        assert pool.oldest is not None
        return pool.oldest.backlog_s

    pool = pool_of(0)
    pool.executed([(DEVICE, 20, WORK_MAX)])
    add(pool, 0)
    pool.executed([(ELSEWHERE, 20, WORK_MAX)])
    assert backlog_s() == 0
    for _ in range(3):
        pool.executed([(OTHER, WORK_MAX, 2 * WORK_MAX)])
        assert backlog_s() == 40


def test_removing_many_returns_those_that_were_pending_and_frees_their_room():
    pool = pool_of(3)
    add(pool, 3, ELSEWHERE)
    assert taken(pool, 1) == [0]
    removed = pool.remove(*map(identity, (3, 7, 0, 1)))
    assert [each.id for each in removed] == [identity(3), identity(0), identity(1)]
    assert (taken(pool), pool.total_bytes, pool.total_work) == ([2], 10, 20)
    assert set(pool._use.shares().values()) == {removed[0].part} == {pool._use.total}
    assert ELSEWHERE not in pool._use.latest_parts
