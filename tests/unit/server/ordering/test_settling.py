"""The outcomes that waiting submitters get once a block is executed."""

import asyncio
from typing import Any, cast
from unittest.mock import Mock

import pytest

from tests.support.execution.chain import Chain, signer
from tests.support.ledger.wire import create
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.transaction import assemble
from twinledger.core.ledger.wire import read_message
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.statuses import Expired, Outcome, Settled
from twinledger.server.ordering.submission import Submission
from twinledger.v1.transaction_pb2 import SignedTransaction


class Waiting:
    """A node's pool with one transaction, and somebody who waits for it."""

    def __init__(self, chain: Chain, raw: bytes) -> None:
        unused = cast("Any", None)
        notifier, self.heard = CommitNotifier[Outcome](0), list[Outcome]()
        self.pool = Pool(10, 1_000_000)
        self.submission = Submission(
            chain=unused,
            pool=self.pool,
            preparation=unused,
            notifier=notifier,
            proposer=unused,
            screening=Mock(),
            limits=lambda: DEFAULT_LIMITS,
            block_time_us=chain.now_us,
            current_refusal=unused,
            allowance=unused,
        )
        transaction = parse(raw, DEFAULT_LIMITS)
        self.pool.add(transaction.id, raw, transaction.expires_at_us, 1, Account("", ""))
        notifier.subscribe(transaction.id, self.heard.append)

    def executed(self, chain: Chain) -> list[Outcome]:
        asyncio.run(self.submission.executed(chain.newest))
        return self.heard


@pytest.fixture
def chain() -> Chain:
    return Chain()


def spoilt(raw: bytes) -> bytes:
    return assemble(read_message(SignedTransaction, raw).body, [bytes(64)])


def test_a_corrupted_copy_beside_the_good_one_settles_nothing(chain: Chain):
    good = chain.sign(create("a"))
    for copies in ([spoilt(good), good], [good, spoilt(good)]):
        fresh = Chain()
        waiting = Waiting(fresh, good)
        fresh.append(*copies)
        (outcome,) = waiting.executed(fresh)
        assert isinstance(outcome, Settled)
        assert (outcome.receipt.committed, outcome.index) == (True, copies.index(good))


def test_a_rejected_copy_alone_leaves_the_good_one_to_be_forwarded_again(chain: Chain):
    """The leader had the copy under its id, so it took no other, and now it has none."""
    good = chain.sign(create("a"))
    waiting = Waiting(chain, good)
    waiting.pool.take(1, 1_000, 1_000)
    assert not waiting.pool.waiting
    chain.append(spoilt(good))
    assert waiting.executed(chain) == []
    assert [each.raw for each in waiting.pool.take(1, 1_000, 1_000)] == [good]


def test_a_rejected_transaction_whose_id_stays_free_may_still_take_effect(chain: Chain):
    """Its id is free: some node may have it, and the identity may be admitted."""
    raw = chain.sign(create("a"), by=[signer("utility/stranger")])
    waiting = Waiting(chain, raw)
    chain.append(raw)
    (outcome,) = waiting.executed(chain)
    assert isinstance(outcome, LedgerError)
    assert outcome.code is Code.OUTCOME_UNKNOWN
    assert "UNKNOWN_SIGNER" in outcome.detail


def test_a_rejection_says_why(chain: Chain):
    chain.submit(create("a"))
    raw = chain.sign(create("a"))
    waiting = Waiting(chain, raw)
    chain.append(raw)
    (outcome,) = waiting.executed(chain)
    assert isinstance(outcome, Settled)
    assert outcome.refusal is not None
    assert (outcome.refusal.code, outcome.refusal.failed_operation) == ("TWIN_EXISTS", 0)


def test_a_transaction_in_a_block_after_its_expiry_is_expired(chain: Chain):
    raw = chain.sign(create("a"), expires_in_us=5)
    waiting = Waiting(chain, raw)
    chain.append(raw, time_us=chain.now_us + 6)
    assert waiting.executed(chain) == [Expired()]
