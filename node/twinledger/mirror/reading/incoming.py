"""Finds the updates that made or removed relationships to a twin, such as the fitting of a part.

They are updates of the relationships' sources, so the twin's own versions do not count them.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from sqlalchemy import Select, and_, func, select, true, union

from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.sql import fetching, rights
from twinledger.mirror.reading.sql.aliases import alias
from twinledger.mirror.reading.view import View

LINKS_MAX: Final = 1_000
"""The present and former relationships to one twin whose updates are looked up."""
NAMES_MAX: Final = 500
"""The names under which former relationships are looked for."""


def links_ever(view: View, twin_id: str) -> tuple[Select[Any], bool]:
    """Returns a query for `source_id` and `key` of the readable links, and whether it has all."""
    links = alias(schema.relationships, "to_twin")
    changes = alias(schema.changes, "to_twin")
    names = list(islice(_removed_names(view), NAMES_MAX + 1))
    keys = [f"{RELATIONSHIP_PREFIX}{name}/{twin_id}" for name in names[:NAMES_MAX]]
    key = fetching.link_key(links).label("key")
    ever = union(
        select(links.c.source_id, key).where(links.c.target_id == twin_id),
        select(changes.c.twin_id, changes.c.key).where(
            changes.c.removed == true(), changes.c.key.in_(keys)
        ),
    ).subquery()
    readable = select(ever).where(
        ever.c.source_id != twin_id, rights.reads(view, ever.c.source_id, ever.c.key)
    )
    return readable, len(names) <= NAMES_MAX


def updates(view: View, twin_id: str) -> tuple[Select[Any], bool]:
    """Returns a query for the readable ones among the rows of `updates`, and whether it has all."""
    readable, has_all_names = links_ever(view, twin_id)
    count = view.scalar(select(func.count()).select_from(readable.limit(LINKS_MAX + 1).subquery()))
    ordered = readable.order_by(*readable.selected_columns).limit(LINKS_MAX)
    first = ordered.cte().prefix_with("MATERIALIZED")
    change = alias(schema.changes, "of_link")
    update = schema.updates
    query = (
        select(update)
        .select_from(first)
        .join(change, and_(change.c.twin_id == first.c.source_id, change.c.key == first.c.key))
        .join(update, and_(*(update.c[name] == change.c[name] for name in ("twin_id", "version"))))
        .where(change.c.copied_at_height.is_(None))
    )
    return query, count <= LINKS_MAX and has_all_names


def _removed_names(view: View) -> Iterator[str]:
    """Yields the names of all relationships that were ever removed: one step in an index each."""
    change, previous = schema.changes.c, RELATIONSHIP_PREFIX
    query = select(change.key).where(change.removed == true()).order_by(change.key).limit(1)
    while (key := view.scalar(query.where(change.key > previous)) or "").startswith(
        RELATIONSHIP_PREFIX
    ):
        name = key.split("/")[1]
        yield name
        previous = f"{RELATIONSHIP_PREFIX}{name}0"  # "0" follows "/"
