"""The parts of a generated class, and the typed results of reads. Nothing here calls a node.

A model is a dataclass of its properties and components. Its telemetry, commands and relationships
are class attributes, which one calls with the values to write: ``Pump.start(1200)``. A component's
default value knows its name, so that ``Pump.motor.rpm`` is the series ``motor/rpm``.
"""

from collections.abc import Iterable, Mapping
from copy import copy, deepcopy
from dataclasses import MISSING, dataclass, fields
from typing import Any, ClassVar, Self, get_args

from twinledger.client.commands import CommandOutcome, CommandStatus
from twinledger.client.records.notebook import displays, twin_panel
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples, samples_by_series
from twinledger.client.typed.values import Fields, declared, from_ledger, to_ledger
from twinledger.client.wire import PropertyValue, Value
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import segment_name
from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.commands import Command
from twinledger.system.arguments.forms import Time


@dataclass(frozen=True, kw_only=True)
class Properties:
    """The base of a model's class. A property that is None is not written, or was not read."""

    MODEL: ClassVar[str] = ""
    """The model's id."""

    def __set_name__(self, owner: type, name: str) -> None:
        if issubclass(owner, Properties):  # a program's own class may hold a value too
            object.__setattr__(self, "_component", (owner, name.removesuffix("_")))


def by_path(properties: Properties | Fields) -> dict[str, Value]:
    """Returns the properties that are not None, for `set=` or `desired=` of any untyped call.

    Each field of an object gets a path, so that a write leaves the other fields alone.
    """
    values: dict[str, Value] = {}
    for attribute, name, _ in declared(properties):
        value = getattr(properties, attribute)
        if isinstance(value, Properties | Fields) and not _is_geometry(value):
            values |= {f"{name}/{path}": item for path, item in by_path(value).items()}
        elif value is not None:
            values[name] = to_ledger(value)
    return values


def _is_geometry(value: Properties | Fields) -> bool:
    """Only a geometry has a required field. The ledger takes it as one value, without parts."""
    return any(field.default is MISSING for field in fields(value))


def from_paths[Shape: Properties](
    kind: type[Shape], values: Mapping[str, PropertyValue], top: str
) -> Shape:
    """Returns a twin's section as a model's class, which leaves out a subtype's properties."""
    tree: dict[str, Any] = {}
    for path in sorted(values):  # an object may be stored field by field
        *parents, name = map(segment_name, path.split("/"))
        branch = tree
        for parent in parents:
            branch = branch.setdefault(parent, {})
            if not isinstance(branch, dict):
                raise LedgerError(Code.WRONG_CLASS, f"{top}/{path} lies below another value")
        branch[name] = deepcopy(values[path])
    return _from_tree(kind, tree, top)


def _from_tree[Shape: Properties](kind: type[Shape], tree: Any, path: str) -> Shape:
    if not isinstance(tree, dict):
        raise LedgerError(Code.WRONG_CLASS, f"{path} is no component")
    values = {}
    for attribute, name, inner in declared(kind):
        if name not in tree:
            continue
        if isinstance(default := getattr(kind, attribute), Properties):
            values[attribute] = _from_tree(inner, tree[name], f"{path}/{name}")
            values[attribute].__set_name__(*vars(default)["_component"])
        else:
            values[attribute] = from_ledger(inner, tree[name], f"{path}/{name}")
    return kind(**values)


class _Part:
    """A series, command or relationship of a model.

    Attributes:
        name: Its name for the untyped calls.
        owner: The class of the model that declares it, or that declares its component.
    """

    _SEPARATOR: ClassVar[str] = "/"
    name: str
    owner: type[Properties]

    def __set_name__(self, owner: type[Properties], name: str) -> None:
        if not hasattr(self, "name"):  # a program's own class may hold a part too
            self.owner, self.name = owner, name.removesuffix("_")

    def __get__(self, instance: object, owner: type | None = None) -> Self:
        if (component := getattr(instance, "_component", None)) is None:
            return self
        inner = copy(self)
        inner.owner, inner.name = component[0], f"{component[1]}{self._SEPARATOR}{self.name}"
        return inner

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name} of {self.owner.MODEL}>"

    def _read(self, value: PropertyValue, position: int = -1) -> Any:
        """Converts a value to one of the types in the brackets of the part's declaration."""
        return from_ledger(get_args(vars(self)["__orig_class__"])[position], value, self.name)


@frozen
class TypedSamples:
    """The samples of one series, for `ledger.typed.record`."""

    owner: type[Properties]
    name: str
    samples: Samples


