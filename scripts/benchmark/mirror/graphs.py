"""Times questions about relationships in a random graph. The tables are filled directly.

At full size the graph has 100,000 twins and 300,000 relationships. A random graph is the hard case:
six steps in both directions reach a fifth of it.
"""

import random
from collections.abc import Iterator
from functools import partial
from typing import Final

from sqlalchemy import select

from twinledger.core.ledger.errors import invariant
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import Database, is_sqlite
from twinledger.mirror.graphs import maps, queries
from twinledger.mirror.graphs.answers import TWINS_MAX, Cut, Graph, Question, Scope
from twinledger.mirror.reading.view import View

from . import questions as tables
from .parts import Figure, Setting

_RELATIONSHIPS_EACH: Final = 3
_SCOPE: Final = Scope(steps=6, twins=TWINS_MAX)
_ORIGIN: Final = ("city/gateway", None, 0, 1, 0, "00" * 32)


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the median time of each question."""
    size, database = max(10, setting.scaled(100_000)), Database.open(setting.database)
    try:
        start = fill(database, size)
        for question in (Question.DOWNSTREAM, Question.UPSTREAM, Question.AROUND):
            reached: list[int] = []
            time_ms = tables.median_ms(database, partial(_ask, question, start, reached))
            name = f"{reached[0]:,} of {size:,} twins within 6 steps, {question}"
            yield Figure(name, time_ms, "ms", "under 1,000 ms")
        impact = partial(_ask, Question.IMPACT, start, [])
        yield Figure("the impact within 6 steps", tables.median_ms(database, impact), "ms")
        yield Figure("a map of the first twins", tables.median_ms(database, maps.draw), "ms")
    finally:
        database.close()


def _ask(question: Question, start: str, reached: list[int], view: View) -> Graph:
    graph = queries.answer(view, question, start, _SCOPE)
    invariant(graph.cut in (None, Cut.STEPS), f"the answer was cut by its {graph.cut}")
    reached.append(len(graph.twins))
    return graph


def fill(database: Database, size: int) -> str:
    """Fills an empty database, and returns a twin with three relationships in each direction."""
    tables.fill(database, size)
    chance = random.Random(17)  # noqa: S311 - no secret
    with database.writing() as connection:
        connection.exec_driver_sql("BEGIN" if is_sqlite(connection) else "SELECT 1")
        ids = sorted(connection.scalars(select(schema.twins.c.twin_id)))
        rounds = [chance.sample(ids, size) for _ in range(_RELATIONSHIPS_EACH)]
        pairs = {pair for targets in rounds for pair in zip(ids, targets, strict=True)}
        rows = [(source, "feeds", target, *_ORIGIN, None) for source, target in sorted(pairs)]
        bulk.insert(connection, schema.relationships, rows)
        connection.commit()
        if not is_sqlite(connection):  # as its autovacuum would have done by now
            connection.execution_options(isolation_level="AUTOCOMMIT")
            connection.exec_driver_sql(f"VACUUM ANALYZE {schema.relationships.name}")
    return str(ids[0])
