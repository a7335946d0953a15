"""Writes models as the Python classes that `client/typed` works with.

The same models give the same text, whatever their order and source. Names have a grammar. All other
text of a model goes through `_escaped` into a string literal, and never into a comment.
"""

import keyword
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from graphlib import TopologicalSorter
from typing import Final, NamedTuple

from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.describing import preferred_text
from twinledger.v1 import model_pb2
from twinledger.v1.model_pb2 import Model

FIRST_LINE: Final = (
    '"""Classes for typed twins. twinledger generated them from DTDL: do not edit."""'
)
"""By this a generated file is recognized, so it never changes."""

_DIRECTIVES: Final = (
    "# fmt: off\n"
    "# ruff: noqa: A001, A003, D301, D400, D404, D415, E501, E741, N801, N815, N816, Q003\n"
    "# ruff: noqa: RUF001, RUF002, RUF009, RUF100, S105"
)
"""The models choose the names and texts. A formatter's changes would make the file stale."""
_IMPORTS: Final = (
    ("dataclasses", "dataclass"),
    ("datetime", "date datetime time timedelta"),
    ("enum", "Enum"),
    ("typing", "Literal"),
    ("twinledger.client", "typed"),
)
_DATACLASS: Final = "@dataclass(frozen=True, kw_only=True)"
_PRIMITIVES: Final = {
    "boolean": "bool",
    "date": "date",
    "dateTime": "datetime",
    "double": "float",
    "duration": "timedelta",
    "float": "float",
    "integer": "int",
    "long": "int",
    "string": "str",
    "time": "time",
}
_COORDINATE_DEPTHS: Final = {
    "point": 1,
    "multiPoint": 2,
    "lineString": 2,
    "multiLineString": 3,
    "polygon": 3,
    "multiPolygon": 4,
}
_KEYWORDS: Final = frozenset(keyword.kwlist)
_NO_ATTRIBUTES: Final = _KEYWORDS | {"MODEL", "mro", "self"}
_NO_ENUM_NAMES: Final = _KEYWORDS | {"mro", "name", "value"}
_NAME_LENGTH_MAX: Final = 100
_GLOBAL: Final = re.compile(r"(?<![\w.])[A-Za-z]\w*")
_UNSAFE: Final = re.compile(
    r'["\\\x00-\x1f\x7f-\xa0\xad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]'
)
"""A list, because Unicode's categories differ between versions of Python."""


class _Attribute(NamedTuple):
    """A line of a class. `code` follows the name, and has no text of the model."""

    name: str
    code: str
    doc: str = ""


def python_source(models: Iterable[Model]) -> str:
    """Returns a module with a class for each of `models`, which include all that they need."""
    return _Module({model.id: model for model in models}).text()


