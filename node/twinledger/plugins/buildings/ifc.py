"""Reads an IFC model (ISO 16739): each object is a twin, whose name is the object's GlobalId."""

import gc
import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.properties import Properties, loss_records
from twinledger.bulk.records import (
    Design,
    Fate,
    Item,
    Note,
    Position,
    Record,
    Refusal,
    RefusedTwin,
    RelationshipEntry,
    Tally,
    TwinEntry,
    dropped,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.buildings.child import MIB, Reader, read_in_child
from twinledger.plugins.buildings.property_sets import Keys, Leaves, PropertySets, Values, distinct
from twinledger.plugins.buildings.shapes import Shapes
from twinledger.plugins.buildings.step import open_model
from twinledger.plugins.buildings.units import Units, conversions

TOP: Final = "ifc"
_GLOBAL_ID: Final = re.compile(r"[0-9A-Za-z_$]{22}")
_CONNECTS: Final = "connectsTo"
_RELATIONSHIPS: Final = (
    ("IfcRelAggregates", "RelatedObjects", "isPartOf", "RelatingObject"),
    ("IfcRelNests", "RelatedObjects", "isNestedIn", "RelatingObject"),
    ("IfcRelContainedInSpatialStructure", "RelatedElements", "isContainedIn", "RelatingStructure"),
    (
        "IfcRelReferencedInSpatialStructure",
        "RelatedElements",
        "isReferencedIn",
        "RelatingStructure",
    ),
    ("IfcRelDefinesByType", "RelatedObjects", "hasType", "RelatingType"),
    ("IfcRelAssignsToGroup", "RelatedObjects", "isMemberOf", "RelatingGroup"),
    ("IfcRelServicesBuildings", "RelatingSystem", "serves", "RelatedBuildings"),
    ("IfcRelVoidsElement", "RelatedOpeningElement", "voids", "RelatingBuildingElement"),
    ("IfcRelFillsElement", "RelatedBuildingElement", "fills", "RelatingOpeningElement"),
    ("IfcRelProjectsElement", "RelatedFeatureElement", "projectsFrom", "RelatingElement"),
    ("IfcRelCoversBldgElements", "RelatedCoverings", "covers", "RelatingBuildingElement"),
    ("IfcRelSpaceBoundary", "RelatedBuildingElement", "bounds", "RelatingSpace"),
    ("IfcRelFlowControlElements", "RelatedControlElements", "controls", "RelatingFlowElement"),
    ("IfcRelConnectsPortToElement", "RelatingPort", "isPortOf", "RelatedElement"),
    ("IfcRelConnectsPorts", "RelatingPort", _CONNECTS, "RelatedPort"),
    ("IfcRelConnectsElements", "RelatingElement", _CONNECTS, "RelatedElement"),
    ("IfcRelConnectsWithRealizingElements", "RealizingElements", "joins", "RelatingElement"),
    ("IfcRelConnectsWithRealizingElements", "RealizingElements", "joins", "RelatedElement"),
    (
        "IfcRelConnectsStructuralMember",
        "RelatingStructuralMember",
        _CONNECTS,
        "RelatedStructuralConnection",
    ),
)
"""A class with its subclasses, the attribute of the sources, the name, and that of the targets."""
_VALUE_RELATIONSHIPS: Final = (
    "IfcRelDefinesByProperties",
    "IfcRelAssociatesMaterial",
    "IfcRelAssociatesClassification",
)
"""Each has the objects as its fifth attribute, and their values as its sixth."""
_LEFT_OUT: Final = {
    "IfcProductRepresentation": "shapes, of which only digests are kept",
    "IfcOwnerHistory": "records of authors and dates",
    "IfcMaterialProperties": "property sets of materials",
    "IfcProfileProperties": "property sets of profiles",
    "IfcPresentationLayerAssignment": "drawing layers",
    "IfcRelConnectsPathElements": "positions of connections along walls",
}
_OF_WRONG_TYPES: Final = (
    *(AttributeError, TypeError, LookupError, OverflowError, ValueError),
    *(RuntimeError, SystemError),  # the library's
)
_CALLS_DEEP_MAX: Final = 20_000
"""A steel part with a thousand cuts is a chain of as many statements."""


def read_ifc(path: Path, name: str) -> Iterator[Record]:
    """Yields the records of a file.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE or MISSING_EXTRA.
    """
    digests = {f"{TOP}/placement": "moved", f"{TOP}/shape": "reshaped"}
    yield Design(name, TOP, "model.ifc", ("ifc", "ifczip"), digests)
    yield from read_in_child(Reader(_records, "ifcopenshell", "ifc", 1024 * MIB, 5), path, name)


def _records(content: bytes, name: str) -> Iterator[Record]:
    sys.setrecursionlimit(_CALLS_DEEP_MAX)
    gc.disable()  # the child makes millions of lists and no cycles
    model, refusals = open_model(content, name)
    del content
    if not model.by_type("IfcObjectDefinition"):
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} is an IFC file without any object")
    yield from refusals
    yield from _Model(model, name).records()


