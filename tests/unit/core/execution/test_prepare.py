"""The checks of a transaction that need no state."""

import pytest

from tests.support.execution.chain import START_US, UTILITY, Chain
from tests.support.execution.transactions import BAD
from tests.support.ledger.wire import create
from twinledger.core.execution.prepare import prepare
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.transaction import assemble, sign

CHAIN = bytes(32)
RAW = sign(CHAIN, [UTILITY], [create("a")], START_US, bytes(16))


def test_a_right_transaction_is_prepared_without_an_error():
    prepared = prepare(RAW, DEFAULT_LIMITS, CHAIN)
    assert (prepared.raw, prepared.error) == (RAW, None)
    assert prepared.transaction == parse(RAW, DEFAULT_LIMITS)


@pytest.mark.parametrize(("raw", "code"), BAD.values(), ids=BAD)
def test_a_malformed_transaction_is_prepared_with_its_error(raw: bytes, code: Code):
    prepared = prepare(raw, DEFAULT_LIMITS, CHAIN)
    assert prepared.raw is raw
    assert prepared.transaction is None
    assert prepared.error is not None
    assert prepared.error.code is code


def test_a_bad_signature_is_an_error_of_a_readable_transaction():
    raw = assemble(parse(RAW, DEFAULT_LIMITS).body, [bytes(64)])
    prepared = prepare(raw, DEFAULT_LIMITS, CHAIN)
    assert prepared.transaction is not None
    assert prepared.error is not None
    assert prepared.error.code is Code.BAD_SIGNATURE


def test_another_chains_signatures_are_not_even_checked():
    forged = assemble(parse(RAW, DEFAULT_LIMITS).body, [bytes(64)])
    prepared = prepare(forged, DEFAULT_LIMITS, b"o" * 32)
    assert prepared.error is not None
    assert prepared.error.code is Code.WRONG_CHAIN


def test_an_error_keeps_no_frames_alive():
    error = prepare(b"garbage", DEFAULT_LIMITS, CHAIN).error
    assert error is not None
    assert error.__traceback__ is None


def test_preparing_for_the_wrong_chain_does_not_let_it_in_here():
    chain = Chain()
    (receipt,) = chain.append(RAW)
    assert receipt.outcome == "WRONG_CHAIN"
