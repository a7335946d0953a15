"""`@frozen`: a frozen dataclass with slots, whose methods are generated when they are first used.

`@dataclass(frozen=True, slots=True)` compiles six functions for each class while its module loads.
A command loads hundreds of such classes and uses a few dozen, so that would take a third of its
time. The methods here are still the ones that `dataclasses` generates, and run just as fast.

Use `@dataclass` itself in a compiled module, where mypyc must see it, and for a class that has a
base class, an `InitVar` or `KW_ONLY`, or needs other options.
"""

from copy import copy
from dataclasses import Field, FrozenInstanceError, dataclass, field
from inspect import get_annotations
from typing import Any, ClassVar, Final, dataclass_transform, get_origin

_GENERATED: Final[dict[str, dict[str, bool]]] = {
    "__init__": {"init": True, "frozen": True},
    "__repr__": {"repr": True},
    "__eq__": {"eq": True},
    "__hash__": {"unsafe_hash": True},
    "__match_args__": {},
    "__dataclass_fields__": {},
}
"""The members that depend on the fields, each with the options that make `dataclass` add it."""


@dataclass(frozen=True, slots=True)
class _Template:
    """The source of the members that all frozen dataclasses share."""


_SHARED: Final = {
    name: member
    for name, member in vars(_Template).items()
    if name in ("__dataclass_params__", "__getstate__", "__setstate__", "__replace__")
}


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen[Value](declared: type[Value]) -> type[Value]:
    """Decorates a class as `@dataclass(frozen=True, slots=True)` does."""
    if declared.__bases__ != (object,):
        raise TypeError(f"{declared.__name__} has a base class, so it needs @dataclass")
    slots = tuple(
        name
        for name, annotation in get_annotations(declared).items()
        if not _is_class_var(annotation)
    )

    def assign(self: Any, name: str, value: object) -> None:
        if type(self) is kind or name in slots:
            raise FrozenInstanceError(f"cannot assign to field {name!r}")
        super(kind, self).__setattr__(name, value)

    def delete(self: Any, name: str) -> None:
        if type(self) is kind or name in slots:
            raise FrozenInstanceError(f"cannot delete field {name!r}")
        super(kind, self).__delattr__(name)

    members = _SHARED | dict(vars(declared))
    for name in (*slots, "__dict__", "__weakref__"):
        members.pop(name, None)
    members |= {name: _Pending(declared) for name in _GENERATED if members.get(name) is None}
    members |= {"__slots__": slots, "__qualname__": declared.__qualname__}
    members |= {"__setattr__": assign, "__delattr__": delete}
    kind: Any = type(declared.__name__, (), members)
    return kind  # type: ignore[no-any-return]


def _is_class_var(annotation: object) -> bool:
    if isinstance(annotation, str):
        return annotation.startswith("ClassVar[")
    return get_origin(annotation) is ClassVar


class _Pending:
    """Replaces itself with the generated member. Two threads may both do so without harm."""

    def __init__(self, declared: type) -> None:
        self._declared = declared

    def __set_name__(self, kind: type, name: str) -> None:
        self._kind, self._name = kind, name

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        member = _generate(self._declared, self._name)
        setattr(self._kind, self._name, member)
        return member.__get__(instance, owner) if callable(member) else member


def _generate(declared: type, name: str) -> Any:
    """Returns the member that `dataclass` gives to another class with the same fields."""
    annotations = get_annotations(declared)
    members = {
        key: copy(value) if isinstance(value, Field) else value
        for key, value in vars(declared).items()
        if key in annotations or key in ("__module__", "__doc__", "__post_init__")
    }
    members |= {"__annotations__": annotations, "__qualname__": declared.__qualname__}
    # Only with slots does __init__ assign the defaults of the fields that are not parameters.
    slots = any(isinstance(member, Field) and not member.init for member in members.values())
    options = {"init": False, "repr": False, "eq": False, "slots": slots} | _GENERATED[name]
    return vars(dataclass(**options)(type(declared.__name__, (), members)))[name]
