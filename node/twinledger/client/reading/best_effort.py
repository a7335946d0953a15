"""Reads that serve only a warning. They are unverified, and one that fails stops nothing."""

import asyncio
import logging
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.wording.phrases import listing

_SECONDS_MAX: Final = 10.0
_NAMED_MAX: Final = 5
_NAME_LENGTH_MAX: Final = 200

_logger = logging.getLogger(__name__)


@asynccontextmanager
async def best_effort(session: Session, timeout_seconds: float | None) -> AsyncIterator[None]:
    """Ends a block of reads if one fails, or after a third of a call's time."""
    try:
        async with asyncio.timeout(min(session.seconds(timeout_seconds) / 3, _SECONDS_MAX)):
            yield
    except (LedgerError, TimeoutError) as error:
        _logger.info("a warning may be missing, because a read failed: %r", error)


def abbreviated_list(names: Collection[str]) -> str:
    """Returns the first few of the names that a node gave, such that none can pose as advice."""
    first = [printable(name, _NAME_LENGTH_MAX) for name in sorted(names)[:_NAMED_MAX]]
    more = [f"{len(names) - len(first):,} more"] if len(names) > len(first) else []
    return listing(first + more).replace("`", "'")