class _Module:
    """Collects the module's definitions, each after those that it uses."""

    def __init__(self, models: Mapping[str, Model]) -> None:
        self._models = models
        needs = {key: read_model(model).needs for key, model in models.items()}
        self._depths: dict[str, int] = {}
        for key in TopologicalSorter(needs).static_order():
            self._depths[key] = max((self._depths[need] + 1 for need in needs[key]), default=0)
        self._taken = {*_KEYWORDS, "Enum", "Literal"}
        self._names = {key: self._unique(name) for key, name in sorted(_class_names(models))}
        self._blocks: list[str] = []
        self._used: set[str] = set()
        self._by_body: dict[tuple[object, ...], str] = {}
        """The class of each enum and object, so that one schema is one type in all models."""
        self._stand_ins: dict[str, type] = {}
        """An empty class for each model, with its bases, on which Python shows their order."""

    def text(self) -> str:
        for model_id in sorted(self._models, key=self._rank):
            self._add_model(self._models[model_id])
        imports = []
        for module, names in _IMPORTS:
            if used := [name for name in names.split() if name in self._used]:
                gap = "\n" if "." in module else ""
                imports.append(f"{gap}from {module} import {', '.join(used)}")
        head = "\n".join([FIRST_LINE, _DIRECTIVES, "", *imports])
        return "\n\n\n".join([head, *self._blocks]) + "\n"

    def _rank(self, model_id: str) -> tuple[int, str]:
        return self._depths[model_id], model_id

    def _unique(self, name: str) -> str:
        candidate, number = name, 1
        while candidate in self._taken:
            number += 1
            candidate = f"{name}_{number}"
        self._taken.add(candidate)
        return candidate

    def _add_model(self, model: Model) -> None:
        name = self._names[model.id]
        types: list[str] = []
        for schema, hint in zip(model.schemas, _schema_names(model, name), strict=True):
            types.append(self._complex(schema, hint, types))
        attributes = [self._content(content, name, types) for content in model.contents]
        bases = ", ".join(self._bases(model)) or "typed.Properties"
        doc = _doc(model.labels) or f"The model {model.id}."
        self._add_class(name, bases, doc, attributes, f"MODEL = {_literal(model.id)}")

    def _bases(self, model: Model) -> list[str]:
        """Returns bases that Python accepts: DTDL allows any order, and a parent's parent too."""
        lineage = {
            base.__name__ for key in model.extends for base in self._stand_ins[key].__mro__[:-1]
        }
        ancestors = sorted(lineage, key=self._rank, reverse=True)
        # All classes list their ancestors in this one order, so no two can conflict.
        all_bases = tuple(self._stand_ins[key] for key in ancestors)
        nearest = tuple(
            base for base in all_bases if not any(base in x.__mro__[1:] for x in all_bases)
        )
        stand_in = type(model.id, nearest, {})
        if stand_in.__mro__[1:-1] != all_bases:
            stand_in = type(model.id, all_bases, {})
        self._stand_ins[model.id] = stand_in
        return [self._names[base.__name__] for base in stand_in.__bases__ if base is not object]

    def _content(self, content: model_pb2.Content, owner: str, types: Sequence[str]) -> _Attribute:
        quantity = model_pb2.Quantity()
        match content.WhichOneof("kind"):
            case "property":
                quantity = content.property.quantity
                code = f": {self._type(quantity.schema, types)} | None = None"
            case "component":
                code = f": {self._names[content.component]} = {self._names[content.component]}()"
            case "telemetry":
                quantity = content.telemetry
                code = f" = typed.TelemetryType[{self._type(quantity.schema, types)}]()"
            case "command":
                request, response = (
                    self._type(end.quantity.schema, types) if end.name else "None"
                    for end in (content.command.request, content.command.response)
                )
                quantity = content.command.request.quantity
                kind = "BareCommandType[" if request == "None" else f"CommandType[{request}, "
                code = f" = typed.{kind}{response}]()"
            case _:
                fields = content.relationship.properties
                hint = owner + _capital(content.name)
                properties = self._object(fields, hint, types) if fields else "None"
                code = f" = typed.RelationshipType[{properties}]()"
        return _Attribute(content.name, code, _doc(content.labels, quantity.unit))

    def _type(self, schema: model_pb2.Schema, types: Sequence[str]) -> str:
        if schema.HasField("complex"):
            return types[schema.complex]
        return _PRIMITIVES.get(schema.standard) or self._geometry(schema.standard)

    def _complex(self, schema: model_pb2.ComplexSchema, hint: str, types: Sequence[str]) -> str:
        match schema.WhichOneof("kind"):
            case "array":
                return f"list[{self._type(schema.array, types)}]"
            case "map":
                return f"dict[str, {self._type(schema.map.schema, types)}]"
            case "object":
                return self._object(schema.object.fields, hint, types)
        lines = []
        for enum_value in schema.enum.values:
            is_int = enum_value.value.HasField("int_value")
            value = (
                enum_value.value.int_value if is_int else _literal(enum_value.value.string_value)
            )
            lines.append(f"{_usable(enum_value.name, _NO_ENUM_NAMES)} = {value}")
            lines += _docstring(_doc(enum_value.labels))
        name, is_new = self._name_of(("enum", *lines), hint)
        if is_new:
            self._used.add("Enum")
            self._blocks.append(_block(f"class {name}(Enum):", "An enum.", lines))
        return name

    def _object(self, fields: Iterable[model_pb2.Field], hint: str, types: Sequence[str]) -> str:
        attributes = [
            _Attribute(
                field.name,
                f": {self._type(field.quantity.schema, types)} | None = None",
                _doc(field.labels, field.quantity.unit),
            )
            for field in fields
        ]
        name, is_new = self._name_of(("object", *attributes), hint)
        if is_new:
            self._add_class(name, "typed.Fields", "An object.", attributes)
        return name

    def _geometry(self, schema: str) -> str:
        key = ("geometry", schema)
        kind = _capital(schema)
        depth = _COORDINATE_DEPTHS[schema]
        if key not in self._by_body:
            name = self._by_body[key] = self._unique(f"Geo{kind}")
            attributes = [
                _Attribute("coordinates", f": {'list[' * depth}float{']' * depth}"),
                _Attribute("bbox", ": list[float] | None = None"),
                _Attribute("type", f': Literal["{kind}"] = "{kind}"'),
            ]
            doc = "GeoJSON: a position is a longitude and then a latitude."
            self._add_class(name, "typed.Fields", doc, attributes)
        return self._by_body[key]

    def _name_of(self, body: tuple[object, ...], hint: str) -> tuple[str, bool]:
        """Returns the class for a schema, and whether it is new. If not, the hint is its alias."""
        name = self._unique(hint)
        first = self._by_body.setdefault(body, name)
        if first != name:
            self._blocks.append(f"{name} = {first}")
        return first, first == name

    def _add_class(
        self, name: str, bases: str, doc: str, attributes: Sequence[_Attribute], *lines: str
    ) -> None:
        own = [_usable(attribute.name, _NO_ATTRIBUTES) for attribute in attributes]
        hidden = set(own)

        def visible(match: re.Match[str]) -> str:
            """In a class, an attribute such as `date` hides the type, which then needs an alias."""
            self._used.add(match[0])
            if match[0] not in hidden:
                return match[0]
            if f"_{match[0]}" not in self._taken:
                self._blocks.append(f"{self._unique(f'_{match[0]}')} = {match[0]}")
            return f"_{match[0]}"

        body = [*lines]
        for attribute, declared in zip(own, attributes, strict=True):
            body += [attribute + _GLOBAL.sub(visible, declared.code), *_docstring(declared.doc)]
        self._used |= {"dataclass", "typed"}
        self._blocks.append(_block(f"{_DATACLASS}\nclass {name}({bases}):", doc, body))


