"""The models that a filter is about. Models are public, but who uses them is not."""

from collections.abc import Iterable

from sqlalchemy import select

from twinledger.mirror.database import schema
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.view import View
from twinledger.twins.fleets import load_fleet
from twinledger.twins.models.family import Families
from twinledger.twins.models.naming import LABEL_PREFIX, ModelNames, explicit_name
from twinledger.twins.private.defaults import load_private_models
from twinledger.twins.rules.definitions import model_scope as scope_of_model


def wanted(view: View, where: Filter) -> frozenset[str] | None:
    """Returns the models and labels that a filter allows; None if it allows all.

    Raises:
        AmbiguousModel: for the short name of several models.
    """
    return None if where.model is None else named(view, where.model, subtypes=where.subtypes)


def named(view: View, name: str, *, subtypes: bool) -> frozenset[str]:
    """Returns the models and labels that a user's name stands for in a list."""
    models = names(view).matching(name)
    return _families(view).of_all(models) if subtypes else models


def names(view: View) -> ModelNames:
    """Returns the registered models by their short names."""
    return view.once(ModelNames, lambda: ModelNames(parents(view)))


def name_of(view: View, model: str) -> str:
    """Returns the name by which a filter finds the twins of a stored id or label, and no others."""
    is_misread = model.startswith(LABEL_PREFIX) or names(view).candidates(model)
    return explicit_name(model) if is_misread else model


def names_for(view: View, typed: Iterable[str], member: str) -> ModelNames:
    """Returns what resolves some names in a member's rule or transaction, as the SDK does."""
    short_names = filter(names(view).candidates, set(typed))
    return names(view).with_labels({it for it in short_names if _uses_label(view, member, it)})


def _uses_label(view: View, member: str, label: str) -> bool:
    """Returns whether a member has an active twin, a rule, a right or private series by a label."""
    if label in load_fleet(view.state, member) or label in load_private_models(view.state, member):
        return True
    twins, versions, accepted = schema.twins.c, schema.rule_versions.c, schema.rule_acceptances.c
    twin = select(twins.twin_id).where(
        twins.model == label,
        twins.owner == member,
        ~twins.retired,
        rights.sees(view, twins.twin_id),
    )
    rule = select(versions.rule).where(
        versions.scope == scope_of_model(label),
        accepted.member == member,
        accepted.rule == versions.rule,
        accepted.version == versions.version,
        schema.twin_rules.c.rule == versions.rule,
        schema.twin_rules.c.withdrawn < versions.version,
    )
    return any(view.row(query.limit(1)) is not None for query in (twin, rule))


def family_of(view: View, name: str) -> frozenset[str]:
    """Returns a model or the models of a short name, with subtypes and later versions."""
    return _families(view).of(name)


def _families(view: View) -> Families:
    return view.once(Families, lambda: Families(parents(view)))


def parents(view: View) -> dict[str, list[str]]:
    """Returns the models that each registered model extends directly."""
    query = select(schema.models.c.model_id, schema.models.c.extends)
    return view.once(parents, lambda: {model: each.split() for model, each in view.rows(query)})