class _Model:
    """Turns IfcOpenShell's model into records. Dictionaries are by the number of a statement."""

    def __init__(self, model: Any, name: str) -> None:
        self._model = model
        self._position = Position(name)
        self._losses = Counter[str]()
        with self._reading("its units"):
            self._units = Units(model)
        self._sets = PropertySets(self._units, self._losses)
        self._shapes = Shapes("".join(self._units.segment("IfcLengthMeasure")))
        self._ids: dict[int, str] = {}
        self._types: dict[int, list[Any]] = {}
        self._definitions: dict[int, list[Any]] = {}
        self._uses = Counter[int]()
        self._shared: dict[int, list[tuple[Keys, Leaves]]] = {}
        self._type_values: dict[int, Values] = {}
        self._paths: dict[Keys, str] = {}

    @contextmanager
    def _reading(self, subject: Any) -> Iterator[None]:
        """The library checks no types, so a wrong one shows only where its value is used."""
        try:
            yield
        except RecursionError:
            raise self._damaged(subject, "a circle of references, or too long a chain") from None
        except _OF_WRONG_TYPES:
            raise self._damaged(subject, "a value of the wrong type") from None

    def _damaged(self, subject: Any, problem: str) -> LedgerError:
        where = subject if isinstance(subject, str) else f"{_label(subject)} or its parts"
        detail = f"{self._position} is damaged: there is {problem} in {where}"
        return LedgerError(Code.FILE_UNREADABLE, detail)

    def records(self) -> Iterator[Record]:
        """Yields the twins and the relationships in the order of their ids, then the losses."""
        yield Note(
            f"{self._position}: {self._model.schema}; of placements and shapes only digests are"
            " imported, which show that an element was moved or reshaped"
        )
        for kind in self._units.ambiguous:
            yield Note(f"{self._position}: the project has several of {kind}, so none is assumed")
        self._index_values()
        by_id: dict[str, list[Any]] = {}
        for instance in self._model.by_type("IfcObjectDefinition"):
            by_id.setdefault(str(instance.get_argument(0) or ""), []).append(instance)
        for global_id, instances in sorted(by_id.items()):
            yield from self._twins(global_id, instances)
        yield from self._relationships()
        for kind, what in _LEFT_OUT.items():
            self._losses[what] += len(self._model.by_type(kind))
        sets = self._model.by_type("IfcPropertySetDefinition")
        self._losses["property sets of no object"] += sum(
            group.id() not in self._uses for group in sets
        )
        yield from sorted(loss_records(self._losses))

    def _index_values(self) -> None:
        for kind in _VALUE_RELATIONSHIPS:
            for relationship in self._model.by_type(kind):
                with self._reading(relationship):
                    self._define(relationship.get_argument(4), relationship.get_argument(5))
        for instance in self._model.by_type("IfcTypeObject"):
            with self._reading(instance):
                self._define((instance,), instance.HasPropertySets)
        for relationship in self._model.by_type("IfcRelDefinesByType"):
            with self._reading(relationship):
                for related in _several(relationship.RelatedObjects):
                    self._types.setdefault(related.id(), []).extend(
                        _several(relationship.RelatingType)
                    )

    def _define(self, objects: Any, definitions: Any) -> None:
        if objects := _several(objects):
            for item in objects:
                self._definitions.setdefault(item.id(), []).extend(_several(definitions))
            for number in (definition.id() for definition in _several(definitions)):
                self._uses[number] = self._uses.get(number, 0) + len(objects)

    def _twins(self, global_id: str, instances: list[Any]) -> Iterator[Record]:
        """Yields the twin of the objects that have one GlobalId, unless they differ."""
        if not _GLOBAL_ID.fullmatch(global_id):
            yield from self._refused(instances, "an object has no valid GlobalId")
            return
        entries = []
        for instance in instances:
            with self._reading(instance):
                entry, remarks = self._twin(global_id, instance)
            entries.append(entry)
            yield from remarks
        if any(twin_entry != entries[0] for twin_entry in entries[1:]):
            yield from self._refused(instances, "different objects have the same GlobalId")
            yield RefusedTwin(TwinEntry(self._position, global_id))
            return
        yield entries[0]
        for _ in entries[1:]:
            yield from dropped(Item.TWINS, Fate.MERGED, self._position)
        self._ids |= {instance.id(): global_id for instance in instances}

    def _refused(self, instances: list[Any], cause: str) -> Iterator[Record]:
        for instance in instances:
            cells = [str(instance.get_argument(0) or "")]
            yield Refusal(
                self._position, f"{cause}; have its program renew it", _label(instance), cells
            )
            yield from dropped(Item.TWINS, Fate.REFUSED, self._position)

    def _twin(self, global_id: str, instance: Any) -> tuple[TwinEntry, list[Record]]:
        inherited = [self._own_values(type_id) for type_id in self._types.get(instance.id(), ())]
        values = distinct([item for properties in inherited for item in properties.items()])
        if ("materials",) in (own := self._own_values(instance)):
            values.pop(("layers",), None)
        values |= own | self._sets.attributes(instance)
        leaves = [(keys + end, value) for keys, below in values.items() for end, value in below]
        leaves += [(("class",), instance.is_a()), *self._geometry(instance).items()]
        properties = self._stored(global_id, leaves)
        if (name := instance.get_argument(2)) is not None:
            properties.put(("name",), name + "")  # anything but a text raises
        reported = dict(sorted(properties.values.items()))
        return TwinEntry(self._position, global_id, instance.is_a(), reported), [
            *properties.records
        ]

    def _stored(self, global_id: str, leaves: Leaves) -> Properties:
        """Gives values their paths. Most repeat a path and need no check, which saves much time."""
        properties = Properties(self._position, global_id, self._losses)
        stored, paths = properties.values, self._paths
        for keys, value in leaves:
            path = paths.get(keys)
            is_plain = value.isascii() if type(value) is str else type(value) is not list
            if path and is_plain and path not in stored:
                stored[path] = value
                continue
            count = len(stored)
            properties.put((TOP, *keys), value)
            if len(stored) > count:
                paths[keys] = next(reversed(stored))
        return properties

    def _geometry(self, instance: Any) -> dict[Keys, Any]:
        if instance.is_a("IfcProduct"):
            parts = {"placement": instance.get_argument(5), "shape": instance.get_argument(6)}
            return {
                (key,): self._shapes.digest(part) for key, part in parts.items() if part is not None
            }
        if not instance.is_a("IfcProject"):
            return {}
        origins = [*_several(instance.RepresentationContexts)]
        if self._model.schema != "IFC2X3":
            origins += self._model.by_type("IfcCoordinateOperation")  # where it is on the map
        sizes = {("units", *keys): size for keys, size in conversions(self._model).items()}
        return {("placement",): self._shapes.digest(*origins), **sizes}

    def _own_values(self, instance: Any) -> Values:
        """Returns the values that an object or a type has by itself."""
        if (values := self._type_values.get(number := instance.id())) is None:
            definitions = self._definitions.get(number, ())
            values = distinct(
                [item for definition in definitions for item in self._properties(definition)]
            )
            if instance.is_a("IfcTypeObject"):
                self._type_values[number] = values
        return values

    def _properties(self, definition: Any) -> list[tuple[Keys, Leaves]]:
        if (properties := self._shared.get(number := definition.id())) is None:
            if definition.is_a("IfcPropertySetDefinition"):
                properties = self._sets.of_set(definition)
            elif definition.is_a().startswith("IfcMaterial"):
                properties = self._sets.of_material(definition)
            elif definition.is_a().startswith("IfcClassification"):
                properties = self._sets.of_classification(definition)
            else:
                raise TypeError
            if self._uses[number] > 1:
                self._shared[number] = properties
        return properties

    def _relationships(self) -> Iterator[Record]:
        stated = Counter[tuple[str, str, str]]()
        for kind, sources, name, targets in _RELATIONSHIPS:
            for stated_link in self._model.by_type(kind):
                with self._reading(stated_link):
                    stated.update(
                        self._triples(
                            getattr(stated_link, sources), name, getattr(stated_link, targets)
                        )
                    )
        yield from (RelationshipEntry(self._position, *link) for link in sorted(stated))
        if repeated := stated.total() - len(stated):
            yield Tally(Item.RELATIONSHIPS, Fate.READ, repeated)
            yield Tally(Item.RELATIONSHIPS, Fate.MERGED, repeated)
        known = [*_VALUE_RELATIONSHIPS, *(relationship[0] for relationship in _RELATIONSHIPS)]
        for kind in (kind for kind in self._model.types() if kind.startswith("IfcRel")):
            if kind not in known and (others := self._model.by_type(kind, include_subtypes=False)):
                is_left_out = others[0].is_a("IfcRelationship") and not any(
                    map(others[0].is_a, known)
                )
                count = len(others) if is_left_out else 0
                self._losses[f"relationships of the class {kind}"] += count

    def _triples(self, sources: Any, name: str, targets: Any) -> Iterator[tuple[str, str, str]]:
        source: Any
        for source in _several(sources) or [None]:
            for target in _several(targets) or [None]:
                start, end = (
                    instance is not None and self._ids.get(instance.id())
                    for instance in (source, target)
                )
                if not (start and end):
                    self._losses[f"relationships {name} that lack an object at one end"] += 1
                elif name == _CONNECTS:  # it has no direction, and exports differ in theirs
                    yield min(start, end), name, max(start, end)
                elif name == "isNestedIn" and source.is_a("IfcPort"):  # as IFC 2x3 has it
                    yield start, "isPortOf", end
                else:
                    yield start, name, end


def _several(value: Any) -> tuple[Any, ...]:
    """Returns the statements in an attribute that may have none, one, or a set."""
    if value is None or type(value) is tuple:
        return value or ()
    return (value,) if value.id() else value.get_argument(0)  # an IfcPropertySetDefinitionSet


def _label(instance: Any) -> str:
    return f"#{instance.id()} ({instance.is_a()})"
