"""Resolves the short names of models in what a member writes, as the SDK does."""

from collections.abc import Iterable

from sqlalchemy import select

from twinledger.core.twins.fleets import load_fleet
from twinledger.core.twins.models.naming import ModelNames
from twinledger.core.twins.private.defaults import load_private_models
from twinledger.core.twins.rules.definitions import model_scope
from twinledger.mirror.database import schema
from twinledger.mirror.reading.filtering.model_scope import names
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.view import View


def names_for(view: View, typed: Iterable[str], member: str) -> ModelNames:
    """Returns the resolver for the names `typed` in a member's rule or transaction."""
    short_names = filter(names(view).candidates, set(typed))
    return names(view).with_labels(
        {short_name for short_name in short_names if _uses_label(view, member, short_name)}
    )


def _uses_label(view: View, member: str, label: str) -> bool:
    """Returns whether a member has an active twin, a rule, a right or private series by a label."""
    if label in load_fleet(view.state, member) or label in load_private_models(view.state, member):
        return True
    twins = schema.twins.c
    versions = schema.rule_versions.c
    accepted = schema.rule_acceptances.c
    twin = select(twins.twin_id).where(
        twins.model == label,
        twins.owner == member,
        ~twins.retired,
        rights.sees(view, twins.twin_id),
    )
    rule = select(versions.rule).where(
        versions.scope == model_scope(label),
        accepted.member == member,
        accepted.rule == versions.rule,
        accepted.version == versions.version,
        schema.twin_rules.c.rule == versions.rule,
        schema.twin_rules.c.withdrawn < versions.version,
    )
    return any(view.row(query.limit(1)) is not None for query in (twin, rule))
