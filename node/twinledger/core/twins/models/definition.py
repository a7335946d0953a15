"""One model by itself: the checks that need no other model, and its canonical value.

The message may be hand-made, so nothing here relies on the DTDL parser. The checks are those that
keep the ledger safe and the meaning clear; the language's other rules are the parser's.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import pairwise
from typing import Any, Final

from google.protobuf.message import Message

from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import excerpt, shortened
from twinledger.core.twins.models.standard import STANDARD
from twinledger.core.twins.models.table import (
    NO_TYPE,
    TABLE_BYTES_MAX,
    enum_word,
    lineage_key,
    tag_of,
)
from twinledger.v1 import model_pb2

DEFINITION_BYTES_MAX: Final = 262_144
"""The size of a model's canonical value, with its labels."""
_ID_LENGTH_MAX: Final = 128
_TARGET_LENGTH_MAX: Final = 4_096
_NESTING_MAX: Final = 8
_SEGMENT: Final = r"[A-Za-z_][A-Za-z0-9_]*(?<!_)"
_DTMI: Final = re.compile(rf"dtmi(?::{_SEGMENT})+(?:;[1-9][0-9]{{0,8}}(?:\.[1-9][0-9]{{0,5}})?)?")
_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,511}(?<!_)")


@frozen
class Definition:
    """A model that is valid by itself.

    Attributes:
        id: Its DTMI.
        dtdl_version: The version of DTDL that it was written in.
        extends: The ids of its parents.
        components: The name and the model's id of each of its own components.
        lines: What it adds to a table.
        encoded: The message as a canonical value.
    """

    id: str
    dtdl_version: int
    extends: tuple[str, ...]
    components: tuple[tuple[str, str], ...]
    lines: tuple[str, ...]
    encoded: bytes

    @property
    def needs(self) -> tuple[str, ...]:
        """The ids of the models that must be registered before it; one may appear twice."""
        return (*self.extends, *[model_id for _, model_id in self.components])


def read_model(message: model_pb2.Model) -> Definition:
    """Makes every check of a model that needs no other model.

    Raises:
        LedgerError: MODEL_INVALID or MODEL_TOO_LARGE.
    """
    if len(message.id) > _ID_LENGTH_MAX or not _DTMI.fullmatch(message.id):
        rule = f"is not an id like dtmi:maker:Pump;1 of at most {_ID_LENGTH_MAX} characters"
        raise LedgerError(Code.MODEL_INVALID, f"{excerpt(message.id)} {rule}")
    reader = _Reader(message.id)
    reader.read(message)
    encoded = encode(_canonical(message))
    if len(encoded) > DEFINITION_BYTES_MAX:
        sizes = (
            f"{len(encoded):,} bytes with its descriptions; the limit is {DEFINITION_BYTES_MAX:,}"
        )
        raise LedgerError(Code.MODEL_TOO_LARGE, f"{message.id} takes {sizes}")
    return Definition(
        id=message.id,
        dtdl_version=message.dtdl_version,
        extends=tuple(message.extends),
        components=tuple([(c.name, c.component) for c in message.contents if c.component]),
        lines=tuple(reader.lines),
        encoded=encoded,
    )


def relationship_lines(message: model_pb2.Model) -> list[str]:
    """Returns a line ``NAME/PROPERTY TYPE`` for each property of a valid model's relationships."""
    reader = _Reader(message.id)
    reader.read(message)
    return reader.relationship_lines


def too_large(model_id: str) -> LedgerError:
    """Returns the refusal of a model whose table would be too large."""
    sizes = f"compiles to more than {TABLE_BYTES_MAX:,} bytes, with its parents and components"
    return LedgerError(Code.MODEL_TOO_LARGE, f"{model_id} {sizes}")


def _canonical(item: Any) -> CanonicalValue:
    """Returns a message as the map of its fields that are set. ``Model(**map)`` restores it."""
    if isinstance(item, Message):
        return {field.name: _canonical(value) for field, value in item.ListFields()}
    return item if isinstance(item, int | str) else [_canonical(element) for element in item]


