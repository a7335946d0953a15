"""Takes the readings of a node's growth, and counts the bytes of each writer."""

import asyncio
import random
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NoReturn

from twinledger.core.execution.results import Execution
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.metrics import growth
from twinledger.v1 import operator_service_pb2 as pb
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

_STORES: Final = ("log", "chain", "heads")
_DRAWS: Final = 4
"""The transactions that stand for a block of several writers. Parsing all would slow the node."""


class GrowthWatch:
    """Runs on the event loop."""

    def __init__(self, folder: DataFolder, min_free_bytes: int) -> None:
        """The disk counts as full at `min_free_bytes`, where the node refuses writes."""
        self._folder, self._min_free_bytes = folder, min_free_bytes
        self._log = growth.GrowthLog(folder.path, folder.node_id)

    def executed(self, execution: Execution) -> None:
        """Counts a block's transactions and receipts for their first authors."""
        # A transaction that did not use up its id may name anybody.
        indexes = [index for _, index in execution.consumed]
        transactions, receipts = execution.transactions, execution.receipts
        sizes = [len(transactions[index]) + len(receipts[index]) for index in indexes]
        if len(execution.work) == 1:
            self._log.note_written(execution.work[0].author.identity, sum(sizes))
            return
        if len(indexes) > _DRAWS:
            indexes = random.choices(indexes, sizes, k=_DRAWS)  # noqa: S311 - only statistics
            sizes = [sum(sizes) // _DRAWS] * _DRAWS
        for index, size in zip(indexes, sizes, strict=True):
            body = SignedTransaction.FromString(transactions[index]).body
            self._log.note_written(TransactionBody.FromString(body).authors[0].identity, size)

    async def run(self, is_current: Callable[[], bool]) -> NoReturn:
        """Takes readings, but none while the node catches up, which is no growth of the ledger."""
        await asyncio.sleep(growth.FIRST_READING_S)
        while True:
            if is_current():
                with suppress(OSError):  # as when it is out of files
                    content = self._log.note(await asyncio.to_thread(self._read))
                    await asyncio.to_thread(self._log.save, content)
            await asyncio.sleep(growth.READING_S)

    def message(self, *, with_writers: bool) -> pb.Growth:
        """Returns the part of the node's status."""
        now = self._log.growth()
        writers = [
            pb.WriterShare(identity=name, share=share) for name, share in now.writers.items()
        ]
        return pb.Growth(
            stored_bytes=now.stored_bytes,
            bytes_per_day=now.bytes_per_day,
            measured_s=now.measured_s,
            days_until_full=now.days_until_full,
            writers=writers if with_writers else [],
        )

    def _read(self) -> growth.Reading:
        """Leaves out the journals in subfolders, which are bounded."""
        stored = 0
        for name in _STORES:
            for file in (self._folder.path / name).iterdir():
                with suppress(FileNotFoundError):  # compacted meanwhile
                    stored += file.stat().st_size
        free = max(0, self._folder.disk.free_bytes - self._min_free_bytes)
        return growth.Reading(int(time.time()), stored, free)
