"""The order of holders and of items in one fetch; ``retry_queue`` decides when it is tried again.

A holder may be down, slow or lying. Nothing is stored before it is checked, so that costs only
time: the next holder is asked, and the one that failed is asked last from then on.
"""

import random
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import nullcontext
from enum import Enum, auto
from typing import Final

from twinledger.core.ledger.names import MemberName
from twinledger.server.replication.channels import HolderChannels, Lane

FAILURES_MAX: Final = 8
"""Once failures exceed successes by this much, a group's other items wait for the next attempt."""


class Attempt(Enum):
    """The outcome of asking one holder for an item."""

    COMPLETE = auto()
    TURN_OVER = auto()
    """The holder was still sending. It may continue after the others have had a turn."""
    FAULTY = auto()
    """The holder did not send what it should have. It is asked last from now on."""
    UNAVAILABLE = auto()
    """The item did not arrive, but the holder is not blamed for that."""


async def fetch_from_holders(
    channels: HolderChannels,
    holders: Iterable[MemberName],
    ask: Callable[[MemberName], Awaitable[Attempt]],
    *,
    author: str,
    lane: Lane | None,
) -> bool:
    """Asks holders in turn, and returns whether one has sent the whole item.

    Among equally reliable holders, the `author`'s member is asked first, because it had the item
    first. Without a `lane`, the fetch overtakes those that wait.
    """
    author_first = sorted(holders, key=lambda member: member != author)
    waiting = deque(channels.reliable_first(author_first))
    while waiting:
        holder = waiting.popleft()
        async with nullcontext() if lane is None else channels.lane(holder, lane):
            attempt = await ask(holder)
        if attempt is Attempt.COMPLETE:
            return True
        if attempt is Attempt.TURN_OVER:
            waiting.append(holder)
        elif attempt is Attempt.FAULTY:
            channels.failed(holder)
    return False


async def fetch_missing[Item](
    items: Sequence[Item], fetch: Callable[[Item], Awaitable[bool]]
) -> int:
    """Fetches a group's items until too many have failed, and returns how many have arrived.

    The order is random, so that items which no holder has any more do not hide the others.
    """
    arrived = failed = 0
    for item in random.sample(items, len(items)):
        if await fetch(item):
            arrived += 1
        else:
            failed += 1
        if failed - arrived >= FAILURES_MAX:
            break
    return arrived
