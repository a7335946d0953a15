"""Warnings about the readers of a new version."""

from unittest.mock import AsyncMock, Mock

from tests.support.client.looped import looped
from twinledger.cli.content.warnings import put_warnings
from twinledger.client import operations


@looped
async def test_a_reader_that_was_taken_over_and_has_left_is_named():
    state = Mock(consortium=Mock(member={"utility": Mock()}.get))
    ledger = Mock(consortium=AsyncMock(return_value=state))
    readers = ["member:maker", "member:utility"]
    put = operations.put_content("pump-7", "reported/price", bytes(32), readers)
    (warning,) = await put_warnings(ledger, "pump-7", [put], ())
    assert warning.startswith("maker has left")