def _class_names(model_ids: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yields each id with the shortest name that sets it apart: Pump, PumpV2 or MakerPump."""
    stems = {key: key.partition(";")[0] for key in model_ids}
    versions = Counter(stems.values())
    endings = {
        stem: ["".join(map(_capital, words[start:])) for start in reversed(range(len(words)))]
        for stem in versions
        for words in [stem.split(":")[1:]]
    }
    uses = Counter(name for names in endings.values() for name in names)
    for key, stem in stems.items():
        name = next((name for name in endings[stem] if uses[name] == 1), endings[stem][-1])
        name = name if name[0].isalpha() else f"Model{name}"
        version = key.partition(";")[2].replace(".", "_")
        yield key, f"{name}V{version}" if version and versions[stem] > 1 else name


def _schema_names(model: Model, owner: str) -> list[str]:
    """Returns a name for each complex schema, after its first use, such as PumpAddress."""
    names: dict[int, str] = {}

    def use(schema: model_pb2.Schema, name: str) -> None:
        if schema.HasField("complex"):
            names.setdefault(schema.complex, name[:_NAME_LENGTH_MAX])

    for content in model.contents:
        name = owner + _capital(content.name)
        use(content.property.quantity.schema, name)
        use(content.telemetry.schema, name)
        use(content.command.request.quantity.schema, f"{name}Request")
        use(content.command.response.quantity.schema, f"{name}Response")
        for field in content.relationship.properties:
            use(field.quantity.schema, name + _capital(field.name))
    for position, schema in reversed([*enumerate(model.schemas)]):  # each uses only earlier ones
        name = names.setdefault(position, f"{owner}Schema")
        use(schema.array, name)
        use(schema.map.schema, name)
        for field in schema.object.fields:
            use(field.quantity.schema, name + _capital(field.name))
    return [names[position] for position in range(len(model.schemas))]


def _capital(name: str) -> str:
    name = name.lstrip("_")
    return name[0].upper() + name[1:]


def _usable(name: str, reserved: frozenset[str]) -> str:
    """No name of DTDL ends with an underscore, so the result collides with none."""
    return f"{name}_" if name in reserved else name


def _block(head: str, doc: str, lines: Sequence[str]) -> str:
    body = [*_docstring(doc), *([""] if lines else []), *lines]
    return "\n".join([head, *(f"    {line}".rstrip(" ") for line in body)])


def _doc(labels: model_pb2.Labels, unit: str = "") -> str:
    texts = labels.description or labels.display_name
    text = preferred_text(texts).strip(" \t\r\n") if texts else ""
    return f"{text} [{unit}]".lstrip(" ") if unit else text


def _docstring(text: str) -> list[str]:
    return [f'"""{_escaped(text)}"""'] if text else []


def _literal(text: str) -> str:
    return f'"{_escaped(text)}"'


def _escaped(text: str) -> str:
    return _UNSAFE.sub(lambda match: r"\"" if match[0] == '"' else ascii(match[0])[1:-1], text)
