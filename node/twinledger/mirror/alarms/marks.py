"""Marks: constants that a rule set together with an alarm, such as `quality = "quarantined"`.

A mark outlasts its alarm, until somebody writes another value. It is recognized by its author, so
a rule that binds no twin can neither make nor hide one.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, Text, cast, select

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.twins.rules.definitions import ALARMS, Definition
from twinledger.core.twins.rules.records import version_name
from twinledger.mirror.database import schema
from twinledger.mirror.database.values import origin_of
from twinledger.mirror.reading.rules import definitions
from twinledger.mirror.reading.sql import large_values
from twinledger.mirror.reading.sql.id_lists import listed_ids
from twinledger.mirror.reading.view import View

_PROPERTY: Final = schema.properties.c
_REPORTED: Final = "reported/"
_VERSIONS_MAX: Final = 50
KEY: Final = _REPORTED + _PROPERTY.path


class Mark(NamedTuple):
    """A mark, with the version of the rule that set it."""

    key: str
    value: CanonicalValue
    time_us: int
    rule: str


def keys_of(rule: Definition) -> set[str]:
    """Returns the reported keys that a rule sets to a constant while it raises an alarm."""
    actions = rule.actions if rule.protectable(ALARMS) else ()
    constants = (
        key for action in actions for key, node in action.assignments if node.name == "literal"
    )
    return {key for key in constants if key.startswith(_REPORTED)}


def is_mark(view: View, version: str, key: str) -> bool:
    """Returns whether a value that a rule's version has written is a mark."""
    return key in _keys_of_version(view, version)


def _keys_of_version(view: View, version: str) -> set[str]:
    return view.once((keys_of, version), lambda: keys_of(definitions(view)(version)))


def candidates() -> Select[Any]:
    """Returns a query for `twin_id`, `authors` and `key` that includes all marks."""
    version = schema.rule_versions.c
    rules = select(version.rule + "@" + cast(version.version, Text))
    rules = rules.where(version.text.contains("raise "), version.text.contains("set "))
    query = select(_PROPERTY.twin_id, _PROPERTY.authors, KEY.label("key"))
    return query.where(_PROPERTY.authors.in_(rules), _PROPERTY.section + "/" == _REPORTED)


def possible_keys(view: View, twin_id: str) -> set[str]:
    """Returns the keys that any version sets of the rules that have raised a twin's alarms."""
    version = schema.rule_versions.c
    raisers = select(schema.alarm_counts.c.rule).filter_by(twin_id=twin_id)
    query = select(version.rule, version.version).where(version.rule.in_(raisers))
    rows = view.rows(query.order_by(version.height.desc()).limit(_VERSIONS_MAX))
    return {key for row in rows for key in _keys_of_version(view, version_name(*row))}


def of_twins(view: View, twin_ids: Sequence[str]) -> dict[str, list[Mark]]:
    """Returns the marks of `twin_ids`. It ignores rights."""
    others = (column for column in _PROPERTY if column.name not in ("twin_id", "authors"))
    query = candidates().add_columns(*others).order_by(_PROPERTY.path)
    marks: dict[str, list[Mark]] = {twin_id: [] for twin_id in twin_ids}
    for row in view.rows(query.where(_PROPERTY.twin_id.in_(listed_ids(view, twin_ids)))):
        if is_mark(view, row.authors, row.key):
            value = large_values.decode(view, row.json, row.number)
            time_us = origin_of(row).effective_time_us
            marks[row.twin_id].append(Mark(row.key, value, time_us, row.authors))
    return marks
