"""Lists the paths to which a transaction sends values that every member could read."""

from collections.abc import Iterable, Iterator
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.sending.transactions import SignedTransaction, read_body
from twinledger.core.twins.operations.exposure import PUBLIC_SALT, path_of
from twinledger.v1.value_pb2 import Value

type TwinPath = tuple[str, str]
"""A twin's id, and a path that begins with its section, or with `SERIES`."""
SERIES: Final = "telemetry/"

_WITH_CHANGES: Final = frozenset({"create_twin", "update_twin", "migrate_twin"})
_CORRECTING: Final = frozenset({"correct_samples", "recount_samples"})
_MAKING_PRIVATE: Final = frozenset({"put_content", "bind_series", "set_private_model"})
_MOVING: Final = frozenset({"migrate_twin", "transfer_twin"})
"""These may bring a twin into a private model."""


class PlainValues:
    """The plain values of one transaction, with those that it puts up for approval.

    Attributes:
        paths: The paths of those that are not declared public, each with its first operation.
        new_models: The model of each twin that the transaction creates.
    """

    __slots__ = ("_kinds", "new_models", "paths")

    def __init__(self, operations: Iterable[Operation], *, is_public: bool = False) -> None:
        """`is_public` declares all of them public. Erasing a path before declares that path."""
        self.paths: dict[TwinPath, int] = {}
        self.new_models: dict[str, str] = {}
        self._kinds = set[str]()
        erased = set[TwinPath]()
        for index, operation in enumerate(operations):
            if operation.HasField("erase_content"):
                erased.add((operation.erase_content.twin_id, operation.erase_content.path))
            elif operation.HasField("ask_approval"):
                for asked_operation in operation.ask_approval.operations:
                    self._add(index, asked_operation, declared=set())
            else:
                self._add(index, operation, declared=erased)
        if is_public:
            self.paths = {}

    @classmethod
    def of(cls, transaction: SignedTransaction) -> PlainValues:
        """Returns those of a signed transaction; none if its bytes are no transaction."""
        body = read_body(transaction)
        return cls(body.operations[:], is_public=body.salt.startswith(PUBLIC_SALT))

    @property
    def changes_privacy(self) -> bool:
        """Whether the transaction itself may make a path private, which no earlier answer shows."""
        if not self._kinds.isdisjoint(_MAKING_PRIVATE):
            return True
        has_samples = any(path.startswith(SERIES) for _, path in self.paths)
        return has_samples and not self._kinds.isdisjoint(_MOVING)

    def _add(self, index: int, operation: Operation, declared: set[TwinPath]) -> None:
        kind = operation.WhichOneof("kind")
        if kind is None:
            return
        self._kinds.add(kind)
        message = getattr(operation, kind)
        if kind in _WITH_CHANGES:
            paths = [
                path
                for change in message.changes[:]
                if change.WhichOneof("change") != "delete"
                and (message.twin_id, path_of(change)) not in declared
                for path in _field_paths(path_of(change), change.set)
            ]
        elif kind == "record":
            paths = [SERIES + batch.series for batch in message.batches[:]]
        elif kind in _CORRECTING:  # even a withdrawal carries samples
            paths = [SERIES + message.series]
        else:
            return
        if kind == "create_twin":
            self.new_models[message.twin_id] = message.model
        for path in paths:
            self.paths.setdefault((message.twin_id, path), index)


def _field_paths(path: str, value: Value) -> Iterator[str]:
    """Yields the path of a value or, for an object, those of its fields: each is a name."""
    entries = value.map_value.entries
    if not entries:
        yield path
    for entry in entries:
        yield from _field_paths(f"{path}/{entry.key}", entry.value)
