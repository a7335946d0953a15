"""Feeds a pipeline from the items of `submit_many`, which are signed in groups as they come."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Iterable

from twinledger.client.connection.failures import cancel_and_wait
from twinledger.client.sending.pipeline import Pipeline
from twinledger.client.sending.signing import Draft, sign_together
from twinledger.client.sending.transactions import SignedTransaction, TransactionInput
from twinledger.client.sending.window import TransactionResult
from twinledger.ledger.trees.signed_group import TRANSACTIONS_MAX

Items = Iterable[TransactionInput] | AsyncIterable[TransactionInput]


async def results_of(pipeline: Pipeline, items: Items) -> AsyncGenerator[TransactionResult, None]:
    """Feeds `items` into the pipeline, and yields each result when known, in any order.

    An error of the source or of a key is raised after the results of all that was sent.

    Raises:
        LedgerError: nothing can be sent at all.
    """
    async with pipeline:
        feeder = _Feeder(pipeline, items)
        try:
            while results := await pipeline.take():
                for result in results:
                    yield result
            if feeder.signing_error is not None:
                raise feeder.signing_error
            await feeder.task
        finally:
            # Its error has been raised above, or the caller has gone away.
            await cancel_and_wait(feeder.task)


class _Feeder:
    """Reads items until they fill a group or the source makes it wait, and then adds them."""

    def __init__(self, pipeline: Pipeline, items: Items) -> None:
        self._pipeline = pipeline
        self._waiting: list[Draft | SignedTransaction] = []
        self._room = 0
        self.signing_error: Exception | None = None
        self.task = asyncio.create_task(self._read(items))
        # This runs after `_add_waiting`, which was scheduled before the task ended.
        self.task.add_done_callback(lambda _: pipeline.end())

    async def _read(self, items: Items) -> None:
        if isinstance(items, AsyncIterable):
            async for item in items:
                await self._take(item)
        else:
            for item in items:
                await self._take(item)

    async def _take(self, item: TransactionInput) -> None:
        if not self._waiting:
            await self._pipeline.wait_room()
            self._room = min(self._pipeline.room, TRANSACTIONS_MAX)
            asyncio.get_running_loop().call_soon(self._add_waiting)
        self._waiting.append(self._pipeline.draft(item))
        if len(self._waiting) == self._room:
            await asyncio.sleep(0)

    def _add_waiting(self) -> None:
        waiting, self._waiting = self._waiting, []
        try:
            self._pipeline.add(sign_together(waiting))
        except Exception as error:  # noqa: BLE001 - a key that is kept elsewhere may fail
            self.signing_error = error
            self.task.cancel()
