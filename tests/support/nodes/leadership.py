"""Moves the leadership of a devnet to a chosen node."""

import time
from contextlib import suppress

from tests.support.nodes.accounts import one_leader
from tests.support.nodes.devnets import talking_to
from twinledger.client import LedgerError
from twinledger.devnet.layout import Layout

WITHIN_S = 120


async def make_leader(layout: Layout, name: str) -> None:
    """Makes the current leader hand over to this node."""
    deadline = time.monotonic() + WITHIN_S
    while (leader := await one_leader(layout)) != name:
        assert time.monotonic() < deadline
        entry = layout.node(leader)
        async with talking_to(layout, entry.client_address, f"{entry.member}/admin") as ledger:
            with suppress(LedgerError):  # it may have lost leadership; then retry
                await ledger.node(leader).transfer_leadership(name)
