"""Parsed operations, and the work of a transaction that has them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.operations.kind import OperationKind

Kind: TypeAlias = OperationKind[Any, Any]

_TRANSACTION_WORK: Final = 40
_AUTHOR_WORK: Final = 10
"""The cost of each author, once and again per operation: any of them may hold the permission."""


@dataclass(init=False, slots=True)
class ParsedOperation:
    """An operation that passed every check that needs no state.

    Attributes:
        kind: Its kind.
        value: Its typed value.
        protocol: The first protocol version that has all that it uses.
    """

    kind: Final[Kind]
    value: Final[Any]
    protocol: Final[int]

    def __init__(self, kind: Kind, value: Any, protocol: int = FIRST_VERSION) -> None:
        self.kind = kind
        self.value = value
        self.protocol = protocol


def work_of_operations(operations: Sequence[ParsedOperation], authors: int) -> int:
    """Returns the most that a transaction of these operations and number of `authors` costs."""
    work = _TRANSACTION_WORK + _AUTHOR_WORK * authors * (1 + len(operations))
    for operation in operations:
        kind = operation.kind
        work += kind.work
        if kind.extra_work is not None:
            work += kind.extra_work(operation.value, authors)
    return work


def protocol_of_operations(operations: Sequence[ParsedOperation]) -> int:
    """Returns the first protocol version that has all of these operations."""
    protocol = FIRST_VERSION
    for operation in operations:
        protocol = max(protocol, operation.protocol)
    return protocol
