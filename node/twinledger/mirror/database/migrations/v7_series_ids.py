"""A step of version 7: `samples` becomes a view of `series_ids` and the narrow `sample_rows`."""
# ruff: noqa: S608 - only constants of this module become part of a statement

import logging
import re
from collections.abc import Callable
from typing import Final

from sqlalchemy import Connection, text

from twinledger.core.ledger.untrusted import printable
from twinledger.mirror.database.migrations import additions
from twinledger.mirror.database.migrations.additions import run

ROWS_IN_A_STATEMENT: Final = 100_000

_OLD: Final = "samples_before_7"
_DEFINITION_LENGTH_MAX: Final = 2_000
_TABLES: Final = (
    """CREATE TABLE series_ids (twin_id {name} NOT NULL, series {name} NOT NULL,
        series_id BIGINT NOT NULL, height BIGINT NOT NULL, PRIMARY KEY (twin_id, series)){end}""",
    "CREATE UNIQUE INDEX series_ids_by_id ON series_ids (series_id)",
    """CREATE TABLE sample_rows (series_id BIGINT NOT NULL, time_us BIGINT NOT NULL,
        version BIGINT NOT NULL, position INTEGER NOT NULL, type {name}, number {double},
        text {name}, json TEXT, height BIGINT NOT NULL,
        PRIMARY KEY (series_id, time_us, version, position)){end}""",
)
_VIEW: Final = """CREATE VIEW samples AS SELECT twin_id, series, time_us, version, position, type,
        number, text, json, r.height FROM series_ids JOIN sample_rows r USING (series_id)"""
_KEY: Final = "twin_id, series, time_us, version, position"
_INDEX: Final = re.compile(
    r"(.*?\sON\s+(?:\S+\.)?)\W?samples\b[^\s(]?(\s*(?:USING \w+\s*)?\()(.*)",
    re.IGNORECASE | re.DOTALL,
)
_NAME_COLUMN: Final = re.compile(r"""["`\[]?\b(?:twin_id|series)\b["`\]]?""", re.IGNORECASE)

_logger = logging.getLogger(__name__)


def give_series_ids(connection: Connection, progress: Callable[[int], None]) -> None:
    """Moves the samples to the new tables. Whatever can refuse that does so before the copy."""
    is_sqlite = connection.dialect.name == "sqlite"
    additions.require_unused(connection, "series_ids", "series_ids_by_id", "sample_rows", _OLD)
    additions.require_replaceable(connection, "samples", "sample_rows")
    indexes = additions.indexes_on(connection, "samples")
    for statement in _TABLES:
        additions.create(connection, statement)
    if is_sqlite:  # its views know a table only by name
        _copy(connection, "samples", progress)
        run(connection, "DROP TABLE samples")
        run(connection, _VIEW)
    else:
        views = additions.views_on(connection, "samples")
        run(connection, f"ALTER TABLE samples RENAME TO {_OLD}")
        run(connection, _VIEW)
        for name in ("series_ids", "sample_rows", "samples"):
            additions.copy_rights(connection, _OLD, name)
        additions.rebind(connection, views, _OLD, "samples")
        _copy(connection, _OLD, progress)
        run(connection, f"DROP TABLE {_OLD}; ANALYZE series_ids, sample_rows")
    for definition in indexes:
        _carry_over(connection, definition)


def _copy(connection: Connection, old: str, progress: Callable[[int], None]) -> None:
    """Numbers the series in the order of the old key, so the new table grows at its end."""
    run(
        connection,
        f"""INSERT INTO series_ids SELECT twin_id, series,
        row_number() OVER (ORDER BY twin_id, series), min(height) FROM {old}
        GROUP BY twin_id, series""",
    )
    copy = text(
        f"""INSERT INTO sample_rows SELECT
        (SELECT series_id FROM series_ids i WHERE i.twin_id = s.twin_id AND i.series = s.series),
        time_us, version, position, type, number, text, json, height FROM {old} s
        WHERE ({_KEY}) > (:twin_id, :series, :time_us, :version, :position)
        ORDER BY {_KEY} LIMIT {ROWS_IN_A_STATEMENT}"""
    )
    last_copied = text(
        f"""SELECT {_KEY} FROM series_ids JOIN (SELECT * FROM sample_rows
        ORDER BY series_id DESC, time_us DESC, version DESC, position DESC LIMIT 1) r
        USING (series_id)"""
    )
    done, after = 0, {"twin_id": "", "series": "", "time_us": 0, "version": 0, "position": 0}
    while count := connection.execute(copy, after).rowcount:
        done += count
        progress(done)
        after = connection.execute(last_copied).one()._asdict()


def _carry_over(connection: Connection, definition: str) -> None:
    old, new = printable(definition, _DEFINITION_LENGTH_MAX), _on_sample_rows(definition)
    if new is None:
        _logger.warning(
            "an index of yours is dropped, because samples is a view of sample_rows, which has "
            "series_id in place of twin_id and series; create one there instead of: %s",
            old,
        )
        return
    _logger.warning("an index of yours moves to sample_rows: %s", old)
    run(connection, new)


def _on_sample_rows(definition: str) -> str | None:
    """Returns an index of `samples` as one of `sample_rows`; None if it needs the names."""
    match = _INDEX.fullmatch(definition)
    if match is None:
        return None
    beginning, method, rest = match.groups()
    keys, end, rest = rest.partition(")")
    columns = [
        "series_id" if _NAME_COLUMN.fullmatch(each.strip()) else each for each in keys.split(",")
    ]
    in_expression = "(" in keys and "series_id" in columns
    rest = ",".join(dict.fromkeys(columns)) + end + rest
    # Only a B-tree is sure to take a number where it took a text.
    needs_text = "series_id" in columns and method.split() not in (["("], ["USING", "btree", "("])
    if in_expression or needs_text or _NAME_COLUMN.search(rest):
        return None
    return f"{beginning}sample_rows{method}{rest}"
