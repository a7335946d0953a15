"""A reader's rights as SQL conditions, for queries about many twins.

If hidden rows were dropped only after a query, they would still move its order, its counts and its
cursors. So `Access.decide` is restated here for the permission to read, over the table `rules`.
Tests compare the two on random policies, and `confirm` gives the node's own code the last word.
"""

from collections.abc import Iterable
from typing import Any, Final

from sqlalchemy import (
    CompoundSelect,
    FromClause,
    and_,
    func,
    or_,
    select,
    true,
    union_all,
)

from twinledger.ledger.errors import invariant
from twinledger.ledger.names import TwinId
from twinledger.mirror.database import schema
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.view import View
from twinledger.twins.access_rules import WHOLE_TWIN, subjects_of, upwards

_GRANT: Final = "grant"


def reads(view: View, twin_id: Sql, key: str | Sql) -> Sql:
    """Returns the condition that the reader may read a key of a twin."""
    if view.visibility.whole:
        return true()
    rule, twin = alias(schema.rules, "reads"), alias(schema.twins, "reads")
    if isinstance(key, str):
        covers: Sql = rule.c.path.in_([*upwards(key)])
    else:
        beginning = func.substr(key + "/", 1, func.length(rule.c.path) + 1)
        covers = or_(rule.c.path == WHOLE_TWIN, beginning == rule.c.path + "/")
    by_rule = (
        select(rule.c.effect == _GRANT)
        .where(rule.c.twin_id == twin_id, _applies(view, rule), covers)
        .order_by(func.length(rule.c.path).desc(), rule.c.effect == _GRANT)
        .limit(1)
        .correlate_except(rule)
    )
    by_default = (
        select(twin.c.owner == view.reader.member)
        .where(twin.c.twin_id == twin_id)
        .correlate_except(twin)
    )
    return func.coalesce(by_rule.scalar_subquery(), by_default.scalar_subquery()) == true()


def sees(view: View, twin_id: Sql) -> Sql:
    """Returns the condition that the reader may read any part of a twin."""
    if view.visibility.whole:
        return true()
    rule = alias(schema.rules, "sees")
    granted = (
        select(rule.c.path)
        .where(rule.c.twin_id == twin_id, _applies(view, rule))
        .group_by(rule.c.path)
        .having(func.max(rule.c.effect) == _GRANT)  # so no rule there is a "revoke"
        .correlate_except(rule)
    )
    return or_(reads(view, twin_id, WHOLE_TWIN), granted.exists())


def candidates(view: View) -> CompoundSelect[Any]:
    """Returns a query by indexes for ids that include all that a restricted reader sees."""
    rule, twin = alias(schema.rules, "candidates"), alias(schema.twins, "candidates")
    return union_all(
        select(twin.c.twin_id).where(twin.c.owner == view.reader.member),
        select(rule.c.twin_id).where(_applies(view, rule), rule.c.effect == _GRANT),
    )


def confirm(view: View, twin_id: str, keys: Iterable[str] = ()) -> None:
    """Raises INTERNAL unless the node's rules let the reader see a twin and read these keys."""
    visibility, twin = view.visibility, TwinId(twin_id)
    invariant(
        visibility.whole
        or (visibility.knows(twin) and all(visibility.reads(twin, key) for key in keys)),
        "the mirror's table of rules differs from the policies; check the mirror",
    )


def _applies(view: View, rule: FromClause) -> Sql:
    return and_(
        rule.c.subject.in_(subjects_of(view.reader.identity, view.reader.role)),
        rule.c.reads,
        or_(rule.c.expires_at_us.is_(None), rule.c.expires_at_us > view.visibility.time_us),
    )
