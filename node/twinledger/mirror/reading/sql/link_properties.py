"""Fetches the properties of relationships, now or in the past. It ignores rights.

Any member can point thousands of relationships at a twin. So properties have an allowance of their
own, and beyond it they are left out and marked, where a refusal would hide the twin from its owner.
"""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from sqlalchemy import JSON, Select, cast, func, select

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.mirror.database import values
from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.reading.sql import large_values
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.view import View

Properties: TypeAlias = Mapping[str, CanonicalValue]
LinkKey: TypeAlias = tuple[str, str]
"""The source of a relationship, and its key there."""

ITEMS_MAX: Final = 100_000
"""The items that one call decodes, as `large_values.items_in` counts them."""
_BATCH: Final = 1_000


def of_links(moment: Moment, links: Sequence[LinkKey]) -> dict[LinkKey, Properties | None]:
    """Returns the properties of those relationships that have any; None if they are left out."""
    view = moment.view
    result = dict[LinkKey, Any]()
    if not links:
        return result
    protocol = view.once(load_protocol, lambda: load_protocol(view.state))
    if not Feature.RELATIONSHIP_PROPERTIES.is_in(protocol.version):
        return result
    room = 0 if view.brief else ITEMS_MAX
    for first in range(0, len(links), _BATCH):
        batch = links[first : first + _BATCH]
        texts = {row[:2]: row[2] for row in view.rows(_query(moment, batch, whole=room > 0))}
        for link in batch:
            if text := texts[link]:
                result[link] = values.value_of(text) if room > 0 else None
                room -= large_values.items_in(text)
    return result


def _query(moment: Moment, links: Sequence[LinkKey], *, whole: bool) -> Select[Any, Any, Any]:
    source_id, key = _listed(moment.view, links)
    text = moment.change(
        source_id, key, lambda row: row.c.json if whole else func.substr(row.c.json, 1, 1)
    )
    return select(source_id, key, text)


def _listed(view: View, pairs: Sequence[LinkKey]) -> list[Sql]:
    """Returns two columns that hold `pairs`. They are one parameter, however many they are."""
    if is_sqlite(view.connection):
        pair = func.json_each(json.dumps(pairs)).table_valued("value").c.value
        return [func.json_extract(pair, f"$[{position}]") for position in (0, 1)]
    pair = func.json_array_elements(cast(pairs, JSON)).table_valued("value").c.value
    return [func.json_extract_path_text(pair, position).collate("C") for position in "01"]
