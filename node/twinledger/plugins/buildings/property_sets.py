"""Reads the values of IFC objects: attributes, property sets, materials and classifications.

Attributes are read by their index where there are millions, because a name costs four times more.
"""

from collections import Counter
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Final, TypeAlias

from twinledger.core.ledger.escapes.grammar import flaw_of
from twinledger.plugins.buildings.units import Units

Keys: TypeAlias = tuple[str, ...]
Leaves: TypeAlias = list[tuple[Keys, Any]]
"""The values of one property, each with the segments that follow the property's name."""
Values: TypeAlias = dict[Keys, Leaves]
"""Properties by the segments of their names. An occurrence overrides its type by these."""

_PLAIN: Final = (str, float, int, bool)
_FIRST_OWN_ATTRIBUTE: Final = 3
"""GlobalId, OwnerHistory and Name come first."""
_READ_ELSEWHERE: Final = frozenset(
    {"ObjectPlacement", "Representation", "RepresentationMaps", "RepresentationContexts"}
    | {"HasPropertySets", "UnitsInContext"}
)
_NESTING_MAX: Final = 2
"""With ifc/sets/SET, a name, a bound and a unit, this fills the 8 segments of a path."""
_BOUNDS: Final = (("upper", 2), ("lower", 3), ("setPoint", 5))
_MATERIAL_PARTS: Final = {
    "IfcMaterialLayerSetUsage": "ForLayerSet",
    "IfcMaterialLayerSet": "MaterialLayers",
    "IfcMaterialProfileSetUsage": "ForProfileSet",
    "IfcMaterialProfileSet": "MaterialProfiles",
    "IfcMaterialConstituentSet": "MaterialConstituents",
    "IfcMaterialList": "Materials",
}


class PropertySets:
    """Reads the values of one model, and counts in `losses` what it leaves out."""

    def __init__(self, units: Units, losses: Counter[str]) -> None:
        self._units, self._losses = units, losses
        self._attributes: dict[str, list[tuple[int, str, Keys]]] = {}

    def attributes(self, instance: Any) -> Values:
        """Returns the attributes that are plain values or lists of them, such as Tag."""
        if (kind := instance.is_a()) not in self._attributes:
            self._attributes[kind] = [
                (index, attribute.name(), self._units.segment(_type_name(attribute)))
                for index, attribute in enumerate(instance.declaration.as_entity().all_attributes())
                if index >= _FIRST_OWN_ATTRIBUTE and attribute.name() not in _READ_ELSEWHERE
            ]
        values: Values = {}
        for index, name, unit in self._attributes[kind]:
            if (value := instance.get_argument(index)) is None:
                continue
            if type(value) in _PLAIN:
                values[name,] = [(unit, value)]
            elif type(value) is tuple and all(type(item) in _PLAIN for item in value):
                values[name,] = [(unit, [*value])]
            else:
                self._losses[f"attributes {name}"] += 1
        return values

    def of_set(self, definition: Any) -> list[tuple[Keys, Leaves]]:
        """Returns the properties of a set. Several may have one name."""
        kind = definition.is_a()
        name = definition.get_argument(2)
        if kind in ("IfcPropertySet", "IfcElementQuantity"):
            members = definition.get_argument(4 if kind == "IfcPropertySet" else 5) or ()
            return self._properties(("sets", segment_of(name)), members, 0)
        set_name = segment_of(name or kind)  # its properties are attributes, as of a door's lining
        return [
            (("sets", set_name, *key), leaves)
            for key, leaves in self.attributes(definition).items()
        ]

    def _properties(
        self, above: Keys, members: Iterable[Any], depth: int
    ) -> list[tuple[Keys, Leaves]]:
        properties = []
        leaves: Leaves | None
        for member in members:
            kind = member.is_a()
            at = member.get_argument
            if kind == "IfcPropertySingleValue":
                leaves = self._measure((), at(2), at(3))
            elif kind.startswith("IfcQuantity") and type(value := at(3)) in _PLAIN:
                leaves = [(self._units.segment(kind, at(2)), value)]
            elif (leaves := self._leaves(member, depth)) is None:
                continue
            if at(1):
                self._losses["descriptions of properties"] += 1
            if leaves:
                properties.append(((*above, segment_of(at(0))), leaves))
            else:
                self._losses["properties without a value"] += 1
        return properties

    def _leaves(self, member: Any, depth: int) -> Leaves | None:
        """Returns the values of one of the rarer kinds of property; None if it is left out."""
        kind = member.is_a()
        at = member.get_argument
        if kind.startswith("IfcQuantity") and at(3) is None:
            leaves = []
        elif kind == "IfcPropertyEnumeratedValue":
            leaves = self._list((), at(2), at(3) and at(3).Unit)
        elif kind == "IfcPropertyListValue":
            leaves = self._list((), at(2), at(3))
        elif kind == "IfcPropertyBoundedValue":
            bounds = [(key, at(index)) for key, index in _BOUNDS if index < len(member)]
            leaves = [leaf for key, bound in bounds for leaf in self._measure((key,), bound, at(4))]
        elif kind == "IfcPropertyTableValue":
            leaves = self._list(("defining",), at(2), at(5)) + self._list(
                ("defined",), at(3), at(6)
            )
        elif "Complex" in kind and depth < _NESTING_MAX:
            parts = at(3 if kind == "IfcComplexProperty" else 2) or ()
            inner = distinct(self._properties((), parts, depth + 1))
            leaves = [(keys + end, value) for keys, below in inner.items() for end, value in below]
        elif "Complex" not in kind and kind != "IfcPropertyReferenceValue":
            raise TypeError
        else:
            deep = " that are nested three deep" if "Complex" in kind else ""
            self._losses[f"properties of the class {kind}{deep}"] += 1
            return None
        return leaves

    def _measure(self, keys: Keys, measure: Any, unit: Any) -> Leaves:
        if measure is None or (value := measure.get_argument(0)) is None:
            return []
        value = value if type(value) in _PLAIN else _plain(value)
        return [(keys + self._units.segment(measure.is_a(), unit), value)]

    def _list(self, keys: Keys, measures: Iterable[Any] | None, unit: Any) -> Leaves:
        by_unit: dict[Keys, list[Any]] = {}
        for measure in measures or ():
            for end, value in self._measure(keys, measure, unit):
                by_unit.setdefault(end, []).append(value)
        if len(by_unit) > 1:  # the schema forbids this, and one path has one unit
            raise TypeError
        return [*by_unit.items()]

    def of_material(self, material: Any) -> list[tuple[Keys, Leaves]]:
        """Returns the names of the materials; for layers, in order and with their thicknesses."""
        parts = _material_parts(material)
        materials = [part if part.is_a("IfcMaterial") else part.Material for part in parts]
        names = [_plain(material.Name or "") if material else "" for material in materials]
        if not (parts and parts[0].is_a("IfcMaterialLayer")):
            return [(("materials",), [((), sorted(names))])] if names else []
        unit = self._units.segment("IfcLengthMeasure")
        thicknesses = [_plain(part.LayerThickness or 0.0) for part in parts]
        return [(("materials",), [((), names)]), (("layers",), [(unit, thicknesses)])]

    def of_classification(self, reference: Any) -> list[tuple[Keys, Leaves]]:
        """Returns the code of a class, under the name of its system."""
        if not reference.is_a("IfcClassificationReference"):
            self._losses["classifications without a code"] += 1
            return []
        code = reference.get_argument(1) or reference.Name
        system = reference
        seen = set()
        while system and system.is_a("IfcClassificationReference") and system.id() not in seen:
            seen.add(system.id())
            system = system.ReferencedSource
        if not code:
            self._losses["classifications without a code"] += 1
            return []
        return [(("classifications", segment_of(system and system.Name)), [((), _plain(code))])]


