"""Leaves out a last row whose interval spans those of all other rows."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

from twinledger.exchange.tables.cells import written
from twinledger.exchange.tables.table import Block, Table
from twinledger.exchange.tables.time_headers import END_WORDS, START_WORDS, words
from twinledger.exchange.tables.times.intervals import METER
from twinledger.inputs.dates import looks_like_time
from twinledger.inputs.numerals import numeral_of


def without_total(table: Table, first: Block) -> Table:
    """Returns a table in which such a row is a remark, unless it may be of another sensor."""
    headers = list(map(words, table.header))
    dated = [i for i, it in enumerate(first.columns) if it and looks_like_time(written(it[0]))]
    starts, ends = ([i for i in dated if it.search(headers[i])] for it in (START_WORDS, END_WORDS))
    if len(starts) != 1 or ends != [starts[0] + 1]:
        return table
    span = slice(starts[0], ends[0] + 1)
    top = first.row(0)[1][span]

    def is_total(above: Sequence[Any], row: Sequence[Any]) -> bool:
        bottom = above[span]
        changed = (i for i, it in enumerate(row) if i not in dated and it not in ("", above[i]))
        return (
            row[span] in ([top[0], bottom[1]], [bottom[0], top[1]])
            and row[span] not in (top, bottom)
            and len({*row[span]}) > 1
            and all(
                numeral_of(written(row[it]))
                and not (METER.fullmatch(headers[it]) or headers[it].endswith("id"))
                for it in changed
            )
        )

    @cache
    def last_line() -> int:
        return max(it.lines[-1] for it in table.blocks() if it.lines)

    def blocks() -> Iterator[Block]:
        tail: list[Sequence[Any]] = []
        for block in table.blocks():
            tail = [*tail, *(block.row(it)[1] for it in range(len(block.lines))[-2:])][-2:]
            if block.lines and tail[1:] and is_total(*tail) and block.lines[-1] == last_line():
                remarks = [*block.remarks, (block.row(-1), "totals over the whole period")]
                yield block.only([True] * (len(block.lines) - 1) + [False])._replace(
                    remarks=remarks
                )
            else:
                yield block

    return replace(table, blocks=blocks)
