"""Admission of transactions: the checks, the accounts, and those that a block leaves over."""

import asyncio
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from scripts.benchmark.chain import ADMIN, TIME_US
from tests.support.client.looped import looped
from tests.support.node_parts.led import BEFORE, ME
from tests.support.node_parts.ordering import CALLER, world
from twinledger.consensus import EntryKind, Heartbeat, Index, NodeId, Term
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.proofs.building.sources import Location
from twinledger.server.ordering import submission as admission
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.statuses import Expired, TransactionLocator, Waiting


@looped
async def test_a_forwarded_forgery_uses_up_nothing_of_the_named_authors_quota(
    tmp_path: Path,
) -> None:
    with world(tmp_path) as here:
        forged = here.transaction("forged", replace(ADMIN, key=SigningKey.generate()))
        honest = here.transaction("honest")
        ((position, error),) = await here.submission.take_forwarded([forged, honest], NodeId("b"))
        assert (position, error.code) == (0, Code.UNKNOWN_SIGNER)
        assert here.parties(forged) == set()
        assert len(here.parties(honest)) == 1


@looped
async def test_another_node_can_forward_nothing_that_a_client_could_not(tmp_path: Path) -> None:
    """Whatever waits in the pools of others, the leader is judged by."""
    with world(tmp_path) as here:
        longest_s = here.chain.genesis.limits.max_lifetime_us // 1_000_000
        for lifetime_s in (-1, longest_s + 100):
            raw = here.transaction("a", lifetime_s=lifetime_s)
            ((_, by_client),) = await here.submission.submit([raw], CALLER)
            ((_, by_node),) = await here.submission.take_forwarded([raw], NodeId("b"))
            assert isinstance(by_client, LedgerError)
            assert by_node.code == by_client.code
        assert not len(here.node.pool)


@looped
async def test_only_a_later_block_says_that_a_transaction_never_takes_effect(
    tmp_path: Path,
) -> None:
    """Whoever sent it elsewhere before may then sign it anew. A clock says no more than no."""
    with world(tmp_path) as here:
        over = here.transaction("over", lifetime_s=-1)
        expires_at_us = parse(over, here.chain.genesis.limits).expires_at_us
        for newest_us, certain in ((expires_at_us, False), (expires_at_us + 1, True)):
            here.submission.block_time_us = newest_us
            ((_, status),) = await here.submission.submit([over], CALLER)
            assert isinstance(status, Expired if certain else LedgerError)


@looped
async def test_a_node_gives_no_outcome_for_transactions_that_expired_before_it_started(
    tmp_path: Path,
) -> None:
    """It may have begun with a snapshot, which has only the ids that are still needed."""
    with world(tmp_path) as here:
        over = here.transaction("over", lifetime_s=-9)
        started_us = parse(over, here.chain.genesis.limits).expires_at_us + 1
        later = replace(here.submission, block_time_us=started_us)
        later.block_time_us += 1
        ((_, status),) = await later.submit([over], CALLER)
        assert isinstance(status, LedgerError)
        assert status.code is Code.EXPIRED


@looped
async def test_a_node_judges_by_the_newest_block_when_that_is_ahead_of_its_clock(
    tmp_path: Path,
) -> None:
    """Most clocks were an hour ahead for one block, and are right again."""
    with world(tmp_path) as here:
        here.submission.block_time_us = time.time_ns() // 1000 + 3_600_000_000
        late, soon = here.transaction("late", lifetime_s=3_660), here.transaction("soon")
        (_, taken), (_, refused) = await here.submission.submit([late, soon], CALLER)
        assert isinstance(taken, Waiting)
        assert isinstance(refused, Expired)


