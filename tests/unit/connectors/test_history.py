"""A forgotten transaction counts as expired only on proof: then its readings are signed anew."""

import asyncio
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.execution.transactions import signed
from tests.support.ledger.refusals import refused
from twinledger.client import Code, Expired, LedgerError
from twinledger.connectors.history import settled_height
from twinledger.connectors.store import Pending

EXPIRY_US, HEAD = 1_000, 9
PENDING = Pending(Mock(id=b"ours", raw=signed(), expires_at_us=EXPIRY_US), 3, [Mock(twin="pump")])


def forgetful_ledger(
    *, block_time_us: int = EXPIRY_US + 1, twin_height: int = HEAD, withheld: bool = False
) -> Mock:
    """Its clock is past the expiry, and the twin's only update is another transaction's."""

    async def history(_twin_id: str, after_version: int) -> AsyncIterator[Mock]:
        origin = Mock(height=5, transaction_id=b"another", block_time_us=EXPIRY_US)
        for update in [Mock(withheld=withheld, origin=origin)][after_version:]:
            yield update

    def relay(transaction: Mock, *_: object) -> None:
        # Any other transaction is to make a block. Its expiry says nothing about ours.
        raise LedgerError(Code.OUTCOME_UNKNOWN) if transaction.id == b"ours" else Expired("")

    return Mock(
        now_us=2 * EXPIRY_US,
        _writer=Mock(relay=AsyncMock(side_effect=relay), sender=Mock(sign=AsyncMock())),
        head=AsyncMock(return_value=Mock(header=Mock(height=HEAD, time_us=block_time_us))),
        twins=Mock(
            get=AsyncMock(return_value=Mock(height=twin_height, version=1)), history=history
        ),
    )


def test_it_has_expired_if_the_whole_history_lacks_it():
    with pytest.raises(Expired):
        asyncio.run(settled_height(forgetful_ledger(), PENDING))


def test_it_may_still_take_effect_until_a_block_is_later_than_its_expiry():
    with refused(Code.OUTCOME_UNKNOWN):
        asyncio.run(settled_height(forgetful_ledger(block_time_us=EXPIRY_US), PENDING))


def test_the_history_of_a_node_that_is_behind_decides_nothing():
    with refused(Code.HEIGHT_NOT_REACHED):
        asyncio.run(settled_height(forgetful_ledger(twin_height=HEAD - 1), PENDING))


def test_a_withheld_update_may_be_its_own():
    with refused(Code.READING_UNCERTAIN):
        asyncio.run(settled_height(forgetful_ledger(withheld=True), PENDING))


def test_the_nodes_are_asked_again_once_block_time_has_passed_its_expiry():
    ledger = forgetful_ledger(withheld=True)
    ledger._writer.relay.side_effect = [LedgerError(Code.EXPIRED), Expired("")]
    with pytest.raises(Expired):
        asyncio.run(settled_height(ledger, PENDING))
