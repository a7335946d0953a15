"""A buyer is told when the things that stay with a transfer could not be read."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from twinledger.client import Code, LedgerError, operations
from twinledger.client.approvals import kept_policy


def test_a_twin_whose_readers_cannot_be_read_is_named(monkeypatch):
    whole_policy = SimpleNamespace(partial=False, rules=(), sign_offs=())
    monkeypatch.setattr(kept_policy, "visible_policy", AsyncMock(return_value=whole_policy))
    failing = AsyncMock(side_effect=LedgerError(Code.CONNECTION_LOST))
    monkeypatch.setattr(kept_policy.PlainReads, "twin", failing)
    session, transfer = Mock(seconds=lambda _: 600), operations.Operation()
    transfer.transfer_twin.twin_id = "pump-7"
    (note,) = asyncio.run(kept_policy.kept_policy_warnings(session, [transfer]))
    assert "pump-7 stays with a transfer, and could not be read in full" in note