class TelemetryType[Item](_Part):
    """A model's telemetry, with the type of its samples."""

    def __call__(self, pairs: Iterable[tuple[Time, Item]]) -> TypedSamples:
        """Returns pairs of a time and a value, to be recorded."""
        plain = ((time, to_ledger(value)) for time, value in pairs)
        return TypedSamples(self.owner, self.name, samples_by_series({self.name: plain})[self.name])

    def read(self, value: PropertyValue) -> Item:
        """Returns a sample's value with its type, or raises WRONG_CLASS."""
        item: Item = self._read(value)
        return item


class _Answered[Answer](_Part):
    def answer(self, result: Answer) -> Value:
        """Returns a result as `twins.answer` takes it."""
        return to_ledger(result)

    def read_result(self, value: PropertyValue) -> Answer:
        """Returns an answer's value with its type, or raises WRONG_CLASS."""
        result: Answer = self._read(value)
        return result


@dataclass(frozen=True)
class TypedRequest[Answer]:
    """A command with its value, for `ledger.typed.command`."""

    command: _Answered[Answer]
    value: Value


class CommandType[Item, Answer](_Answered[Answer]):
    """A model's command, with the types of its request and its response."""

    def __call__(self, value: Item) -> TypedRequest[Answer]:
        """Returns a request, to be sent."""
        return TypedRequest(self, to_ledger(value))

    def read(self, request: Command) -> Item:
        """Returns the value of a request that `twins.commands` yielded, or raises WRONG_CLASS."""
        if request.name != self.name:
            detail = f"request {request.number} is for {request.name}, not {self.name}"
            raise LedgerError(Code.WRONG_CLASS, detail)
        value: Item = self._read(request.value, 0)
        return value


class BareCommandType[Answer](_Answered[Answer]):
    """A model's command whose request has no value, with the type of its response."""

    def __call__(self) -> TypedRequest[Answer]:
        """Returns a request, to be sent."""
        return TypedRequest(self, None)


@dataclass(frozen=True)
class TypedOutcome[Answer]:
    """The outcome of a request.

    Attributes:
        request: The request.
        outcome: Its status, number and any error.
    """

    request: TypedRequest[Answer]
    outcome: CommandOutcome

    @property
    def result(self) -> Answer | None:
        """The answer's value; None if the request failed or expired."""
        if self.outcome.status is not CommandStatus.ANSWERED or self.outcome.result is None:
            return None
        return self.request.command.read_result(self.outcome.result)


@frozen
class TypedLink:
    """A relationship with its target, for `ledger.typed.relate`."""

    owner: type[Properties]
    name: str
    target_id: str
    properties: Any


class RelationshipType[Item](_Part):
    """A model's relationship, with the class of its properties; None if it has none."""

    _SEPARATOR: ClassVar[str] = "."

    def __call__(self, target_id: str, properties: Item | None = None) -> TypedLink:
        """Returns a relationship, to be added."""
        return TypedLink(self.owner, self.name, target_id, to_ledger(properties) or None)

    def read(self, properties: Mapping[str, PropertyValue]) -> Item:
        """Returns a relationship's properties with their types, or raises WRONG_CLASS."""
        is_bare = get_args(vars(self)["__orig_class__"]) == (type(None),)
        item: Item = self._read(None if is_bare else dict(properties))
        return item


@dataclass(frozen=True)
class TypedTwin[Shape: Properties]:
    """A twin whose values have the types of its model.

    A property is None if it is not set, if this identity cannot read it, or if it is private and
    was not asked for; `twin.partial` and `twin.opened` say which. The printed form has no values,
    because some may be private.

    Attributes:
        twin: The untyped twin, with its version and the origin of each value.
        reported: Its reported properties.
        desired: Its desired properties.
    """

    twin: Twin
    reported: Shape
    desired: Shape

    def __repr__(self) -> str:
        return f"<{type(self.reported).__name__} {self.twin.id}, version {self.twin.version}>"

    def latest[Item](self, series: TelemetryType[Item]) -> Item | None:
        """Returns the value of a series' latest sample; None if it has none.

        Raises:
            LedgerError: the reason why that of a private series is not known.
        """
        self._require_own(series)
        for sample in self.twin.private_latest:
            if sample.name == series.name and sample.error:
                raise sample.error
        value = self.twin.latest.get(series.name)
        return None if value is None else series.read(value)

    def related[Item](self, relationship: RelationshipType[Item]) -> dict[str, Item]:
        """Returns the ids of a relationship's targets, each with the relationship's properties."""
        self._require_own(relationship)
        links = (held for held in self.twin.relationships if held.name == relationship.name)
        return {link.target_id: relationship.read(link.properties) for link in links}

    def _require_own(self, part: _Part) -> None:
        if not isinstance(self.reported, part.owner):
            detail = f"{self.reported.MODEL} lacks the {part.name} of {part.owner.MODEL}"
            raise LedgerError(Code.WRONG_CLASS, detail)


displays(TypedTwin, lambda typed: twin_panel(typed.twin))
