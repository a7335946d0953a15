"""Models are packed into transactions that the ledger's limits accept, whichever limit binds."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import Chain
from tests.support.twins.build import model
from twinledger.client.models import packed
from twinledger.client.operations import register_model
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.signing import sign_transaction
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.system.credentials.identity import Identity
from twinledger.v1.model_pb2 import Model


def described(number: int, length: int) -> Model:
    message = model(f"dtmi:utility:M{number};1")
    message.labels.description.add(language="en", text="x" * length)
    return message


@pytest.mark.parametrize(
    "limit", [{"max_operations": 4}, {"max_transaction_bytes": 32_768}, {"max_block_work": 20_000}]
)
def test_each_transaction_is_accepted_and_would_not_be_with_one_more_model(limit: dict[str, int]):
    limits = replace(DEFAULT_LIMITS, **limit)
    batches = list(packed([described(number, 3_000) for number in range(30)], limits))
    chain = Chain(limits)
    assert chain.outcome(*batches[0], batches[1][0]) != "COMMITTED"
    assert {chain.outcome(*batch) for batch in batches} == {"COMMITTED"}
    assert sum(map(len, batches)) == 30


def test_a_model_that_fits_no_transaction_is_named_with_the_limit():
    limits = replace(DEFAULT_LIMITS, max_transaction_bytes=32_768)
    with pytest.raises(LedgerError, match="M1;1 exceeds this ledger's max_transaction_bytes"):
        list(packed([described(0, 10), described(1, 40_000)], limits))


def test_a_full_transaction_of_the_longest_named_author_is_within_the_limit():
    author = Identity("m" * 64 + "/" + "n" * 64, SigningKey.generate())
    operation = register_model(described(0, 20_000))
    raw = sign_transaction(bytes(32), [author], [operation], 2**62).raw
    envelope = len(raw) - Cost.of(operation, DEFAULT_LIMITS).size
    assert envelope + Room.of(DEFAULT_LIMITS).size <= DEFAULT_LIMITS.max_transaction_bytes
