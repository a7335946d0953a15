"""The columns of the lake's files, and the DuckDB queries that give them their meaning.

Each function returns a query in parentheses, which can stand wherever a table can.
"""

import glob
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from twinledger.mirror.lake.manifest import File, Kind

_ADDRESS: Final = dict.fromkeys(("slot", "time_us", "segment", "position", "height"), "BIGINT")
_VALUE: Final = {"type": "VARCHAR", "number": "DOUBLE", "text": "VARCHAR", "json": "VARCHAR"}
_CHANGE: Final = {"withdrawn": "BOOLEAN", "old_json": "VARCHAR", "reason": "VARCHAR"}
TARGET: Final = {f"target_{name}": "BIGINT" for name in ("slot", "segment", "position", "height")}
_COUNTS: Final = dict.fromkeys(("first_us", "samples", "numbers"), "BIGINT")
COLUMNS: Final[dict[str, dict[str, str]]] = {
    Kind.SAMPLES: _ADDRESS | _VALUE,
    Kind.CORRECTIONS: _ADDRESS | _VALUE | _CHANGE | TARGET,
    Kind.TOTALS: _ADDRESS | _VALUE | _COUNTS | dict.fromkeys(("min", "max", "sum"), "DOUBLE"),
}
_SAMPLE: Final = ", ".join(COLUMNS[Kind.SAMPLES])
_LISTED_MAX: Final = 32


def quoted(text: object) -> str:
    """Returns a text as a literal."""
    return "'" + str(text).replace("'", "''") + "'"


def among(column: str, numbers: Sequence[int]) -> str:
    """Returns the condition that a column has one of the ascending `numbers`."""
    if not numbers:
        return "false"
    listed = ",".join(map("{:d}".format, numbers))
    if len(numbers) > _LISTED_MAX:  # the parser takes seconds for a long list
        listed = f"SELECT unnest(string_split('{listed}', ','))::BIGINT"
    return f"({column} BETWEEN {numbers[0]} AND {numbers[-1]} AND {column} IN ({listed}))"


def scan(folder: Path, kind: Kind, files: Iterable[File], condition: str = "true") -> str:
    """Returns the rows of `files` that meet a condition."""
    literal = glob.escape(str(folder))
    if paths := ",".join(quoted(f"{literal}/{file.name}") for file in files):
        return f"(FROM read_parquet([{paths}], hive_partitioning = false) WHERE {condition})"
    nothing = ", ".join(f'NULL::{type_} AS "{name}"' for name, type_ in COLUMNS[kind].items())
    return f"(SELECT {nothing} WHERE false)"


def corrected(samples: str, corrections: str | None) -> str:
    """Returns samples after their corrections, with the column `corrected_height`."""
    if corrections is None:
        return f"(SELECT *, NULL::BIGINT AS corrected_height FROM {samples})"
    address = ", ".join(f"s.{name}" for name in _ADDRESS)
    value = ", ".join(f'if(c.slot IS NULL, s.{name}, c.{name}) AS "{name}"' for name in _VALUE)
    return f"""(
        SELECT {address}, {value}, c.height AS corrected_height FROM {samples} s LEFT JOIN (
            FROM {corrections} QUALIFY 1 = row_number() OVER (
                PARTITION BY target_slot, time_us, target_segment, target_position
                ORDER BY slot DESC, segment DESC, position DESC)
        ) c ON s.slot = target_slot AND s.time_us = c.time_us
            AND s.segment = target_segment AND s.position = target_position
        WHERE c.withdrawn IS NOT true)"""


def summed(totals: str, samples: str) -> str:
    """Returns one row of totals for each slot, over `totals` and further `samples`."""
    latest = ", ".join(
        f'arg_max_null({name}, recency) AS "{name}"' for name in [*COLUMNS[Kind.SAMPLES]][2:]
    )
    return f"""(
        SELECT slot, max(time_us) AS time_us, {latest}, min(first_us) AS first_us,
            sum(samples)::BIGINT AS samples, sum(numbers)::BIGINT AS numbers,
            min(min) AS min, max(max) AS max, sum(sum) AS sum
        FROM (
            SELECT *, (time_us::HUGEINT << 64) + (segment << 24 | position) AS recency FROM (
                FROM {totals} UNION ALL
                SELECT {_SAMPLE}, time_us, 1, (number IS NOT NULL)::BIGINT, number, number, number
                FROM {samples})
        ) GROUP BY slot)"""


def widest(totals: Iterable[File]) -> list[File]:
    """Returns the fewest files of totals that cover the same days, each once."""
    chosen: list[File] = []
    for file in sorted(totals, key=lambda file: (file.collection, file.day, -file.last_day)):
        last = chosen[-1] if chosen and chosen[-1].collection == file.collection else None
        if last is None or file.day > last.last_day or file.run == last.run:
            chosen.append(file)
    return chosen
