"""The definition of a kind of operation on a twin, which also says who may see the operation."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

from google.protobuf.message import Message

from twinledger.core.consortium.operations.kind import OperationKind
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.state_kinds import StateKind


class Viewer(Protocol):
    """The rights of a caller who reads a twin's updates."""

    def reads(self, twin_id: TwinId, path: str) -> bool:
        """Returns whether the caller may read a path of a twin."""
        ...

    def reads_kind(self, kind: StateKind, twin_id: TwinId, leaf_key: str) -> bool:
        """Returns whether the table of state kinds lets the caller read a record of a twin."""
        ...

    def sees_rule(self, twin_id: TwinId, path: str, subjects: Iterable[str]) -> bool:
        """Returns whether the caller may see a rule or sign-off with this path and subjects."""
        ...


@dataclass(frozen=True, kw_only=True)
class TwinOperationKind[M: Message, V](OperationKind[M, V]):
    """A kind of operation that updates exactly one twin, the subject of its event.

    Its message must have the optional field ``observed_at_us``.

    Attributes:
        disclose: Returns the message as a viewer may see it: whole, as a copy with less in it, or
            None if it is withheld. The viewer is known to see the twin.
        until: For a kind whose content has times of its own: returns the value with only the
            content up to a time. Reads by the devices' time use it instead of ``observed_at_us``.
    """

    disclose: Callable[[M, Viewer], M | None]
    may_end_keys: bool = False
    until: Callable[[V, int], V] | None = None


def disclose_whole[M: Message](message: M, _viewer: Viewer) -> M:
    """Discloses an operation to everybody who may see its twin."""
    return message
