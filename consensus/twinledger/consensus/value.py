"""The decorator for the core's values: immutable to the type checker, cheap to construct."""

from dataclasses import dataclass
from typing import TypeVar, dataclass_transform

Kind = TypeVar("Kind")


@dataclass_transform(frozen_default=True)
def value(kind: type[Kind]) -> type[Kind]:
    """Makes a dataclass with slots, equality and a hash, frozen for mypy only.

    A frozen dataclass sets every field through `object.__setattr__`, which makes construction three
    times as expensive, and messages are created in every step of every node.
    """
    return dataclass(slots=True, unsafe_hash=True)(kind)
