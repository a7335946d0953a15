"""A `@frozen` class cannot be told from a frozen dataclass with slots."""

import copy
import inspect
import pickle
from dataclasses import FrozenInstanceError, asdict, dataclass, field, fields, replace
from typing import ClassVar

import pytest

from twinledger.core.ledger.frozen import frozen


@frozen
class Point:
    x: int


def declared() -> type:
    class Reading:
        """A value."""

        unit: ClassVar[str] = "bar"
        kind: "ClassVar[str]" = "reading"
        name: str
        value: float = 1.5
        notes: list[str] = field(default_factory=list, compare=False)
        secret: bytes = field(default=b"", repr=False, kw_only=True)
        version: int = field(default=1, init=False)

        def __post_init__(self) -> None:
            if not self.name:
                raise ValueError("no name")

    return Reading


def subclass(kind: type) -> type:
    return dataclass(frozen=True, slots=True)(
        type("Sub", (kind,), {"__annotations__": {"n": int}, "n": 3})
    )


USES = {
    "repr": lambda kind: repr(kind("a", secret=b"s")),
    "equality": lambda kind: [kind("a") == it for it in (kind("a", notes=["n"]), kind("b"), "a")],
    "hash": lambda kind: hash(kind("a")),
    "signature": lambda kind: str(inspect.signature(kind)),
    "fields": lambda kind: [(it.name, it.type, it.default, it.kw_only) for it in fields(kind)],
    "replace": lambda kind: asdict(replace(kind("a"), value=2.0)),
    "copy": lambda kind: asdict(copy.deepcopy(kind("a"))),
    "factory": lambda kind: kind("a").notes is kind("a").notes,
    "class": lambda kind: (kind.__match_args__, kind.__slots__, kind.unit, kind.kind),
    "members": lambda kind: {*dir(kind)} - {"__weakref__"},  # a dead one in Python 3.11.2
    "missing argument": lambda kind: kind(),
    "check": lambda kind: kind(""),
    "assignment": lambda kind: setattr(kind("a"), "value", 2),
    "deletion": lambda kind: delattr(kind("a"), "value"),
    "subclass": lambda kind: (repr(subclass(kind)("a")), repr(kind("a"))),
}


@pytest.mark.parametrize("use", USES)
def test_the_first_use_and_the_second_end_as_with_a_dataclass(use):
    def outcome(kind):
        try:
            return USES[use](kind)
        except (TypeError, ValueError, FrozenInstanceError) as error:
            return repr(error)

    ours, expected = frozen(declared()), outcome(dataclass(frozen=True, slots=True)(declared()))
    assert [outcome(ours), outcome(ours)] == [expected, expected]


def test_only_the_method_that_is_used_is_generated():
    kind = frozen(declared())
    kind("a")
    assert inspect.isfunction(vars(kind)["__init__"])
    assert not inspect.isfunction(vars(kind)["__repr__"])


def test_a_method_of_its_own_stays():
    assert repr(frozen(type("Key", (), {"__repr__": lambda _: "hidden"}))()) == "hidden"


def test_it_survives_pickling():
    assert pickle.loads(pickle.dumps(Point(1))) == Point(1)


def test_a_base_class_is_refused():
    with pytest.raises(TypeError, match="needs @dataclass"):
        frozen(type("Sub", (Point,), {}))
