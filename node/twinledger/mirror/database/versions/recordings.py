"""Reads the operations whose writes are passing back from the stored transactions."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError
from sqlalchemy import Connection

from twinledger.ledger.domains import ZERO_HASH
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.names import TwinId
from twinledger.mirror.database.failures import is_database_failure
from twinledger.mirror.database.versions.lookups import PAGE_KEYS, query_rows
from twinledger.mirror.database.versions.summaries import RECORDED, Summary, summaries
from twinledger.twins.series.totals import TOTALS, periods_at
from twinledger.twins.state_keys import TELEMETRY, twin_key
from twinledger.v1 import telemetry_pb2
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

_UPDATES: Final = """
    SELECT transaction_index, twin_id, version, operation_index, authors, block_time_us
    FROM updates WHERE height = ? AND kind = ? ORDER BY transaction_index, operation_index"""
_TRANSACTIONS: Final = """SELECT transaction_index, transaction_id, signed FROM transactions
    WHERE height = ? AND transaction_index BETWEEN ? AND ?"""
_OF_TWIN: Final = f"""SELECT version, height, kind FROM updates
    WHERE twin_id = ? AND version > ? ORDER BY version LIMIT {PAGE_KEYS}"""  # noqa: S608


class Recording(NamedTuple):
    """A signed operation that added samples, with what the ledger knew when it executed it.

    `root` is that of the twin's tree after the block, or None if the twin's record got a row.
    """

    twin_id: TwinId
    version: int
    operation_index: int
    authors: str
    block_time_us: int
    transaction_index: int
    transaction_id: bytes
    salt: bytes
    operation: telemetry_pb2.Record
    root: bytes | None


def recordings(
    connection: Connection, summary: Summary, twin_id: TwinId | None = None
) -> list[Recording]:
    """Returns those of a block in their order, of all twins or of one."""
    roots = summary.roots_by_twin()
    wanted = roots.keys() if twin_id is None else roots.keys() & {twin_id}
    if not wanted:
        return []
    updates = query_rows(connection, _UPDATES, (summary.height, RECORDED))
    updates = [row for row in updates if row[1] in wanted]
    bounds = summary.height, updates[0][0], updates[-1][0]
    transactions = {row[0]: row[1:] for row in query_rows(connection, _TRANSACTIONS, bounds)}
    result = []
    for index, rows in groupby(updates, itemgetter(0)):
        transaction_id, signed = transactions[index]
        body = TransactionBody.FromString(SignedTransaction.FromString(signed).body)
        shared, operations = (index, bytes.fromhex(transaction_id), body.salt), body.operations
        for row in rows:
            root = None if roots[row[1]] == ZERO_HASH else roots[row[1]]
            result.append(Recording._make((*row[1:], *shared, operations[row[3]].record, root)))
    return result


def summaries_of_twin(
    connection: Connection, twin_id: TwinId, after_version: int, heights: range
) -> Iterator[Summary]:
    """Yields the summaries of those heights in which a twin got samples after a version."""
    previous = heights.start - 1
    while page := query_rows(connection, _OF_TWIN, (twin_id, after_version)):
        for _, height, kind in page:
            if height >= heights.stop:
                return
            if height > previous and kind == RECORDED:
                previous = height
                yield from summaries(connection, range(height, height + 1))
        after_version = page[-1][0]


def last_passing_writes(connection: Connection, heights: range) -> dict[bytes, int]:
    """Returns the height of the last passing version of each key, or raises DATA_DAMAGED."""
    hours, written = dict[tuple[str, str, int], int](), dict[bytes, int]()
    for summary in summaries(connection, heights):
        height = summary.height
        with reading_block(height):
            for each in recordings(connection, summary):
                if each.root is not None:
                    written[twin_key(each.twin_id)] = height
                for batch in each.operation.batches[:]:
                    hours[each.twin_id, batch.series, batch.times_us[0] // HOUR_US] = height
    for hour, height in sorted(hours.items(), key=itemgetter(1)):
        with reading_block(height):
            written.update(dict.fromkeys(keys_of_batch(*hour), height))
    return written


def keys_of_batch(twin_id: str, series: str, hour: int) -> tuple[bytes, ...]:
    """Returns the keys of a series, and of its month, day and hour. `hour` counts from 1970."""
    name = f"{twin_id}/{series}".encode()
    return TELEMETRY + name, *[TOTALS + name + period for period in _period_suffixes(hour)]


@lru_cache(maxsize=256)
def _period_suffixes(hour: int) -> tuple[bytes, ...]:
    return tuple(f"/{period.name}".encode() for period in periods_at(hour * HOUR_US))


@contextmanager
def reading_block(height: int) -> Iterator[None]:
    """Raises DATA_DAMAGED if the rows of a block, which nothing has verified, do not fit."""
    try:
        yield
    except (LedgerError, DecodeError, LookupError, ValueError, TypeError, OverflowError) as error:
        if isinstance(error, LedgerError) and (
            is_database_failure(error) or error.code is Code.QUESTION_TOO_SLOW
        ):
            raise
        raise LedgerError(Code.DATA_DAMAGED, f"the samples of block {height}") from error
