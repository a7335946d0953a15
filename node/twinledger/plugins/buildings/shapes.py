"""Digests the placement and the shape of an IFC element, so that a revision shows what was moved.

A digest covers classes and values, and neither the numbers of statements nor the order of a set.
"""

import hashlib
from typing import Any, Final

_MILLIONTHS: Final = 1e6
"""Numbers are rounded to these, since two exports of one model differ in their last digits."""
_DIGEST_DIGITS: Final = 16
_SHORT_TEXT: Final = 80
"""A shorter text, such as that of a point, stands for itself, which is faster."""
_IGNORED: Final = frozenset({"ContextOfItems", "Name", "Description", "ProfileName"})
_UNORDERED: Final = frozenset({"Representations"})
"""A list in the schema, whose order means nothing."""


class Shapes:
    """The digests of one model. Each part is visited once, however many elements share it."""

    def __init__(self, length_unit: str) -> None:
        self._unit = length_unit
        self._digests: dict[int, str] = {}
        self._attributes: dict[str, list[tuple[int, bool]]] = {}

    def digest(self, *parts: Any) -> str:
        """Returns the digest of the statements in `parts` and of all that they refer to."""
        return _digest(" ".join([self._unit, *sorted([self._text(part) for part in parts])]))

    def _text(self, value: Any) -> str:
        kind = type(value)
        if kind is tuple:
            if value and type(value[0]) is float:
                return str([round(coordinate * _MILLIONTHS) for coordinate in value])
            return f"[{', '.join([self._text(item) for item in value])}]"
        if kind is float or kind is int:
            return str(round(value * _MILLIONTHS))
        if value is None or kind is str or kind is bool:
            return ascii(value)
        if not (number := value.id()):  # a value with its type, such as IFCLINEINDEX((1,2))
            return f"{value.is_a()}{self._text(value.get_argument(0))}"
        return self._digests.get(number) or self._statement(value, number)

    def _statement(self, instance: Any, number: int) -> str:
        texts = [kind := instance.is_a()]
        if (attributes := self._attributes.get(kind)) is None:
            attributes = self._attributes[kind] = _attributes_of(instance)
        for index, is_set in attributes:
            if (value := instance.get_argument(index)) is None:
                texts.append("$")
            elif is_set:
                texts.append(str(sorted([self._text(item) for item in value])))
            else:
                texts.append(self._text(value))
        text = f"({' '.join(texts)})"
        digest = self._digests[number] = text if len(text) < _SHORT_TEXT else _digest(text)
        return digest


def _attributes_of(instance: Any) -> list[tuple[int, bool]]:
    """Returns the index of each attribute that counts, and whether it is a set."""
    declaration = instance.declaration.as_entity()
    attributes = []
    for index, attribute in enumerate(declaration.all_attributes()):
        if attribute.name() not in _IGNORED and not declaration.derived()[index]:
            many = attribute.type_of_attribute().as_aggregation_type()
            is_set = bool(many) and many.type_of_aggregation_string() == "set"
            attributes.append((index, is_set or attribute.name() in _UNORDERED))
    return attributes


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:_DIGEST_DIGITS]
