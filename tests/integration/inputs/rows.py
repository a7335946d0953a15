"""The terms in which `table` is written: a row, its outcomes, and the model that it writes to."""

import json
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, NamedTuple

from twinledger.client import Timestamp

TEXTUAL = ("cli", "forms", "import")
"""The ways in that take text without a type."""
TYPED = ("sdk", "rest", "mqtt", "go", "typescript")
WAYS = TEXTUAL + TYPED


def _enum(schema: str, **values: object) -> dict[str, Any]:
    entries = [{"name": name, "enumValue": value} for name, value in values.items()]
    return {"@type": "Enum", "valueSchema": schema, "enumValues": entries}


def _object(**fields: object) -> dict[str, Any]:
    return {"@type": "Object", "fields": [{"name": k, "schema": v} for k, v in fields.items()]}


_MODE = _enum("integer", off=10, eco=20)
_STANDARD = "boolean string integer long float double date time dateTime duration point lineString"
_SCHEMAS = {
    **{name: name for name in _STANDARD.split()},
    "mode": _MODE,
    "grade": _enum("string", good="A", poor="B", B="C"),
    "modes": {"@type": "Array", "elementSchema": _MODE},
    "service": _object(mode=_MODE, hours="integer", due="dateTime"),
    "counts": {
        "@type": "Map",
        "mapKey": {"name": "part", "schema": "string"},
        "mapValue": {"name": "count", "schema": "integer"},
    },
}
_QUANTITIES = {
    "celsius": ("Temperature", "double", "degreeCelsius"),
    "bar": ("Pressure", "double", "bar"),
    "millimetres": ("Length", "integer", "millimetre"),
}


def _contents(kind: str, ending: str) -> list[dict[str, Any]]:
    plain = [{"@type": kind, "name": name + ending, "schema": it} for name, it in _SCHEMAS.items()]
    return plain + [
        {"@type": [kind, quantity], "name": name + ending, "schema": schema, "unit": unit}
        for name, (quantity, schema, unit) in _QUANTITIES.items()
    ]


def _interface(name: str, contents: list[dict[str, Any]], **more: str) -> dict[str, Any]:
    context = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
    return {"@context": context, "@id": name, "@type": "Interface", "contents": contents, **more}


MODEL = "dtmi:utility:Machine;1"
MODELS = [
    _interface("dtmi:utility:Sensors;1", _contents("Telemetry", "_series")),
    _interface("dtmi:utility:Motor;1", [{"@type": "Property", "name": "mode", "schema": _MODE}]),
    _interface(
        MODEL,
        [
            *_contents("Property", ""),
            {"@type": "Component", "name": "motor", "schema": "dtmi:utility:Motor;1"},
        ],
        extends="dtmi:utility:Sensors;1",
    ),
]
"""A property and an inherited series of each schema, named after it."""
FREE, PRIVATE, ERASED = "free", "private", "erased"
"""The paths of a twin without a model: an unused one, a private one, and one that was private."""


class Text(str):
    """Characters as somebody types them. Only the `TEXTUAL` ways take it, and a bare payload."""

    __slots__ = ()


class Private(NamedTuple):
    """The outcome that a value is stored for its readers only."""

    value: Any


class At(NamedTuple):
    """The outcome that the value is stored with this time."""

    utc: str


class Dialect(NamedTuple):
    """A released difference of some ways, and the page of the manual that describes it."""

    ways: tuple[str, ...]
    page: str


@dataclass(frozen=True)
class Row:
    """One input for a new twin.

    Attributes:
        path: A property of `MODEL`, or else `FREE`, `PRIVATE` or `ERASED`.
        given: A `Text`, or a value that each way writes in its own notation.
        outcome: The stored value with its type, a `Private`, an `At`, or the code of the refusal.
        dialects: The outcomes that differ.
        sample: Whether it is a sample of the series of that name.
        at: The time of the sample, or of the property's observation.
        zone: The zone that is stated for times without one.
        epoch: The unit that is stated for a time that is a number.
        unit: The unit that is stated for the value.
        unit_row: Whether a table states it in a row below the header, instead of in the cell.
        public: Whether the writer declares the value public.
        only: The ways that the row is about.
    """

    path: str
    given: Any
    outcome: Any
    dialects: Mapping[Dialect, Any] = field(default_factory=dict)
    _: KW_ONLY
    sample: bool = False
    at: str = ""
    zone: str = ""
    epoch: str = ""
    unit: str = ""
    unit_row: bool = False
    public: bool = False
    only: tuple[str, ...] = WAYS

    def __str__(self) -> str:
        options = ("sample", "at", "zone", "epoch", "unit", "unit_row", "public")
        stated = [f"{name}={getattr(self, name)}" for name in options if getattr(self, name)]
        return " ".join([self.path, "<-", self.text, *stated])

    @property
    def has_model(self) -> bool:
        return self.path.partition("/")[0] not in (FREE, PRIVATE, ERASED)

    @property
    def name(self) -> str:
        """The property or series."""
        return f"{self.path}_series" if self.sample and self.has_model else self.path

    @property
    def is_text(self) -> bool:
        return isinstance(self.given, Text)

    @property
    def json(self) -> str:
        return json.dumps(self.given, ensure_ascii=False, default=_time_as_json)

    @property
    def text(self) -> str:
        """The value as an argument or a cell. A text has quotes only if it would be JSON."""
        is_bare = isinstance(self.given, str) and (self.is_text or not _is_json(self.given))
        return str(self.given) if is_bare else self.json

    @property
    def measure(self) -> str:
        return f"{self.text} {self.unit}".strip()

    def outcome_on(self, way: str) -> Any:
        return next((it for key, it in self.dialects.items() if way in key.ways), self.outcome)


def _time_as_json(time: Timestamp) -> dict[str, int]:
    return {"$time_us": time.us}


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError:
        return False
    return True
