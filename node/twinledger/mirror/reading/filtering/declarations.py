"""What the registered models say about a path: its type, its unit, and the names of its values."""

from collections import defaultdict
from collections.abc import Mapping
from typing import Final, NamedTuple, TypeAlias

from sqlalchemy import select

from twinledger.core.twins.models.describing import Part, part_at
from twinledger.mirror.database import schema
from twinledger.mirror.database.deriving.typed_values import fold
from twinledger.mirror.reading.filtering.filters import keys_of
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.view import View
from twinledger.v1.model_pb2 import ComplexSchema, Quantity

_CACHED_MAX: Final = 50_000
_CACHED_NAMES_MAX: Final = 64


class Declaration(NamedTuple):
    """A model's type for a path, or for the members of the list there.

    Attributes:
        type: A standard schema of DTDL, which for an enum is that of its values; else empty.
        unit: Its unit; empty if it has none.
        names: The folded names and display names of an enum, each with its value.
    """

    type: str = ""
    unit: str = ""
    names: tuple[tuple[str, int | str], ...] = ()


Declared: TypeAlias = Mapping[Declaration, frozenset[str]]
"""The models that make each declaration."""

_cache: Final[dict[tuple[str, str, str], Declaration | None]] = {}
"""By the transaction that registered a model, so it is right for every chain and history."""


def of_path(view: View, path: str, models: frozenset[str] | None) -> Declared:
    """Returns the declarations of a path among `models`, or among all models."""
    table = schema.models.c
    name = keys_of(path)[0].partition("/")[2]
    query = select(table.model_id, table.transaction_id)
    registered = view.once("registrations", lambda: view.rows(query))
    loaded = models_of(view)
    result = defaultdict[Declaration, set[str]](set)
    for model, transaction_id in registered:
        if models is not None and model not in models:
            continue
        try:
            declaration = _cache[transaction_id, model, name]
        except KeyError:
            declaration = in_parts(loaded.parts(model), name)
            if len(_cache) >= _CACHED_MAX:
                _cache.clear()
            if declaration is None or len(declaration.names) <= _CACHED_NAMES_MAX:
                _cache[transaction_id, model, name] = declaration
        if declaration is not None:
            result[declaration].add(model)
    return {declaration: frozenset(model_ids) for declaration, model_ids in result.items()}


def by_unit(declared: Declared) -> dict[str, frozenset[str]]:
    """Returns the models of each unit."""
    units = sorted({declaration.unit for declaration in declared if declaration.unit})
    return {
        unit: frozenset[str]().union(
            *(m for declaration, m in declared.items() if declaration.unit == unit)
        )
        for unit in units
    }


def in_parts(parts: Mapping[str, Part], path: str) -> Declaration | None:
    """Returns what one model, given by its parts, declares of a path."""
    part, segments = part_at(parts, path)
    if part is None or part.kind not in ("property", "telemetry"):
        return None
    keys = list[str | int]()
    quantity, inner = _past_lists(part, keys)
    for segment in segments:
        keys.append(segment)
        quantity, inner = _past_lists(part, keys)
    if not (quantity.schema.standard or quantity.schema.HasField("complex")):
        return None
    names = tuple(
        (fold(name), getattr(value.value, str(value.value.WhichOneof("kind"))))
        for value in inner.enum.values
        for name in (value.name, *(label.text for label in value.labels.display_name))
    )
    if names:
        return Declaration("string" if isinstance(names[0][1], str) else "integer", names=names)
    return Declaration(quantity.schema.standard, part.unit(keys))


def _past_lists(part: Part, keys: list[str | int]) -> tuple[Quantity, ComplexSchema]:
    """Appends an index to `keys` while they lead to a list, and returns what they lead to."""
    while (quantity := part.quantity_at(keys)).schema.HasField("complex"):
        inner = part.model.schemas[quantity.schema.complex]
        if not inner.HasField("array"):
            return quantity, inner
        keys.append(0)
    return quantity, ComplexSchema()
