"""Turns shells into twins. It is the inverse of ``portal/aas``.

A submodel and its collections become segments of paths, and everything else a whole value. What a
mirror wrote states its own twin ids and paths, and gets them back.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final

from basyx.aas import model

from twinledger.bulk.properties import Measured, Properties, is_label, loss_records
from twinledger.bulk.records import (
    Fate,
    Item,
    Note,
    Position,
    Record,
    RelationshipEntry,
    TwinEntry,
    Units,
    dropped,
)
from twinledger.core.ledger.canonical import EPOCH, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS

ELEMENTS_MAX: Final = 1_000_000
"""Of one file. A submodel counts once for each shell that refers to it."""

UNIT: Final = "twinledger:unit"
"""The extension in which `aas_files` passes an element's unit through BaSyx."""
_SHELL: Final = "shell"
"""The segment below which a twin has what its shell says about the asset."""
OF_A_MIRROR: Final = re.compile(r"urn:twinledger:[0-9a-f]{16}:(?:shell|submodel):([^/]+)(?:/.+)?")
_DIGESTED: Final = re.compile(r".*_[0-9a-f]{8}")
_OFFSET: Final = re.compile(r"[+-][0-9]{2}:[0-9]{2}$")
_EMPTY: Final = "AAS elements without a value"
_FILES: Final = "AAS files and blobs"


class _Collection(dict[str, Any]):
    """Values that become properties of their own, as far as paths are deep enough."""


def twins_of(
    identifiables: Sequence[model.Identifiable], position: Position, losses: Counter[str]
) -> list[Record]:
    """Returns a twin for each shell and for each submodel without one, and what is lost."""
    shells = [
        identifiable
        for identifiable in identifiables
        if isinstance(identifiable, model.AssetAdministrationShell)
    ]
    submodels = {
        identifiable.id: identifiable
        for identifiable in identifiables
        if isinstance(identifiable, model.Submodel)
    }
    reader = _Reader(position, losses)
    unused = dict(submodels)
    for shell in shells:
        ids = sorted({reference.key[0].value for reference in shell.submodel})
        losses["submodels that a shell names and the file lacks"] += len({*ids} - submodels.keys())
        reader.add_twin(
            shell.id,
            shell,
            [submodels[submodel_id] for submodel_id in ids if submodel_id in submodels],
        )
        for identifier in ids:
            unused.pop(identifier, None)
    for submodel in unused.values():
        reader.add_twin(submodel.id, None, [submodel])
    notes = []
    if any(submodel.kind is model.ModellingKind.TEMPLATE for submodel in submodels.values()):
        notes.append(Note(f"{position}: it has submodel templates, whose values are only examples"))
    return [*notes, *reader.twins, *reader.relationships, *loss_records(losses)]


def _twin_id(identifier: str) -> str:
    match = OF_A_MIRROR.fullmatch(identifier)
    return match[1] if match else identifier


def _extensions(element: model.Referable) -> dict[str, str]:
    return {extension.name: str(extension.value) for extension in element.extension}


