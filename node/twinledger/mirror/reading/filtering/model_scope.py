"""The models that a filter is about. Models are public, but who uses them is not."""

from sqlalchemy import select

from twinledger.mirror.database import schema
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.view import View
from twinledger.twins.models.family import Families


def wanted(view: View, where: Filter) -> frozenset[str] | None:
    """Returns the models and labels that a filter allows; None if it allows all."""
    if where.model is None:
        return None
    return family_of(view, where.model) if where.subtypes else frozenset([where.model])


def family_of(view: View, name: str) -> frozenset[str]:
    """Returns a model or the models of a short name, with subtypes and later versions."""
    return view.once(Families, lambda: Families(parents(view))).of(name)


def parents(view: View) -> dict[str, list[str]]:
    """Returns the models that each registered model extends directly."""
    query = select(schema.models.c.model_id, schema.models.c.extends)
    return view.once(parents, lambda: {model: each.split() for model, each in view.rows(query)})