def distinct(properties: list[tuple[Keys, Leaves]]) -> Values:
    """Merges equal properties. Others of one name become NAME, NAME (2), ... in order of value."""
    values = dict(properties)
    if len(values) == len(properties):
        return values
    variants: dict[Keys, dict[str, Leaves]] = {}
    for keys, leaves in properties:
        variants.setdefault(keys, {})[repr(sorted(leaves, key=repr))] = leaves
    for keys, by_text in sorted(variants.items()):
        first, *others = sorted(by_text)
        values[keys], number = by_text[first], 2
        for text in others:
            while (numbered := (*keys[:-1], f"{keys[-1]} ({number})")) in values:
                number += 1
            values[numbered] = by_text[text]
    return values


@lru_cache(maxsize=1 << 14)
def segment_of(name: str | None) -> str:
    """Returns a name without the characters and the outer spaces that no path can have."""
    if name and name.isascii() and name.isprintable():
        return name.strip() or "unnamed"
    kept = (
        " " if flaw_of(f"a{character}a", is_prefix=False) else character for character in name or ""
    )
    return "".join(kept).strip() or "unnamed"


def _plain(value: Any) -> Any:
    if type(value) is tuple:
        return [_plain(item) for item in value]
    if type(value) not in _PLAIN:
        raise TypeError
    return value


def _type_name(attribute: Any) -> str:
    named = attribute.type_of_attribute().as_named_type()
    return str(named.declared_type().name()) if named else ""


def _material_parts(material: Any) -> list[Any]:
    for kind, attribute in _MATERIAL_PARTS.items():
        if material.is_a(kind):
            inner = getattr(material, attribute) or ()
            return [*inner] if type(inner) is tuple else _material_parts(inner)
    return [material]
