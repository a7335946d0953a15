"""The models that a filter is about. Models are public, but who uses them is not."""

from sqlalchemy import select

from twinledger.core.twins.models.family import Families
from twinledger.core.twins.models.naming import LABEL_PREFIX, ModelNames, explicit_name
from twinledger.mirror.database import schema
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.view import View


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


def family_of(view: View, name: str) -> frozenset[str]:
    """Returns a model or the models of a short name, with subtypes and later versions."""
    return _families(view).of(name)


def _families(view: View) -> Families:
    return view.once(Families, lambda: Families(parents(view)))


def parents(view: View) -> dict[str, list[str]]:
    """Returns the models that each registered model extends directly."""
    query = select(schema.models.c.model_id, schema.models.c.extends)
    return view.once(
        parents, lambda: {model: extends.split() for model, extends in view.rows(query)}
    )