@looped
async def test_a_refusal_counts_only_when_this_nodes_own_checks_refuse_too(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        right, over = here.transaction("right"), here.transaction("over", lifetime_s=-1)
        outcomes: list[Any] = []
        for raw in (right, over):
            known = parse(raw, here.chain.genesis.limits).id
            here.node.pool.add(known, raw, 1 << 60, 20, CALLER)
            here.node.notifier.subscribe(known, outcomes.append)
        await here.submission.recheck_refused(here.node.pool.take(2, 10_000, 10_000))
        # Other nodes have had it, so it may be on its way into a block.
        assert [outcome.code for outcome in outcomes] == [Code.OUTCOME_UNKNOWN]
        assert "EXPIRED" in outcomes[0].detail
        assert len(here.parties(right)) == 1
        assert not here.parties(over)


@looped
async def test_a_new_leader_refuses_nothing_before_it_knows_all_earlier_blocks(
    tmp_path: Path,
) -> None:
    """One of them may hold it, and the follower would tell its client that it came to nothing."""
    with world(tmp_path) as here:
        here.node.take_block(b"of the leader before")
        here.node.lead()
        over = here.transaction("over", lifetime_s=-1)
        handed = asyncio.create_task(here.submission.take_forwarded([over], NodeId("b")))
        for height in range(here.node.core.last_index):
            here.node.execute(height)
            await asyncio.sleep(0)
        assert not handed.done()
        here.node.execute(here.node.core.last_index)
        assert len(await handed) == 1


@looped
async def test_an_identity_that_fills_its_room_at_a_leader_keeps_none_of_other_nodes_out(
    tmp_path: Path,
) -> None:
    with world(tmp_path) as here:
        many = await here.submission.submit([here.transaction(f"d{n}") for n in range(99)], CALLER)
        (refused, *_) = [each for _, each in many if isinstance(each, LedgerError)]
        assert refused.code == Code.POOL_FULL
        for node in ("b", "c"):
            brought = [here.transaction(f"through-{node}")]
            assert await here.submission.take_forwarded(brought, NodeId(node)) == []


@looped
async def test_a_copy_is_taken_when_a_follower_saw_first_that_another_did_not_count(
    tmp_path: Path,
) -> None:
    """Else it was passed over for the one that was about to go, and the leader was blamed."""
    with world(tmp_path) as here:
        copy, node = here.transaction("a"), here.node
        known = parse(copy, here.chain.genesis.limits).id
        node.pool.add(known, b"another copy", 1 << 60, 20, Account("utility", "device"))
        node.take_block(b"another copy")
        node.replica.step(Heartbeat(BEFORE, ME, Term(1), Index(1), 1))
        handed = asyncio.create_task(here.submission.take_forwarded([copy], NodeId("b")))
        await asyncio.sleep(0)
        node.execute(1, known)
        assert await handed == []
        waiting = node.pool.get(known)
        assert waiting is not None
        assert waiting.raw == copy


@looped
async def test_transactions_left_over_by_a_block_are_pending_again_and_get_no_answer(
    tmp_path: Path,
) -> None:
    with world(tmp_path) as here:
        raws = [here.transaction(name) for name in "abc"]
        outcomes: list[Any] = []
        for transaction_id, _ in await here.submission.submit(raws, CALLER):
            here.node.notifier.subscribe(transaction_id, outcomes.append)
        here.node.pool.take(3, 10_000, 10_000)
        assert not here.node.pool.waiting
        (whole,) = here.chain.extend([(EntryKind.BLOCK, encode_body(TIME_US, raws))])
        first = replace(whole, refusals=whole.refusals[:1], left_over=tuple(raws[1:]))
        await here.submission.executed(first)
        assert len(outcomes) == 1
        assert [each.raw for each in here.node.pool.take(3, 10_000, 10_000)] == raws[1:]


@looped
async def test_nothing_is_kept_of_a_transaction_that_is_not_pending(tmp_path: Path) -> None:
    with world(tmp_path) as here:
        full = LedgerError(Code.POOL_FULL)
        here.submission.current_refusal = lambda: full
        ((_, standing),) = await here.submission.submit([here.transaction("refused")], CALLER)
        assert standing is full
        assert not here.submission.preparation._kept
        here.submission.current_refusal = lambda: None
        waits = here.transaction("waits")
        await here.submission.submit([waits, b"no transaction"], CALLER)
        assert list(here.submission.preparation._kept) == [waits]


@looped
async def test_a_batch_is_looked_up_beside_the_loop_and_misses_no_block_executed_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the transaction would wait in the pool for a block that has passed."""
    with world(tmp_path) as here:
        raws, loop = [here.transaction(name) for name in "abc"], asyncio.get_running_loop()
        store = here.chain.stores.chain
        now_us, read = time.time_ns() // 1000, store.locations

        async def execute() -> None:
            (block,) = here.chain.extend([(EntryKind.BLOCK, encode_body(now_us, raws[:1]))])
            await here.submission.executed(block)

        def overtaken(ids: Any) -> Any:
            locations = read(ids)
            asyncio.run_coroutine_threadsafe(execute(), loop).result(timeout=30)
            return locations

        monkeypatch.setattr(store, "locations", overtaken)
        monkeypatch.setattr(store, "may_hold", lambda *_: True)
        statuses = [status for _, status in await here.submission.submit(raws, CALLER)]
        assert statuses == [Location(1, 0), Waiting(), Waiting()]


@looped
async def test_a_transaction_that_is_executed_while_its_batch_is_admitted_is_not_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "ADMITTED_AT_ONCE", 1)
    with world(tmp_path) as here:
        raws = [here.transaction(name) for name in "abcd"]
        submitting = asyncio.create_task(here.submission.submit(raws, CALLER))
        while not len(here.node.pool):  # noqa: ASYNC110 - it must see the very next turn
            await asyncio.sleep(0)
        body = encode_body(time.time_ns() // 1000, raws[:1])
        await here.submission.executed(*here.chain.extend([(EntryKind.BLOCK, body)]))
        assert [status for _, status in await submitting] == [Location(1, 0), *[Waiting()] * 3]


@looped
async def test_only_a_repeated_transaction_is_looked_up_on_the_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with world(tmp_path) as here:
        store, raws = here.chain.stores.chain, [here.transaction(name) for name in "abc"]
        body = encode_body(time.time_ns() // 1000, raws[:1])
        await here.submission.executed(*here.chain.extend([(EntryKind.BLOCK, body)]))
        counts, read = list[int](), store.locations
        monkeypatch.setattr(store, "locations", lambda ids: counts.append(len(ids)) or read(ids))
        statuses = [status for _, status in await here.submission.submit(raws, CALLER)]
        assert (statuses, counts) == ([Location(1, 0), Waiting(), Waiting()], [1])


@looped
async def test_a_lookup_keeps_nothing_of_a_block_but_its_own_transactions(tmp_path: Path) -> None:
    """A thousand open lookups each held a copy of every block."""
    with world(tmp_path) as here:
        locating = TransactionLocator(here.chain.stores.chain)
        own, other = TransactionId(b"o" * 32), TransactionId(b"x" * 32)
        async with locating.following({own: 2**62}) as locations:
            locating.executed(7, [(other, 0), (own, 1)])
        assert locations == {own: Location(7, 1)}
