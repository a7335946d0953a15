"""Reads that serve only a warning. They are one node's word, and one that fails stops nothing."""

import asyncio
import logging
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from difflib import get_close_matches
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.reading import twin_requests
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.inputs.findings import Finding
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.limits import DAY_US
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import listing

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


def some(names: Collection[str]) -> str:
    """Returns the first few of the names that a node gave, such that none can pose as advice."""
    first = [printable(each, _NAME_LENGTH_MAX) for each in sorted(names)[:_NAMED_MAX]]
    more = [f"{len(names) - len(first):,} more"] if len(names) > len(first) else []
    return listing(first + more).replace("`", "'")


async def warn_if_no_series(session: Session, twin_id: str, series: str) -> None:
    """Warns if a series that reads as empty does not exist."""
    async with best_effort(session, None):
        twin = await PlainReads(session).twin(twin_id, None)
        names = [each.name for each in twin.series]
        names += [each.name for each in twin.private_series if each.name not in names]
        if series in names:
            return
        if series in twin.reported:
            text = (
                f"{series} is a property of {twin_id}, not a series: its values are in the history."
            )
        elif await _was_corrected(session, twin_id, series):
            text = f"All samples of {series} of {twin_id} were withdrawn."
        else:
            text = f"{twin_id} has no series {series}; it has {some(names) or 'none'}"
            text += " that you may read." if twin.partial else "."
            if len(names) > _NAMED_MAX and (near := get_close_matches(series, names, n=1)):
                text += f" Did you mean {some(near)}?"
        warn([Finding("NO_SUCH_SERIES", text, twin=twin_id, name=series)])


async def _was_corrected(session: Session, twin_id: str, series: str) -> bool:
    """Asks the totals, which stay when a series leaves its twin with its last sample."""
    tomorrow_us = (session.time.now_us // DAY_US + 1) * DAY_US
    with suppress(LedgerError):
        request = twin_requests.totals(twin_id, series, 0, tomorrow_us)
        return any(each.corrections for each in await PlainReads(session).totals(request, None))
    return False