class _Reader:
    """Checks the parts of one model and collects its lines."""

    def __init__(self, model_id: str) -> None:
        self.lines: list[str] = []
        self.relationship_lines: list[str] = []
        self._id = model_id
        self._tag = tag_of(model_id)
        self._types: list[str] = []
        """The type of each complex schema so far."""
        self._size = 0
        self._part = "dtdl_version"
        """The part that is being read, for errors."""

    def read(self, model: model_pb2.Model) -> None:
        if model.dtdl_version not in (2, 3):
            raise self._invalid("it must be 2 or 3")
        self._part = "extends"
        self._distinct([self._model_id(parent, _ID_LENGTH_MAX) for parent in model.extends])
        self._part = "labels"
        self._labels(model)
        self._add(lineage_key(model.id))
        for position, schema in enumerate(model.schemas):
            self._part = f"schema {position}"
            self._types.append(self._complex(schema, f"{self._tag}.{position}"))
        self._part = "contents"
        self._names(model.contents)
        for content in model.contents:
            self._part = shortened(content.name, 64)
            self._add(content.name, self._tag, *self._content(content))

    def _content(self, content: model_pb2.Content) -> tuple[str, ...]:
        match content.WhichOneof("kind"):
            case "property":
                kind = "writable" if content.property.writable else "property"
                return kind, self._type(content.property.quantity.schema)
            case "telemetry":
                return "telemetry", self._type(content.telemetry.schema)
            case "command":
                return "command", *[self._payload(content, end) for end in ("request", "response")]
            case "relationship":
                rule = content.relationship
                for name, type_text in self._fields(rule.properties):
                    self.relationship_lines.append(f"{content.name}/{name} {type_text}")
                target = self._model_id(rule.target, _TARGET_LENGTH_MAX) if rule.target else NO_TYPE
                return "relationship", str(rule.max_multiplicity), target
            case "component":
                return "component", self._model_id(content.component, _ID_LENGTH_MAX)
            case _:
                raise self._invalid("it has no kind")

    def _payload(self, content: model_pb2.Content, end: Any) -> str:
        if not content.command.HasField(end):
            return NO_TYPE
        return self._fields([getattr(content.command, end)])[0][1]

    def _complex(self, schema: model_pb2.ComplexSchema, name: str) -> str:
        match schema.WhichOneof("kind"):
            case "array":
                return self._nested("array", schema.array)
            case "map":
                return self._nested("map", schema.map.schema)
            case "enum":
                for word in self._enum_words(schema.enum):
                    self._add(f"#{name}/{word}")
                return f"enum:{name}"
            case "object":
                for field, type_text in self._fields(schema.object.fields):
                    self._add(f"#{name}/{field}", type_text)
                return f"object:{name}"
            case _:
                raise self._invalid("it has no kind")

    def _nested(self, kind: str, item: model_pb2.Schema) -> str:
        type_text = f"{kind}:{self._type(item)}"
        if type_text.count("array:") + type_text.count("map:") > _NESTING_MAX:
            raise self._invalid(f"more than {_NESTING_MAX} arrays and maps nest")
        return type_text

    def _enum_words(self, enum: model_pb2.EnumSchema) -> list[str]:
        self._names(enum.values)
        kinds = {option.value.WhichOneof("kind") for option in enum.values}
        if kinds == {"int_value"}:
            words = [enum_word(option.value.int_value) for option in enum.values]
        elif kinds <= {"string_value"}:
            words = [enum_word(option.value.string_value) for option in enum.values]
        else:
            raise self._invalid("the values of an enum must be all ints or all strings")
        self._distinct(words)
        return words

    def _fields(self, fields: Iterable[model_pb2.Field]) -> list[tuple[str, str]]:
        self._names(fields)
        return [(field.name, self._type(field.quantity.schema)) for field in fields]

    def _type(self, schema: model_pb2.Schema) -> str:
        if schema.HasField("complex"):
            if schema.complex >= len(self._types):
                raise self._invalid(f"schema {schema.complex} is not defined before it")
            return self._types[schema.complex]
        if schema.standard not in STANDARD:
            raise self._invalid(f"{excerpt(schema.standard)} is not a schema of DTDL")
        return schema.standard

    def _names(self, parts: Iterable[Any]) -> None:
        """Checks the names and labels of parts that stand side by side."""
        for part in parts:
            if not _NAME.fullmatch(part.name):
                raise self._invalid(f"{excerpt(part.name)} is not a name like flowRate or flow_2")
            self._labels(part)
        self._distinct([part.name for part in parts])

    def _labels(self, part: Any) -> None:
        if not part.HasField("labels"):
            return
        for texts in (part.labels.display_name, part.labels.description):
            languages = ["", *[text.language for text in texts]]
            if any(first >= second for first, second in pairwise(languages)):
                raise self._invalid("the languages of a label must be named and ascending")

    def _model_id(self, text: str, length_max: int) -> str:
        if len(text) > length_max or not _DTMI.fullmatch(text):
            raise self._invalid(f"{excerpt(text)} is not an id like dtmi:maker:Pump;1")
        return text

    def _distinct(self, words: Iterable[str]) -> None:
        for first, second in pairwise(sorted(words)):
            if first == second:
                raise self._invalid(f"{excerpt(first)} appears twice")

    def _add(self, key: str, *words: str) -> None:
        line = f"{key} {' '.join(words)}"
        self._size += len(line) + 1
        if self._size > TABLE_BYTES_MAX:
            raise too_large(self._id)
        self.lines.append(line)

    def _invalid(self, rule: str) -> LedgerError:
        return LedgerError(Code.MODEL_INVALID, f"in {self._id}, {self._part}: {rule}")
