"""Conditions on rows of `firings`: who may read them, and which are a rule's own."""

from typing import Final

from sqlalchemy import and_, case, func, or_, select, true

from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.rules.deciding import NOTICES
from twinledger.core.twins.rules.expressions import RELATED
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.view import View

_FIRINGS: Final = schema.firings.c
_INPUTS: Final = schema.rule_inputs.c
_UPDATES: Final = schema.updates.c
_ALARMS: Final = schema.alarms.c
_NOTICE: Final = select(_ALARMS.name).where(
    _UPDATES.height == _FIRINGS.height,
    _UPDATES.transaction_index == _FIRINGS.transaction_index,
    _UPDATES.operation_index == _FIRINGS.position + 1,
    _ALARMS.twin_id == _UPDATES.twin_id,
    _ALARMS.version == _UPDATES.version,
    _ALARMS.name.in_(NOTICES),
    _ALARMS.text == _ALARMS.authors,
)
IS_OWN: Final = and_(_FIRINGS.related_id.is_(None), ~_NOTICE.exists())
"""Whether a firing is neither one part of an action on each related twin, nor a rule's notice."""


def is_readable(view: View) -> Sql:
    """Returns the condition that the reader may read all that a firing says something about."""
    if view.visibility.sees_all:
        return true()
    link = _INPUTS.path + "/" + _FIRINGS.related_id
    hidden_link = select(_INPUTS.path).where(
        _INPUTS.rule == _FIRINGS.rule,
        _INPUTS.version == _FIRINGS.version,
        _INPUTS.path == RELATIONSHIP_PREFIX + _INPUTS.relationship,
        ~rights.reads(view, _FIRINGS.twin_id, link),
    )
    follows = and_(rights.sees(view, _FIRINGS.related_id), ~hidden_link.exists())
    hidden_notice = _NOTICE.where(~rights.reads(view, _ALARMS.twin_id, f"{EVENTS}/" + _ALARMS.name))
    return and_(
        rights.sees(view, _FIRINGS.twin_id),
        ~hidden_notice.exists(),
        inputs_are_readable(
            view, _FIRINGS.twin_id, _FIRINGS.rule, _FIRINGS.version, _FIRINGS.height
        ),
        or_(_FIRINGS.related_id.is_(None), follows),
    )


def inputs_are_readable(view: View, twin_id: Sql, rule: Sql, version: Sql, height: Sql) -> Sql:
    """Returns the condition that the reader may read what a rule reads for a twin in a block."""
    is_hidden = case(
        (_INPUTS.relationship.is_(None), ~rights.reads(view, twin_id, _INPUTS.path)),
        (_INPUTS.path.startswith(RELATED), _has_hidden_target(view, twin_id, height)),
        else_=False,
    )
    hidden = select(_INPUTS.path).where(_INPUTS.rule == rule, _INPUTS.version == version, is_hidden)
    return ~hidden.correlate_except(schema.rule_inputs).exists()


def _has_hidden_target(view: View, twin_id: Sql, height: Sql) -> Sql:
    """Returns the condition that a row of `rule_inputs` leads to a hidden value in a block."""
    links = alias(schema.changes, "link")
    removals = alias(schema.changes, "removal")
    link = links.c
    removal = removals.c
    name = RELATIONSHIP_PREFIX + _INPUTS.relationship
    target_id = func.substr(link.key, func.length(name) + 2)
    path = func.substr(_INPUTS.path, func.length(RELATED + _INPUTS.relationship) + 2)
    is_gone = select(removal.version).where(
        removal.twin_id == link.twin_id,
        removal.key == link.key,
        removal.version > link.version,
        removal.removed,
        removal.height < height,
    )
    hidden = select(link.key).where(
        link.twin_id == twin_id,
        link.key > name + "/",
        link.key < name + "0",
        ~link.removed,
        link.height <= height,
        ~is_gone.correlate_except(removals).exists(),
        ~and_(rights.reads(view, twin_id, link.key), rights.reads(view, target_id, path)),
    )
    return or_(~rights.reads(view, twin_id, name), hidden.correlate_except(links).exists())
