"""The values that each annotation accepts, and the wording of a mismatch.

The rules are stricter than Python's where that hides mistakes: a bool is no number, and neither
text nor a dict is a list. Text must be valid Unicode, and a datetime needs a time zone. A plain
`int` is what the wire contract mostly has, an unsigned number of 64 bits. Messages name types and
never quote values, because a misplaced argument may be a secret.

An annotation that is not provided for here violates an invariant, so that nothing goes unchecked
by accident. That includes text, and so all of a module with ``from __future__ import annotations``.
"""

import math
import os
from collections.abc import AsyncIterable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from enum import Enum
from functools import lru_cache, partial
from inspect import Parameter
from types import NoneType, UnionType
from typing import Annotated, Any, Final, NewType, Protocol, TypeAlias, Union, get_args, get_origin

from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, invariant
from twinledger.core.ledger.frozen import frozen

Check: TypeAlias = Callable[[Any], Any]
"""Returns the argument, or a copy if reading may have used it up; raises MismatchError."""


@frozen
class Between:
    """Marks the least and the greatest value of an `Annotated` number, and any unit to mention."""

    least: int
    greatest: float
    unit: str = ""


@frozen
class Escaped:
    """Marks an `Annotated` text as a name, which `escape` converts. An empty one stays empty."""

    escape: Callable[[str], str]


UNCHECKED: Final = "unchecked"
"""Marks an `Annotated` type, such as a recursive one, that the function checks itself."""
_NAMES_REMEMBERED: Final = 64
"""For each parameter. A stream of samples repeats its twin and its few series."""
READ_LATER: Final = "read later"
"""Marks an `Annotated` iterable that may be endless; the function checks each item it reads."""

Count: TypeAlias = Annotated[int, Between(0, 2**32 - 1)]
Microseconds: TypeAlias = Annotated[int, Between(-(2**63), 2**63 - 1, "microseconds since 1970")]
Time: TypeAlias = datetime | Timestamp | Microseconds
"""A datetime with a time zone, a Timestamp, or microseconds since 1970."""
Seconds: TypeAlias = Annotated[float, Between(0, math.inf)]
FiniteSeconds: TypeAlias = Annotated[float, Between(0, 10**9)]

_UNSIGNED: Final = Between(0, 2**64 - 1)
_NO_LISTS: Final = (str, bytes, bytearray, Mapping)
_OPAQUE: Final = (AsyncIterable, Callable, os.PathLike)
"""Generic types whose parameters show only when the argument is used."""
_NAMES: Final[dict[object, str]] = {
    NoneType: "None",
    bytes: "bytes",
    os.PathLike: "a Path",
    Callable: "a function",
    AsyncIterable: "an async iterable",
}


class MismatchError(Exception):
    """An argument does not fit its annotation.

    Attributes:
        rest: The message from the end of the argument's name on.
        code: The code of the error that the caller gets.
    """

    def __init__(self, rest: str, code: Code = Code.BAD_REQUEST) -> None:
        super().__init__(rest, code)
        self.rest = rest
        self.code = code

    def at(self, key: object) -> "MismatchError":
        """Returns the mismatch of the list or dict that has this one at an index or key."""
        return MismatchError(f"[{key!r}]{self.rest}", self.code)


def _unchanged(value: Any) -> Any:
    return value


@frozen
class _Form:
    """One alternative of an annotation: the types that it accepts, and the check of the content."""

    description: str
    accepted: type | tuple[type, ...]
    refused: type | tuple[type, ...] = ()
    content: Check = _unchanged


def check_of(annotation: Any) -> Check:
    """Returns the check for an annotation; `Any` and UNCHECKED accept everything."""
    if annotation is Any or getattr(annotation, "__metadata__", ()) == (UNCHECKED,):
        return _unchanged
    is_union = get_origin(annotation) in (Union, UnionType)
    forms = [
        _form_of(argument) for argument in (get_args(annotation) if is_union else [annotation])
    ]
    by_type: dict[type, Check] = {}

    def check(value: Any) -> Any:
        kind = type(value)
        if kind not in by_type:
            by_type[kind] = _choose(forms, kind).content
        return by_type[kind](value)

    return check


def _choose(forms: Sequence[_Form], kind: type) -> _Form:
    for form in forms:
        if issubclass(kind, form.accepted) and not issubclass(kind, form.refused):
            return form
    expected = " or ".join(dict.fromkeys(form.description for form in forms))
    raise MismatchError(f" must be {expected}, not {_name_of(kind)}")


