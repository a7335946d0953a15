"""The work of rules is bounded for an expression, a transaction and a block."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, Chain
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import create, set_, update
from twinledger.core.ledger.block import PAYLOAD_BYTES_MAX
from twinledger.core.ledger.limits import DEFAULT_LIMITS, WIDEST_LIMITS
from twinledger.core.ledger.receipt import encode_refusals
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.system.credentials.channels import ANSWER_BYTES_MAX

TOUCH = update("pump", set_("x", 1))


@pytest.fixture
def chain() -> Chain:
    """A block has work of 20,000, so the rules of a transaction have 10,000."""
    chain = Chain(replace(DEFAULT_LIMITS, max_block_work=20_000))
    assert chain.submit(create("pump", set_("text", "x" * 48_000), model=MODEL)).committed
    return chain


@pytest.mark.parametrize("kind", ["require {}", "derive y = {}", "when {} then raise high"])
def test_an_expression_over_its_steps_rejects_the_transaction(kind: str):
    chain = Chain()
    chain.submit(create("pump", set_("items", list(range(100))), model=MODEL))
    adopt(chain, kind.format("items.all(a, items.all(b, a + b >= 0))"))
    assert chain.outcome(TOUCH) == "RULE_TOO_COSTLY"


def test_reading_a_large_value_is_work_however_often_it_was_read_before(chain: Chain):
    adopt(chain, "require has(reported.text)", "one")
    assert chain.outcome(TOUCH) == "COMMITTED"
    adopt(chain, "require has(reported.text)", "two")
    assert chain.outcome(TOUCH) == "RULE_TOO_COSTLY"


def test_a_firing_over_the_limit_rejects_the_transaction_and_is_no_refused_firing(chain: Chain):
    adopt(chain, "when x == 1 then set y = text")
    assert chain.outcome(TOUCH) == "RULE_TOO_COSTLY"


def test_a_large_rule_costs_each_transaction_the_same_whether_it_is_cached_or_not(chain: Chain):
    adopt(chain, f'when x == 2 then set y = "{"y" * 4_000}"')  # about 600, and 200 for the update
    results = chain.append(*[chain.sign(TOUCH) for _ in range(30)])
    assert sum(each.committed for each in results) in range(23, 27)


@pytest.mark.parametrize("outcome", ["COMMITTED", "RULE_VIOLATED"])
def test_a_block_whose_work_is_used_up_leaves_the_rest_for_the_next(chain: Chain, outcome: str):
    adopt(chain, f"require has(reported.text) == {str(outcome == 'COMMITTED').lower()}")
    raws = [chain.sign(TOUCH) for _ in range(6)]
    assert [each.outcome for each in chain.append(*raws)] == [outcome] * 4 + ["BLOCK_FULL"] * 2
    assert chain.newest.left_over == tuple(raws[4:])
    assert [each.outcome for each in chain.append(*raws[4:])] == [outcome] * 2


def test_the_receipts_of_rules_fit_a_proof_and_a_message_under_the_widest_limits():
    """Else a proven watch, or every mirror, would stop at such a block for ever."""
    chain, ids = Chain(), [str(number).ljust(128, "t") for number in range(20)]
    chain.submit(*[create(twin_id, model=MODEL) for twin_id in ids])
    without_rules = len(chain.newest.receipts[0])
    forbidden = ".".join(["p" * 64] * 7)  # a failure has the most bytes for its work
    adopt(chain, f"when {forbidden} then raise high", "r" * 48, by=MAKER)
    chain.submit(*[update(twin_id, set_("x", 1)) for twin_id in ids])
    block = chain.newest
    assert len(block.refusals) == len(ids)
    times = WIDEST_LIMITS.max_block_work * 1.5 / block.work[0].rules
    longer_member = len(ids) * 64
    receipts = (len(block.receipts[0]) - without_rules + longer_member) * times
    refusals = (len(encode_refusals(block.refusals)) + longer_member) * times
    assert PAYLOAD_BYTES_MAX + receipts < MAX_BYTES
    assert PAYLOAD_BYTES_MAX + receipts + refusals < ANSWER_BYTES_MAX
