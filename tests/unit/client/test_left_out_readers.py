"""Warnings about the readers of a new version."""

from unittest.mock import AsyncMock, Mock

from tests.support.client.looped import looped
from twinledger.client import operations
from twinledger.client.plans.consequences.readers import left_out


@looped
async def test_a_reader_that_was_taken_over_and_has_left_is_named():
    state = Mock(consortium=Mock(member={"utility": Mock()}.get))
    session = Mock(read=AsyncMock(return_value=state), seconds=lambda _: 30)
    readers = ["member:maker", "member:utility"]
    put = operations.put_content("pump-7", "reported/price", bytes(32), readers)
    (warning,) = await left_out(session, [put], "utility", None)
    assert warning.startswith("maker is not in the consortium")