def _form_of(annotation: Any) -> _Form:
    origin = get_origin(annotation)
    parts = get_args(annotation)
    if isinstance(annotation, NewType):
        return _form_of(annotation.__supertype__)
    if origin is Annotated:
        return _marked(*parts)
    if origin is Mapping:
        check_key, check_value = map(check_of, parts)
        return _Form("a dict", Mapping, content=partial(_entries, check_key, check_value))
    if origin is tuple and Ellipsis not in parts:
        return _Form("a tuple", tuple, content=partial(_fields, [*map(check_of, parts)]))
    if origin in (Iterable, Sequence, tuple):
        description = "a tuple" if origin is tuple else "a list"
        return _Form(description, origin, _NO_LISTS, partial(_items, check_of(parts[0])))
    is_class = origin is None and isinstance(annotation, type)
    is_supported = origin in _OPAQUE or (is_class and annotation not in (Any, Parameter.empty))
    invariant(is_supported, f"the annotation {annotation!r} cannot be checked")
    return _PLAIN.get(annotation) or _form_of_class(origin or annotation)


def _marked(annotation: Any, mark: Any) -> _Form:
    form = _form_of(annotation)
    if mark == READ_LATER:
        return replace(form, content=_unchanged)
    if isinstance(mark, Escaped):
        remembering = lru_cache(_NAMES_REMEMBERED, typed=True)
        return replace(form, content=remembering(lambda name: name and mark.escape(_text(name))))
    is_range = isinstance(mark, Between) and annotation in (int, float)
    invariant(is_range, f"the mark {mark!r} on {annotation!r} cannot be checked")
    description = f"{form.description} ({mark.unit})" if mark.unit else form.description
    return replace(form, description=description, content=partial(_number, mark))


def _form_of_class(kind: type) -> _Form:
    if issubclass(kind, Enum):
        members = ", ".join(f"{kind.__name__}.{name}" for name in kind.__members__)
        return _Form(f"one of {members}", kind)
    if Protocol in kind.__bases__:
        names = [name for name in vars(kind) if not name.startswith("_")]
        return _Form(_name_of(kind), object, content=partial(_attributes, names))
    return _Form(_name_of(kind), kind)


def _name_of(kind: type) -> str:
    article = "an" if kind.__name__[0] in "AEIOUaeiou" else "a"
    return _NAMES.get(kind) or f"{article} {kind.__name__}"


def _number(bounds: Between, value: float) -> float:
    if not bounds.least <= value <= bounds.greatest:
        raise MismatchError(f" must be between {bounds.least} and {bounds.greatest}")
    return value


def _text(value: str) -> str:
    if not value.isascii():
        try:
            value.encode()
        except UnicodeEncodeError:
            raise MismatchError(" must be valid Unicode") from None
    return value


def _time(value: datetime) -> datetime:
    if value.utcoffset() is None:
        raise MismatchError(" must have a time zone, as datetime.now(UTC) has", Code.BAD_VALUE)
    return value


def _attributes(names: Sequence[str], value: object) -> object:
    if not all(hasattr(value, name) for name in names):
        raise MismatchError(f" must have {' and '.join(names)}, unlike {_name_of(type(value))}")
    return value


def _items(check: Check, values: Iterable[Any]) -> tuple[Any, ...]:
    items: list[Any] = []
    try:
        for value in values:
            items.append(check(value))  # noqa: PERF401 - the length is the index of a mismatch
    except MismatchError as mismatch:
        raise mismatch.at(len(items)) from None
    return tuple(items)


def _fields(checks: Sequence[Check], values: tuple[Any, ...]) -> tuple[Any, ...]:
    if len(values) != len(checks):
        raise MismatchError(f" must have {len(checks)} items, not {len(values)}")
    return _items(lambda pair: pair[0](pair[1]), zip(checks, values, strict=True))


def _entries(check_key: Check, check_value: Check, values: Mapping[Any, Any]) -> dict[Any, Any]:
    entries = {}
    for key, value in values.items():
        try:
            checked_key = check_key(key)
        except MismatchError as mismatch:
            raise MismatchError(f" has a key that{mismatch.rest}", mismatch.code) from None
        if checked_key in entries:
            raise MismatchError(f" has two keys that stand for {checked_key}")
        try:
            entries[checked_key] = check_value(value)
        except MismatchError as mismatch:
            raise mismatch.at(key) from None
    return entries


_PLAIN: Final[dict[object, _Form]] = {
    str: _Form("a str", str, content=_text),
    int: _Form("an int", int, bool, partial(_number, _UNSIGNED)),
    float: _Form("a number", (int, float), bool),
    datetime: _Form("a datetime", datetime, content=_time),
}
