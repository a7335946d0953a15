"""Passes a list of twins' ids to the database."""

import json
from collections.abc import Sequence
from typing import Any

from sqlalchemy import Select, cast, func, select, type_coerce
from sqlalchemy.dialects.postgresql import JSON

from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import is_sqlite
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import View


def listed_ids(view: View, twin_ids: Sequence[str]) -> Select[Any]:
    """Returns a query for `twin_ids`. They are one parameter, however many they are."""
    if is_sqlite(view.connection):
        listed = func.json_each(json.dumps(twin_ids)).table_valued("value")
        twin_id: Sql = listed.c.value
    else:
        listed = func.json_array_elements_text(cast(twin_ids, JSON)).table_valued("value")
        twin_id = listed.c.value.collate("C")
    return select(type_coerce(twin_id, schema.twins.c.twin_id.type).label("twin_id"))
