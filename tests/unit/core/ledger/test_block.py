"""Block bodies: what a log entry's payload means."""

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.block import (
    EMPTY,
    PAYLOAD_BYTES_MAX,
    TRANSACTIONS_MAX,
    BlockBody,
    encode_body,
)
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import RANGES

UNKNOWN_FIELD = bytes.fromhex("980601")  # field 99, a varint


def test_a_body_comes_back():
    body = BlockBody(5, (b"one", b"", b"two"))
    assert BlockBody.decode(body.encode()) == body


def test_an_empty_payload_is_an_empty_block():
    assert BlockBody.decode(b"") == EMPTY


BAD = {
    "garbage": (b"\xff\xff", Code.MALFORMED),
    "an unknown field": (encode_body(5, [b"x"]) + UNKNOWN_FIELD, Code.UNKNOWN_FIELD),
    "too many transactions": (encode_body(5, [b""] * (TRANSACTIONS_MAX + 1)), Code.TOO_LARGE),
    "too many bytes": (encode_body(5, [bytes(PAYLOAD_BYTES_MAX)]), Code.TOO_LARGE),
}


@pytest.mark.parametrize(("payload", "code"), BAD.values(), ids=BAD)
def test_an_invalid_body_is_refused_and_counts_as_an_empty_one(payload: bytes, code: Code):
    with refused(code):
        BlockBody.decode(payload)
    assert BlockBody.decode_or_empty(payload) == EMPTY


def test_a_block_as_large_as_any_limits_allow_is_read():
    count, size = RANGES["max_block_transactions"][1], RANGES["max_block_bytes"][1]
    transactions = (bytes(size // count),) * count
    payload = encode_body(2**63 - 1, transactions)
    assert BlockBody.decode(payload).transactions == transactions
