"""Reads the operations whose writes are passing back from the stored transactions."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain, groupby, repeat
from operator import itemgetter
from typing import Final

from google.protobuf.message import DecodeError
from sqlalchemy import Connection

from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.series.recordings import Recording, Source
from twinledger.mirror.database.failures import is_database_failure
from twinledger.mirror.database.versions.lookups import PAGE_KEYS, query_rows
from twinledger.mirror.database.versions.summaries import RECORDED, Summary, summaries
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

_UPDATES: Final = """
    SELECT transaction_index, twin_id, version, operation_index
    FROM updates WHERE height = ? AND kind = ? ORDER BY transaction_index, operation_index"""
_TRANSACTIONS: Final = """SELECT transaction_index, transaction_id, authors, time_us, signed
    FROM transactions JOIN blocks USING (height)
    WHERE height = ? AND transaction_index BETWEEN ? AND ?"""
_OF_TWIN: Final = f"""SELECT version, height, kind FROM updates
    WHERE twin_id = ? AND version > ? ORDER BY version LIMIT {PAGE_KEYS}"""  # noqa: S608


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
        id_hex, authors, time_us, signed = transactions[index]
        body = TransactionBody.FromString(SignedTransaction.FromString(signed).body)
        source = Source(bytes.fromhex(id_hex), body.salt, authors, summary.height, index, time_us)
        operations = body.operations
        for _, twin, version, position in rows:
            root = None if roots[twin] == ZERO_HASH else roots[twin]
            result.append(Recording(operations[position].record, source, position, version, root))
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
    written: dict[bytes, int] = {}
    for summary in summaries(connection, heights):
        written.update(zip(passing_keys(connection, summary), repeat(summary.height)))
    return written


def passing_keys(connection: Connection, summary: Summary) -> list[bytes]:
    """Returns the keys that got a passing version in a block, or raises DATA_DAMAGED."""
    with reading_block(summary.height):
        return list(
            chain.from_iterable([recording.keys for recording in recordings(connection, summary)])
        )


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
