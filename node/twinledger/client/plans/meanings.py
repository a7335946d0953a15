"""Finds the values that two models both accept, but with different meanings. It is pure.

Execution knows neither units nor the names of an enum, so only clients can see this.
"""

from collections.abc import Iterator, Mapping, Sequence

from twinledger.client.wire import PropertyValue, from_message
from twinledger.core.twins.models.describing import Part, part_at
from twinledger.v1.model_pb2 import ComplexSchema, Quantity


def misread(
    old: Mapping[str, Part], new: Mapping[str, Part], path: str, value: PropertyValue
) -> Iterator[tuple[str, str]]:
    """Yields the path of each part of a stored value that would be misread, and says how."""
    (before, keys), (after, _) = part_at(old, path), part_at(new, path)
    for inner, item in _items((), value):
        if before and after:
            at = (*keys, *inner)
            name = "/".join([path, *map(str, inner)])
            was = before.unit(at)
            becomes = after.unit(at)
            if was and becomes and was != becomes:
                yield name, f"is in {was}, and would be read as {becomes}"
            schemas = (part.complex_schema(part.quantity_at(at)) for part in (before, after))
            for stored, was, becomes in _renumbered(*schemas):
                if stored == item:
                    yield name, f"is {was}, and would be read as {becomes}"


def is_reinterpreted(old: Mapping[str, Part], new: Mapping[str, Part], path: str) -> bool:
    """Returns whether any value at a path would mean something else in the new model."""
    (before, keys), (after, _) = part_at(old, path), part_at(new, path)
    if not (before and after):
        return False
    pairs = _matched(_quantities(before, keys), _quantities(after, keys))
    seen = set[tuple[int, int]]()
    while pairs:
        was, becomes = pairs.pop()
        if was.unit and becomes.unit and was.unit != becomes.unit:
            return True
        key = was.schema.complex, becomes.schema.complex
        if (
            was.schema.HasField("complex")
            and becomes.schema.HasField("complex")
            and key not in seen
        ):
            seen.add(key)
            schemas = before.complex_schema(was), after.complex_schema(becomes)
            if _renumbered(*schemas):
                return True
            pairs += _matched(*map(_inside, schemas))
    return False


def _matched(old: dict[str, Quantity], new: dict[str, Quantity]) -> list[tuple[Quantity, Quantity]]:
    return [(old[key], new[key]) for key in old.keys() & new.keys()]


def _quantities(part: Part, keys: Sequence[str]) -> dict[str, Quantity]:
    command = part.content.command
    own = {
        "": part.quantity_at(keys),
        ">": command.request.quantity,
        "<": command.response.quantity,
    }
    return own | {field.name: field.quantity for field in part.content.relationship.properties}


def _inside(schema: ComplexSchema) -> dict[str, Quantity]:
    fields = {field.name: field.quantity for field in schema.object.fields}
    return fields | {"*": schema.map, "[]": Quantity(schema=schema.array)}


def _renumbered(old: ComplexSchema, new: ComplexSchema) -> list[tuple[object, str, str]]:
    """Returns each enum value whose name moves to or from another, with its old and new name."""
    was: dict[object, str] = {from_message(value.value): value.name for value in old.enum.values}
    becomes: dict[object, str] = {
        from_message(value.value): value.name for value in new.enum.values
    }
    kept = {*was.values()} & {*becomes.values()}
    changed = [
        (key, name, becomes[key]) for key, name in was.items() if becomes.get(key, name) != name
    ]
    return [change for change in changed if not kept.isdisjoint(change[1:])]


def _items(
    keys: Sequence[str | int], value: PropertyValue
) -> Iterator[tuple[Sequence[str | int], PropertyValue]]:
    """Yields a value and all that is inside it, each with its keys."""
    yield keys, value
    if isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _items((*keys, key), inner)
