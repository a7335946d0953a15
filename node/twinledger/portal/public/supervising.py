"""The mirror's side of the public server: starts it, restarts it, and fetches its proofs.

Whatever visitors do, all that reaches the mirror's event loop is a few questions a second.
"""

import asyncio
import logging
import os
import time
from pathlib import Path
from typing import Any, Final, NoReturn

from twinledger.client import proofs
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import SECOND_US
from twinledger.mirror import children
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading.mirror import Mirror, node_calls_per_second
from twinledger.portal.public import settings
from twinledger.portal.public.channel import LINE_BYTES_MAX, Channel
from twinledger.portal.web.limits import TokenBucket
from twinledger.system.backoff import repeat_with_backoff
from twinledger.system.rpc import cancel_and_wait

PROOFS_PER_S: Final = 2
PROOF_BURST: Final = 8
_ARGUMENTS: Final = ("-m", "twinledger.portal.public.process")
_FETCHING_S: Final = 5.0
_WATCH_S: Final = 0.5
_PAUSE_S_MIN: Final = 1.0
_PAUSE_S_MAX: Final = 60.0

_logger = logging.getLogger(__name__)


class Freshness:
    """Finds the latest time at which the mirror had everything that was certified.

    The time is that of the members' signatures, so it also stops if the node is cut off.
    """

    def __init__(self) -> None:
        self._confirmed = self._awaited = (0, 0)

    def confirmed(self, progress: Progress) -> tuple[int, int]:
        """Returns a height that the mirror has reached, and a time at which it was the newest."""
        node, height = progress.node, progress.height
        newest = self._awaited
        if node is not None and node.certified_height is not None:
            newest = node.certified_height, node.certified_at_s * SECOND_US
        # Under load the mirror never has the newest height, so it aims at one until it has that.
        for target in (self._awaited, newest):
            if height is not None and height >= target[0]:
                self._confirmed, self._awaited = target, newest
        return self._confirmed


class PublicServer:
    """The process that serves the public pages.

    Attributes:
        url: The beginning of their addresses; None while none is served.
        problem: The reason why no page is served although pages are published; or None.
    """

    def __init__(self, mirror: Mirror, folder: Path, database_url: str) -> None:
        self._mirror = mirror
        self._folder = folder
        self._database_url = database_url
        self._freshness = Freshness()
        self._proof_turns = TokenBucket(PROOF_BURST, 1 / PROOFS_PER_S)
        self.url: str | None = None
        self.problem: str | None = None

    async def run(self) -> NoReturn:
        """Keeps the process running once there are settings. Nothing that it does ends this."""
        await repeat_with_backoff(self._run_once, _PAUSE_S_MIN, _PAUSE_S_MAX)

    async def _run_once(self) -> bool:
        """Runs the process until it ends, and returns whether that took a long time."""
        while not os.path.lexists(self._folder / settings.FILE_NAME):  # noqa: ASYNC110, ASYNC240
            await asyncio.sleep(_WATCH_S)
        started_s = time.monotonic()
        try:
            reason = f"their process ended with status {await self._run_process()}"
        except Exception as error:  # noqa: BLE001 - the mirror must go on
            reason = f"their process failed: {error!r}"
        self._report(None, f"{reason}; it starts again in at most {_PAUSE_S_MAX:.0f} s")
        return time.monotonic() - started_s > _PAUSE_S_MAX

    async def _run_process(self) -> int:
        async with children.running("public server", _ARGUMENTS, LINE_BYTES_MAX) as child:
            await self._attend(Channel(child.reader, child.writer))
            return await child.status()

    async def _attend(self, channel: Channel) -> None:
        """Answers the process until it ends."""
        follower = self._mirror.follower
        await channel.send(
            folder=str(self._folder),
            database=self._database_url,
            identity=follower.identity,
            chain_id=follower.chain_id.hex(),
        )
        confirming = asyncio.create_task(self._keep_confirming(channel))
        try:
            while message := await channel.receive():
                if "keys" in message:
                    await channel.send(**await self._answer(message["height"], message["keys"]))
                else:
                    self._report(message["url"], message["problem"])
        finally:
            await cancel_and_wait(confirming)

    async def _keep_confirming(self, channel: Channel) -> NoReturn:
        while True:
            await channel.send(confirmed=self._freshness.confirmed(self._mirror.follower.progress))
            await asyncio.sleep(_WATCH_S)

    async def _answer(self, height: int, keys: dict[str, list[str]]) -> dict[str, Any]:
        mirror, identity = self._mirror, self._mirror.follower.identity
        await asyncio.sleep(self._proof_turns.wait_s(None))
        self._proof_turns.take(None)
        try:
            # Visitors get at most half of the calls that the mirror's users share.
            await asyncio.sleep(2 / await mirror.ask(identity, node_calls_per_second))
            async with mirror.at_node(identity) as ledger:
                question = proofs.parts(keys, at=height)
                proof = await ledger.prove(question, timeout_seconds=_FETCHING_S)
        except LedgerError as error:
            return {"error": error.code.value, "detail": error.detail}
        return {"proof": proof.raw.hex()}

    def _report(self, url: str | None, problem: str | None) -> None:
        problem = problem and f"No public page is served: {problem}"
        if problem and problem != self.problem:
            _logger.error("%s", problem)
        elif url and url != self.url:
            _logger.info("public pages are served at %s", url)
        self.url, self.problem = url, problem
