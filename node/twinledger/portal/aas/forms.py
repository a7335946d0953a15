"""Writes submodels and elements in the five forms of the API, and finds an element by its path."""

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.aas.elements import ANNOTATED, COLLECTION, LIST, Element
from twinledger.portal.aas.identifiers import ID_SHORT, Json, Key, model_reference

CONTAINERS: Final = {"Submodel": "submodelElements", COLLECTION: "value", LIST: "value"}
"""The kinds that have children, and the attribute that holds them."""
_STEP: Final = rf"{ID_SHORT.pattern}(\[(0|[1-9][0-9]{{0,8}})\])*"
_PATH: Final = re.compile(rf"{_STEP}(\.{_STEP})*")
_EVERY_LEVEL: Final = 1_000


class Content(StrEnum):
    """The form of an answer, as the last part of its address names it."""

    NORMAL = ""
    METADATA = "$metadata"
    VALUE = "$value"
    REFERENCE = "$reference"
    PATH = "$path"


@dataclass(frozen=True, slots=True)
class LocatedElement:
    """A submodel or an element, with the keys of its reference and its path of short ids."""

    element: Element
    keys: tuple[Key, ...]
    path: str = ""

    @classmethod
    def of(cls, submodel: Element) -> "LocatedElement":
        """Returns a submodel as the beginning of all paths."""
        return cls(submodel, (("Submodel", submodel.metadata["id"]),))

    def children(self) -> Iterator["LocatedElement"]:
        """Yields the elements directly below it."""
        for index, child in enumerate(self.element.children):
            step = f".{child.id_short}" if child.id_short else f"[{index}]"
            key = (child.kind, child.id_short or str(index))
            yield LocatedElement(child, (*self.keys, key), (self.path + step).removeprefix("."))

    def find(self, path: str) -> "LocatedElement":
        """Returns the element at a path like ``a.b[0]``. Raises BAD_REQUEST or URL_NOT_FOUND."""
        if not _PATH.fullmatch(path):
            raise LedgerError(Code.BAD_REQUEST, f"{excerpt(path)} is not a path like a.b[0]")
        for child in self.children():
            if child.path == path:
                return child
            if path.startswith((f"{child.path}.", f"{child.path}[")):
                return child.find(path)
        raise LedgerError(Code.URL_NOT_FOUND, f"the submodel has no element {excerpt(path)}")


@dataclass(frozen=True, slots=True)
class Form:
    """The modifiers of a request.

    Attributes:
        content: The form.
        levels: How many levels of children are written; 1 for `level=core`.
        blobs: Whether the bytes of a Blob are written.
    """

    content: Content = Content.NORMAL
    levels: int = _EVERY_LEVEL
    blobs: bool = False

    @property
    def needs_elements(self) -> bool:
        """Whether a submodel in this form shows anything of its elements."""
        return self.content not in (Content.METADATA, Content.REFERENCE)

    def write(self, located: LocatedElement) -> Any:
        """Returns the JSON of a submodel or an element."""
        element = located.element
        match self.content:
            case Content.NORMAL:
                return self._normal(element, self.levels)
            case Content.METADATA:
                return _metadata(element)
            case Content.VALUE:
                value = self._value(element, self.levels)
                return {located.keys[-1][1]: value} if located.path else value
            case Content.REFERENCE:
                return model_reference(*located.keys)
            case Content.PATH:
                return [*_paths(located, self.levels)]

    def write_all(self, entries: Iterable[LocatedElement]) -> list[Any]:
        """Returns the JSON of each."""
        return [self.write(entry) for entry in entries]

    def _normal(self, element: Element, levels: int) -> Json:
        result = _metadata(element)
        if element.kind == ANNOTATED:
            annotations = [self._normal(child, 0) for child in element.children if levels]
            result |= element.value | ({"annotations": annotations} if annotations else {})
        elif element.children and levels:
            children = [self._normal(child, levels - 1) for child in element.children]
            result[CONTAINERS[element.kind]] = children
        elif isinstance(element.value, dict):
            result |= self._value(element, levels)
        elif element.value is not None:
            is_text = isinstance(element.value, str)
            result["value"] = element.value if is_text else json.dumps(element.value)
        return result

    def _value(self, element: Element, levels: int) -> Any:
        children = element.children if levels else ()
        if element.kind == LIST:
            return [self._value(child, levels - 1) for child in children]
        if element.kind in CONTAINERS:
            return {child.id_short: self._value(child, levels - 1) for child in children}
        if element.kind == ANNOTATED and children:
            annotations = {child.id_short: self._value(child, 0) for child in children}
            return element.value | {"annotations": annotations}
        if element.kind == "Blob" and not self.blobs:
            return {"contentType": element.value["contentType"]}
        return element.value


def _metadata(element: Element) -> Json:
    name = {"idShort": element.id_short} if element.id_short else {}
    return {"modelType": element.kind} | name | element.metadata


def _paths(located: LocatedElement, levels: int) -> Iterator[str]:
    if located.path:
        yield located.path
    for child in located.children() if levels else ():
        yield from _paths(child, levels - 1)
