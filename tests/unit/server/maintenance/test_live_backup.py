"""A running node confirms that it has the newest block before it is backed up."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from tests.support.client.looped import looped
from twinledger.server.maintenance.live_backup import _catch_up


@looped
async def test_a_backup_waits_for_the_height_that_the_leader_has_reached():
    ledger = AsyncMock()
    ledger.GetReadHeight.return_value = SimpleNamespace(height=7)
    node: Any = SimpleNamespace(ledger=ledger, endpoint=SimpleNamespace(name="a-1"))
    assert await _catch_up(node) == ""
    assert ledger.GetHead.await_args.args[0].min_height == 7
