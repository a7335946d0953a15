"""Turns a twin into a shell and its submodels.

Which submodels a twin has follows from its model alone. So listing shells reads no values, and
says nothing about the parts that the principal may not read.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from sqlalchemy import select

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.twins.models.describing import Part, part_at
from twinledger.core.twins.records import Origin
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import ListedTwin, TwinDetail
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.view import View
from twinledger.portal.aas import elements
from twinledger.portal.aas.elements import Element
from twinledger.portal.aas.identifiers import (
    Identifiers,
    Json,
    external_reference,
    id_short,
    model_reference,
)

ELEMENTS_MAX: Final = 20_000
"""The most elements in one submodel."""
TWIN_ID: Final = "twinId"
"""The name of the specific asset id that holds a twin's id."""
SUB_PATH: Final = ContextVar("sub_path", default="")
"""The mirror's sub-path behind a proxy, with which the address of a file begins."""
_SECTIONS: Final = {
    "Properties": "reported",
    "Desired": "desired",
    "Telemetry": "telemetry",
    "Relationships": "relationship",
    "Files": "file",
}
"""The submodels that every twin has, and how the keys of their parts begin."""

_AtPath = tuple[list[str], Element]
"""An element, and its path below a submodel or collection."""


class Outline(NamedTuple):
    """A submodel without its elements.

    Attributes:
        twin_id: Its twin.
        section: How the keys of its parts begin.
        component: The component whose properties it has; empty if it is not of a component.
        head: Its own attributes.
    """

    twin_id: str
    section: str
    component: str
    head: Element

    @property
    def id(self) -> str:
        """The id of the submodel."""
        return str(self.head.metadata["id"])