class _Reader:
    """Reads the twins of one file."""

    def __init__(self, position: Position, losses: Counter[str]) -> None:
        self.twins: list[Record] = []
        self.relationships: list[Record] = []
        self._related: set[tuple[str, str, str]] = set()
        self._position, self._losses = position, losses
        self._elements = 0
        self._is_of_mirror = False

    def add_twin(
        self,
        identifier: str,
        shell: model.AssetAdministrationShell | None,
        submodels: Sequence[model.Submodel],
    ) -> None:
        twin = _twin_id(identifier)
        self._is_of_mirror = twin != identifier
        reported, desired = (
            Properties(self._position, twin, self._losses, DEFAULT_LIMITS) for _ in range(2)
        )
        asset_type = shell.asset_information.asset_type if shell else None
        label = str(asset_type) if is_label(asset_type) else ""
        entry = TwinEntry(self._position, twin, label, reported.values, desired.values)
        if self._is_of_mirror:
            entry.retired = "retired" in _extensions(shell or submodels[0])
            for submodel in submodels:
                self._restore(submodel, twin, {"reported": reported, "desired": desired})
        else:
            if shell:
                self._spread(reported, (_SHELL,), self._asset(shell, is_labelled=bool(label)))
            for name, submodel in _by_name(submodels).items():
                self._spread(reported, (name,), self._collection(submodel.submodel_element))
        entry.units = desired.units | reported.units
        self.twins += [entry, *reported.records, *desired.records]

    def _asset(self, shell: model.AssetAdministrationShell, *, is_labelled: bool) -> _Collection:
        asset = shell.asset_information
        self._losses[_FILES] += asset.default_thumbnail is not None
        values = {
            "idShort": shell.id_short,
            "assetKind": asset.asset_kind.name.title().replace("_", ""),
            "assetType": None if is_labelled else asset.asset_type,
        }
        return _Collection(
            {key: value for key, value in values.items() if value} | _asset_ids(asset)
        )

    def _spread(self, properties: Properties, keys: tuple[str, ...], value: Any) -> None:
        if isinstance(value, _Collection) and len(keys) < DEFAULT_LIMITS.max_path_depth:
            for key, item in value.items():
                self._spread(properties, (*keys, key), item)
        else:
            properties.put(keys, value, _units(value))

    def _restore(self, element: Any, twin: str, sections: dict[str, Properties]) -> None:
        """Puts what a mirror wrote at the path that its extension `key` states."""
        section, _, path = _extensions(element).get("key", "").partition("/")
        if section in sections:
            if (value := self._value(element, "")) is not None:
                sections[section].put(tuple(path.split("/")), value, _units(value))
            return
        self._count_element()
        if section == "relationship":
            name, _, target = path.partition("/")
            self._add_relationship(element, twin, name, target)
        elif section == "telemetry":
            self._losses["last samples of series"] += 1
        elif isinstance(element, model.UniqueIdShortNamespace):
            for child in element:
                self._restore(child, twin, sections)
        else:
            self._losses[_FILES if section else "AAS elements that no mirror wrote"] += 1

    def _count_element(self) -> None:
        self._elements += 1
        if self._elements > ELEMENTS_MAX:
            detail = f"the shells of {self._position} have more than {ELEMENTS_MAX:,} elements"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)

    def _collection(self, elements: Iterable[model.SubmodelElement]) -> _Collection:
        values = (
            (name, self._value(element, name))
            for element in elements
            for name in [self._name(element)]
        )
        return _Collection({name: value for name, value in values if value is not None})

    def _name(self, element: model.SubmodelElement) -> str:
        name = element.id_short or ""
        if self._is_of_mirror and element.display_name and _DIGESTED.fullmatch(name):
            return element.display_name.get("en", name)
        return name

    def _value(self, element: model.SubmodelElement, name: str) -> Any:
        """Returns the value of an element; None if it has none, which is counted as a loss."""
        self._count_element()
        if isinstance(element, model.RelationshipElement):
            self._relate(element, name)
        elif isinstance(element, model.File | model.Blob):
            self._losses[_FILES] += 1
        elif isinstance(element, model.Operation | model.EventElement | model.Capability):
            self._losses["AAS operations, events and capabilities"] += 1
        elif isinstance(element, model.SubmodelElementCollection | model.SubmodelElementList):
            return self._container(element, name)
        elif isinstance(element, model.Entity):
            statements = self._collection(element.statement)
            kind = element.entity_type and element.entity_type.name.title().replace("_", "")
            values = {"statements": statements, "entityType": kind, **_asset_ids(element)}
            return _Collection({key: value for key, value in values.items() if value})
        else:
            value = _data(element)
            if value is not None and (value != "" or self._is_of_mirror):
                unit = _extensions(element).get(UNIT)
                return Measured(value, unit) if unit else value
            self._losses[_EMPTY] += 1
        return None

    def _container(
        self, element: model.SubmodelElementCollection | model.SubmodelElementList[Any], name: str
    ) -> Any:
        is_kept = self._is_of_mirror and not element.value  # there it is a value, not a template
        self._losses[_EMPTY] += not element.value and not is_kept
        if isinstance(element, model.SubmodelElementList):
            items = [self._value(child, name) for child in element.value]
            return items if is_kept or any(item is not None for item in items) else None
        values = self._collection(element.value)
        if self._is_of_mirror and _is_mixed_list(element):
            return [values.get(child.id_short or "") for child in element.value]
        return values if values or is_kept else None

    def _relate(self, element: model.RelationshipElement, name: str) -> None:
        ends = [
            _twin_id(end.key[0].value)
            for end in (element.first, element.second)
            if end and [key.type for key in end.key] == [model.KeyTypes.ASSET_ADMINISTRATION_SHELL]
        ]
        if ends[1:]:
            self._add_relationship(element, ends[0], name, ends[1])
        else:
            self._losses["AAS relationships whose ends are not both shells"] += 1

    def _add_relationship(self, element: Any, source: str, name: str, target: str) -> None:
        """Adds a relationship, with its annotations as properties."""
        properties = Properties(self._position, source, self._losses, DEFAULT_LIMITS)
        for key, value in self._collection(getattr(element, "annotation", ())).items():
            properties.put_entry(key, value)
            if units := _units(value):
                properties.units[key] = units
        if properties.values or (source, name, target) not in self._related:
            self._related.add((source, name, target))
            entry = RelationshipEntry(self._position, source, name, target, properties.values)
            self.relationships.append(entry._replace(units=properties.units))
        else:
            self.relationships += dropped(Item.RELATIONSHIPS, Fate.MERGED, self._position)
        self.relationships += properties.records


