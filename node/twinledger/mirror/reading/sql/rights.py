"""A reader's rights as SQL conditions, for queries about many twins.

If hidden rows were dropped only after a query, they would still move its order, its counts and its
cursors. So `Access.decide` is restated here for the permission to read, over the tables of rules.
Tests compare the two on random policies, and `confirm` gives the node's own code the last word.

Fleet rules join a twin's own as in `Policy.with_fleet`. They are part of a query only if one names
the reader, so nobody else pays for them. The same holds for custody.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from sqlalchemy import (
    CompoundSelect,
    FromClause,
    Select,
    and_,
    func,
    or_,
    select,
    true,
    union,
    union_all,
)

from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import (
    WHOLE_TWIN,
    subjects_of,
    subjects_of_custodian,
    upwards,
)
from twinledger.mirror.database import schema
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.view import View

_GRANT: Final = "grant"


def reads(view: View, twin_id: Sql, key: str | Sql) -> Sql:
    """Returns the condition that the reader may read a key of a twin."""
    if view.visibility.sees_all:
        return true()
    (rule, applies), twin = _rules_of(view, twin_id, "reads"), alias(schema.twins, "reads")
    by_rule = (
        select(rule.c.effect == _GRANT)
        .where(applies, _covers(rule.c.path, key))
        .order_by(func.length(rule.c.path).desc(), rule.c.effect == _GRANT)
        .limit(1)
        .correlate_except(rule)
    )
    is_own: Sql = twin.c.owner == view.reader.member
    if view.reader.role in KEEPERS and _has_custody(view):
        is_own = or_(is_own, _is_custodian(view, twin.c.twin_id))
    by_default = select(is_own).where(twin.c.twin_id == twin_id).correlate_except(twin)
    return func.coalesce(by_rule.scalar_subquery(), by_default.scalar_subquery()) == true()


def sees(view: View, twin_id: Sql) -> Sql:
    """Returns the condition that the reader may read any part of a twin."""
    if view.visibility.sees_all:
        return true()
    rule, applies = _rules_of(view, twin_id, "sees")
    granted = (
        select(rule.c.path)
        .where(applies)
        .group_by(rule.c.path)
        .having(func.max(rule.c.effect) == _GRANT)  # so no rule there is a "revoke"
        .correlate_except(rule)
    )
    return or_(reads(view, twin_id, WHOLE_TWIN), granted.exists())


def may_be_written(view: View, twin_id: Sql) -> Sql:
    """Returns a condition that holds for every twin of which the reader may write anything.

    The photos that a custodian may add by default do not count.
    """
    twin = alias(schema.twins, "writes").c

    def granted(rule: FromClause, column: str, subjects: Sequence[str]) -> Select[Any]:
        query = select(rule.c[column]).where(rule.c.subject.in_(subjects), _in_force(view, rule))
        return query.where(rule.c.effect == _GRANT, rule.c.permissions.contains("write"))

    def by_rules(subjects: Sequence[str]) -> Sql:
        return or_(
            twin.owner.in_(granted(alias(schema.fleet_rules, "writes"), "owner", subjects)),
            twin.twin_id.in_(granted(alias(schema.rules, "writes"), "twin_id", subjects)),
        )

    grounds = [by_rules(subjects_of(view.reader.identity, view.reader.role))]
    if view.reader.role is not Role.AUDITOR:
        grounds.insert(0, twin.owner == view.reader.member)
    if subjects := _custodian_subjects(view):
        grounds.append(and_(by_rules(subjects), _is_custodian(view, twin.twin_id)))
    return select(twin.twin_id).where(twin.twin_id == twin_id, or_(*grounds)).exists()


def candidates(view: View) -> CompoundSelect[Any]:
    """Returns a query by indexes for ids that include all that a restricted reader sees."""
    rule = alias(schema.rules, "candidates")
    twin = alias(schema.twins, "candidates")
    return union_all(
        select(twin.c.twin_id).where(twin.c.owner == view.reader.member),
        select(rule.c.twin_id).where(_applies(view, rule), rule.c.effect == _GRANT),
        *([_granted_fleets(view)] if _has_fleet_rules(view) else []),
        *([_in_custody(view)] if _has_custody(view) else []),
    )


def exceptions(view: View) -> CompoundSelect[Any] | None:
    """Returns a query for ids outside which a reader sees exactly the twins of its member.

    It is None if a fleet rule applies, which can concern any number of twins.
    """
    rule = alias(schema.rules, "exceptions").c
    subjects = subjects_of_custodian(view.reader.identity, view.reader.role)
    named = select(rule.twin_id).where(rule.subject.in_(subjects), rule.reads)
    return None if _has_fleet_rules(view) else union_all(named, _in_custody(view))


def confirm(view: View, twin_id: str, keys: Iterable[str] = ()) -> None:
    """Raises INTERNAL unless the node's rules let the reader see a twin and read these keys."""
    visibility = view.visibility
    twin = TwinId(twin_id)
    invariant(
        visibility.sees_all
        or (visibility.knows(twin) and all(visibility.reads(twin, key) for key in keys)),
        "the mirror's tables of rules differ from the policies; check the mirror",
    )