class Shells:
    """Makes the shells and submodels of one query."""

    def __init__(self, view: View) -> None:
        self.ids = Identifiers(view.scalar(select(schema.mirror.c.chain_id)))
        self._models = models_of(view)
        self._components = cache(self._components_of)

    def _components_of(self, model_id: str) -> dict[str, str]:
        """Returns the model of each component of a model, by the component's name."""
        parts = self._models.parts(model_id).values()
        return {part.path: part.content.component for part in parts if part.kind == "component"}

    def shell(self, twin: ListedTwin) -> Json:
        """Returns a twin's shell."""
        asset = {
            "assetKind": "Instance",
            "globalAssetId": self.ids.of("asset", twin.id),
            "specificAssetIds": [{"name": TWIN_ID, "value": twin.id}],
        }
        references = [model_reference(("Submodel", outline.id)) for outline in self.outlines(twin)]
        return {
            "modelType": "AssetAdministrationShell",
            "id": self.ids.of("shell", twin.id),
            "idShort": id_short(twin_name(twin.id)),
            **elements.display_name(twin_name(twin.id)),
            **elements.extensions(owner=twin.owner, retired="true" if twin.retired else None),
            "assetInformation": asset | ({"assetType": twin.model} if twin.model else {}),
            "submodels": references,
        }

    def outlines(self, twin: ListedTwin | TwinDetail) -> Iterator[Outline]:
        """Yields a twin's submodels without their elements."""

        def head(name: str, id_part: str, semantic_id: str) -> Element:
            metadata = {
                "id": self.ids.of("submodel", f"{twin.id}/{id_part}"),
                "kind": "Instance",
                "semanticId": external_reference(semantic_id),
                **(elements.extensions(retired="true") if twin.retired else {}),
            }
            return Element("Submodel", metadata=metadata).named(name)

        for name, section in _SECTIONS.items():
            model_id = self._models[twin.model].id if section == "reported" else ""
            semantic_id = model_id or f"urn:twinledger:submodel:{name}"
            yield Outline(twin.id, section, "", head(name, name, semantic_id))
        for name, model_id in self._components(twin.model).items():
            yield Outline(twin.id, "reported", name, head(name, f"component/{name}", model_id))

    def submodel(self, outline: Outline, twin: TwinDetail) -> Element:
        """Returns a submodel with its elements, or raises ANSWER_TOO_LARGE."""
        parts = self._models.parts(twin.model)
        if outline.section == "relationship":
            source = self._relationships(twin, parts)
        else:
            source = self._values(outline, twin, parts)
        entries = []
        size = 0
        for path, element in source:
            size += len(path) - 1 + element.size
            if size > ELEMENTS_MAX:
                detail = f"the submodel has more than {ELEMENTS_MAX:,} elements; REST has the twin"
                raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
            entries.append((path, element))
        prefix = f"{outline.component}/" if outline.component else ""
        children = _tree(entries, {} if outline.section == "file" else parts, prefix)
        return replace(outline.head, children=children)

    def _values(
        self, outline: Outline, twin: TwinDetail, parts: Mapping[str, Part]
    ) -> Iterator[_AtPath]:
        """Yields the properties, last samples, private values and files of one submodel."""
        components = self._components(twin.model) if outline.section == "reported" else {}

        def path_of(key: str) -> list[str]:
            section, first, *rest = key.split("/")
            component, path = (first, rest) if first in components else ("", [first, *rest])
            return path if (section, component) == (outline.section, outline.component) else []

        values = twin.values
        private = {private_series.key: private_series for private_series in twin.private_series}
        for key, series in private.items():
            if key not in values and (path := path_of(key)):
                element = elements.of_value(None, *part_at(parts, series.name))
                marks = elements.extensions(key=key, private="true", gap=series.doubt(None))
                yield path, element.described(marks)
        for key, value in values.items():
            if path := path_of(key):
                element = elements.of_value(value.value, *part_at(parts, value.path))
                mark, gap = ("true", private[key].doubt(value)) if key in private else (None, None)
                marks = _source(key, value.time_us, value.origin, private=mark, gap=gap)
                yield path, element.described(marks)
        for content in twin.contents:
            if not content.erased and (path := path_of(content.path)):
                name = content.path.partition("/")[2]
                if outline.section == "file":
                    address = f"{SUB_PATH.get()}/api/v1/twins/{twin.id}/files/{name}"
                    element = Element(
                        "File", value={"contentType": elements.BYTES, "value": address}
                    )
                else:
                    element = elements.of_value(None, *part_at(parts, name))
                time_us = content.origin.effective_time_us
                yield (
                    path,
                    element.described(
                        _source(content.path, time_us, content.origin, private="true")
                    ),
                )

    def _relationships(self, twin: TwinDetail, parts: Mapping[str, Part]) -> Iterator[_AtPath]:
        by_name: defaultdict[str, list[Element]] = defaultdict(list)
        first = self.ids.shell_reference(twin.id)
        # A list has elements of one kind, so one relationship with properties decides for its name.
        annotated = {link.name for link in twin.outgoing if link.properties}
        for link in twin.outgoing:
            if link.properties is None:
                detail = "the twin's relationships have too many properties for one submodel"
                raise LedgerError(Code.ANSWER_TOO_LARGE, detail)
            ends = {"first": first, "second": self.ids.shell_reference(link.target_id)}
            retired = "true" if link.target_retired else None
            source = _source(
                link.key, link.origin.effective_time_us, link.origin, targetRetired=retired
            )
            kind = elements.ANNOTATED if link.name in annotated else "RelationshipElement"
            notes = [elements.annotation(*entry) for entry in link.properties.items()]
            by_name[link.name].append(Element(kind, metadata=source, value=ends, children=notes))
        for name, links in by_name.items():
            meaning = elements.meaning(parts[name]) if name in parts else {}
            yield name.split("."), elements.list_of(links).described(meaning)


def _source(key: str, time_us: int, origin: Origin, **marks: str | None) -> Json:
    time = Timestamp(time_us)
    return elements.extensions(
        key=key,
        time=time.isoformat() if time.in_calendar() else str(time_us),
        authors=" ".join(origin.authors),
        **marks,
    )


def _tree(entries: Iterable[_AtPath], parts: Mapping[str, Part], prefix: str) -> list[Element]:
    """Returns elements by name, in a collection for each step that their paths have."""
    groups: defaultdict[str, list[_AtPath]] = defaultdict(list)
    for path, element in entries:
        # A series may lie below another. That one then stands in the collection, without a name.
        groups[path[0] if path else ""].append((path[1:], element))
    tree = []
    for name, group in sorted(groups.items()):
        rest, element = group[0]
        if name and (rest or len(group) > 1):
            element = Element(elements.COLLECTION, children=_tree(group, parts, f"{prefix}{name}/"))
        part = parts.get(prefix + name)
        tree.append(element.described(elements.meaning(part) if part else {}).named(name))
    return tree