def _units(value: Any) -> Units:
    if isinstance(value, Measured):  # both ends of a range have its unit
        return dict.fromkeys(value.value, value.unit) if type(value.value) is dict else value.unit
    if not isinstance(value, dict | list):
        return ""
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {key: units for key, item in items if (units := _units(item))}


def _is_mixed_list(collection: model.SubmodelElementCollection) -> bool:
    """Returns whether a mirror wrote a list so, because AAS allows only one type in a list."""
    items = list(collection.value)
    is_numbered = all(item.id_short == f"item{index}" for index, item in enumerate(items))
    return (
        is_numbered and len({(type(item), getattr(item, "value_type", None)) for item in items}) > 1
    )


def _by_name(submodels: Sequence[model.Submodel]) -> dict[str, model.Submodel]:
    """Names submodels by their short ids. One that is not unique gets a digest of the id."""
    counts = Counter([_SHELL, None, *(submodel.id_short for submodel in submodels)])
    named = {}
    for submodel in submodels:
        digest = hashlib.sha256(submodel.id.encode()).hexdigest()[:8]
        name = submodel.id_short or "Submodel"
        named[name if counts[submodel.id_short] == 1 else f"{name}_{digest}"] = submodel
    return named


def _asset_ids(asset: model.AssetInformation | model.Entity) -> dict[str, Any]:
    pairs = sorted((asset_id.name, asset_id.value) for asset_id in asset.specific_asset_id)
    ids = {
        "globalAssetId": asset.global_asset_id,
        "specificAssetIds": [{"name": name, "value": value} for name, value in pairs],
    }
    return {key: value for key, value in ids.items() if value}


def _data(element: model.SubmodelElement) -> Any:
    if isinstance(element, model.MultiLanguageProperty):
        return dict(element.value or {}) or None
    if isinstance(element, model.Range):
        ends = {"min": _typed(element.min), "max": _typed(element.max)}
        return {key: end for key, end in ends.items() if end not in (None, "")} or None
    if isinstance(element, model.ReferenceElement):
        return [key.value for key in element.value.key] if element.value else None
    return _typed(element.value) if isinstance(element, model.Property) else None


def _typed(value: Any) -> Any:
    """Returns a value of XML Schema in the ledger's type for it, or else as its text."""
    if value is None or isinstance(value, bool | Decimal):
        return value
    for kind in (int, float, str):
        if isinstance(value, kind):
            return kind(value)  # BaSyx has subclasses
    if isinstance(value, bytearray):
        return bytes(value)
    if isinstance(value, datetime) and value.tzinfo:
        return Timestamp((value - EPOCH) // timedelta(microseconds=1))
    text = model.datatypes.xsd_repr(value)
    if zone := getattr(value, "tzinfo", None):  # BaSyx writes a date's +13:00 as -11:00
        text = _OFFSET.sub(time(tzinfo=zone).isoformat().removeprefix("00:00:00"), text)
    return text.replace("+00:00", "Z")