def _rules_of(view: View, twin_id: Sql, role: str) -> tuple[FromClause, Sql]:
    """Returns rows with `path` and `effect`, and which of them apply to the reader and a twin."""
    rule = alias(schema.rules, role)
    applies = and_(rule.c.twin_id == twin_id, _applies(view, rule, rule.c.twin_id))
    if not _has_fleet_rules(view):
        return rule, applies
    own = select(rule.c.path, rule.c.effect).where(applies).correlate_except(rule)
    return union_all(own, _fleet_rules_of(view, twin_id)).subquery(), true()


def _has_fleet_rules(view: View) -> bool:
    """Returns whether any fleet rule applies to the reader."""
    rule = schema.fleet_rules

    def look() -> bool:
        subjects = subjects_of_custodian(view.reader.identity, view.reader.role)
        query = select(rule.c.owner).where(rule.c.subject.in_(subjects), rule.c.reads)
        return view.row(query.where(_in_force(view, rule)).limit(1)) is not None

    return view.once(_has_fleet_rules, look)


def _in_custody(view: View) -> Select[Any]:
    """Returns a query for the twins whose record of custody names the reader's member."""
    custody = alias(schema.custody, "in_custody").c
    return select(custody.twin_id).where(custody.custodian == view.reader.member)


def _has_custody(view: View) -> bool:
    return view.once(_has_custody, lambda: view.row(_in_custody(view).limit(1)) is not None)


def _custodian_subjects(view: View) -> list[str]:
    """Returns the subjects that match the reader only as a custodian, if any rule has one."""

    def look() -> list[str]:
        key = view.reader.identity, view.reader.role
        subjects = [
            subject for subject in subjects_of_custodian(*key) if subject not in subjects_of(*key)
        ]
        tables = schema.rules.c, schema.fleet_rules.c
        named = (
            select(table.subject).where(table.subject.in_(subjects)).exists() for table in tables
        )
        return subjects if view.scalar(select(or_(*named))) else []

    return view.once(_custodian_subjects, look)


def custodian_of(twin_id: Sql) -> Sql:
    """Returns the member that has a twin now."""
    twin = alias(schema.twins, "custodian_of")
    custody = alias(schema.custody, "custodian_of")
    holder = select(custody.c.custodian).where(custody.c.twin_id == twin_id)
    owner = select(twin.c.owner).where(twin.c.twin_id == twin_id)
    return func.coalesce(
        holder.correlate_except(custody).scalar_subquery(),
        owner.correlate_except(twin).scalar_subquery(),
    )


def _is_custodian(view: View, twin_id: Sql) -> Sql:
    return custodian_of(twin_id) == view.reader.member


def _fleet_rules_of(view: View, twin_id: Sql) -> Select[Any, Any]:
    rule = alias(schema.fleet_rules, "of_twin")
    twin = alias(schema.twins, "in_fleet")
    family = alias(schema.model_families, "of_twin")
    sign_off = alias(schema.sign_offs, "of_twin")
    inherits = select(family.c.family).where(
        family.c.model_id == twin.c.model, family.c.family == rule.c.family
    )
    guarded = select(sign_off.c.path).where(
        sign_off.c.twin_id == twin.c.twin_id,
        sign_off.c.administers,
        _in_force(view, sign_off),
        _covers(sign_off.c.path, rule.c.path),
    )
    return (
        select(rule.c.path, rule.c.effect)
        .where(twin.c.twin_id == twin_id, rule.c.owner == twin.c.owner)
        .where(_applies(view, rule, twin.c.twin_id))
        .where(or_(rule.c.family == twin.c.model, inherits.correlate_except(family).exists()))
        .where(~guarded.correlate_except(sign_off).exists())
        .correlate_except(rule, twin)
    )


def _granted_fleets(view: View) -> Select[Any]:
    """Returns a query for the twins of which a fleet rule grants the reader anything."""
    rule = alias(schema.fleet_rules, "candidates")
    twin = alias(schema.twins, "candidates")
    family = alias(schema.model_families, "candidates")
    grants = select(rule.c.owner).where(_applies(view, rule), rule.c.effect == _GRANT)
    fleets = union(
        grants.add_columns(rule.c.family.label("model")),
        grants.add_columns(family.c.model_id).where(family.c.family == rule.c.family),
    ).subquery()
    # As an expression, the owner does not draw the database to all twins of that member.
    return select(twin.c.twin_id).where(
        twin.c.model == fleets.c.model, twin.c.owner + "" == fleets.c.owner
    )


def _covers(path: Sql, key: str | Sql) -> Sql:
    """Returns the condition that a key is at or below a path."""
    if isinstance(key, str):
        return path.in_([*upwards(key)])
    beginning = func.substr(key + "/", 1, func.length(path) + 1)
    return or_(path == WHOLE_TWIN, beginning == path + "/")


def _in_force(view: View, item: FromClause) -> Sql:
    return or_(item.c.expires_at_us.is_(None), item.c.expires_at_us > view.visibility.time_us)


def _applies(view: View, rule: FromClause, twin_id: Sql | None = None) -> Sql:
    """Returns whether a rule is about the reader's reading. Rules for a custodian need a twin."""
    own = subjects_of(view.reader.identity, view.reader.role)
    matches: Sql = rule.c.subject.in_(own)
    if twin_id is not None and (subjects := _custodian_subjects(view)):
        is_met = or_(matches, _is_custodian(view, twin_id))
        matches = and_(rule.c.subject.in_([*own, *subjects]), is_met)
    return and_(matches, rule.c.reads, _in_force(view, rule))
