"""Stops a connector in the test's own process, at a chosen point of `dying_at`."""

from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

from tests.integration.connectors.outbox.dying_connector import dying_at, relay
from tests.support.nodes.device_plant import Plant
from twinledger.client import Code, LedgerError

BEFORE_SENDING, AFTER_SENDING = 4, 5
"""Points of `dying_at`: the transaction is on disk; the ledger has it, and the disk cannot tell."""


async def crashes(plant: Plant, folder: Path, twin: str, point: int) -> bool:
    die = Mock(side_effect=LedgerError(Code.OUTBOX_INVALID, "the test has stopped it"))
    with dying_at(point, die), suppress(LedgerError):
        await relay(plant.outbox(folder), twin, with_stray=False)
    return bool(die.called)
