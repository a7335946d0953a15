"""Keeps a connection or a child process going, with growing pauses after its failures.

tenacity repeats a call, and sleeps in between. A pause that is not such a sleep is computed where
it is used: one that a peer's greeting ends, that depends on the error, that is kept for each of
many subjects, or that is measured by the ledger's clock.
"""

import asyncio
from collections.abc import Awaitable, Callable
from operator import not_
from typing import NoReturn

from tenacity import AsyncRetrying, retry_if_result, wait_exponential


async def repeat_with_backoff(
    attempt: Callable[[], Awaitable[bool]], pause_s_min: float, pause_s_max: float
) -> NoReturn:
    """Runs `attempt` again and again, until it raises.

    Args:
        attempt: A coroutine function. It returns whether it worked for a while before it ended.
        pause_s_min: The pause after an attempt that worked, and after the first that did not.
        pause_s_max: The limit of the pause, which doubles with each further failure.
    """
    until_it_works = AsyncRetrying(
        retry=retry_if_result(not_), wait=wait_exponential(pause_s_min, pause_s_max)
    )
    while True:
        await until_it_works(attempt)
        await asyncio.sleep(pause_s_min)
