"""The limits on an author's upload of a value, a file or a segment, before its transaction."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from twinledger.core.ledger.content.reference import STAGING_US_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.v1.content_service_pb2 import StageContentRequest
from twinledger.v1.segment_service_pb2 import StageSegmentRequest

MESSAGE_S: Final = 60.0
"""The deadline for each message of the author: enough for a chunk at 150 kbit/s."""
_COPIES: Final = 2
"""The default. One lost disk then loses nothing that was acknowledged."""
_CLOCK_SLACK_US: Final = 300_000_000
"""How far the author's clock may be ahead of this node's, for the longest staging."""


async def next_request[Request: (StageContentRequest, StageSegmentRequest)](
    requests: AsyncIterator[Request], part: str
) -> Request:
    """Returns the next message, which must have this part.

    Raises:
        LedgerError: BAD_REQUEST or REQUEST_TIMEOUT.
    """
    try:
        async with asyncio.timeout(MESSAGE_S):
            request = await anext(requests, None)
    except TimeoutError:
        raise LedgerError(Code.REQUEST_TIMEOUT, f"{MESSAGE_S:g} s") from None
    if request is None or request.WhichOneof("part") != part:
        raise LedgerError(Code.BAD_REQUEST, f"a {part} was expected next")
    return request


def require_expiry(expires_at_us: int, now_us: int) -> None:
    """Refuses a staging that has expired, or would last too long."""
    if not now_us < expires_at_us <= now_us + STAGING_US_MAX + _CLOCK_SLACK_US:
        raise LedgerError(Code.BAD_REQUEST, "a staging must expire within the next day")


def wanted_copies(wanted: int, holders: int) -> int:
    """Returns how many holders must have something that is staged; 0 asks for the default."""
    if wanted > holders:
        detail = f"{wanted} copies need as many members among the readers, and there are {holders}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return wanted or min(_COPIES, holders)
