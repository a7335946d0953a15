"""Finds the plain values in a transaction that are meant for private series, as ``exposure`` does.

No node orders a `record` for one. A recount, a correction, and a new public property with the name
of one are ordered only if their writer declares the transaction public.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import CountedState
from twinledger.core.twins import tallies
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.operations import exposure
from twinledger.core.twins.operations.parsed import ParsedOperation
from twinledger.core.twins.private import defaults
from twinledger.core.twins.reading import find_twin
from twinledger.v1.operation_pb2 import AskApproval, CreateTwin, MigrateTwin, TransferTwin
from twinledger.v1.private_series_pb2 import BindSeries, SetPrivateModel
from twinledger.v1.telemetry_pb2 import Record


class ExposingOperation(NamedTuple):
    """The position of an operation with such a value, and the words for its refusal."""

    operation: int
    subject: str

    def refusal(self) -> LedgerError:
        """Returns the error that keeps it out of the blocks."""
        return exposure.kept_out(Code.SERIES_IS_PRIVATE, *self)


def with_asked(operations: Sequence[ParsedOperation]) -> Iterator[tuple[int, ParsedOperation]]:
    """Yields operations with their positions; in place of an approval, those that it asks for."""
    for index, operation in enumerate(operations):
        is_ask = operation.kind.message is AskApproval
        for inner in operation.value.operations if is_ask else (operation,):
            yield index, inner


def sampled_series(operation: ParsedOperation) -> list[str]:
    """Returns the series for which an operation carries samples."""
    if operation.kind.message is Record:
        return [batch.series for batch in operation.value.batches]
    is_carrier = operation.kind.message in exposure.SAMPLE_CARRIERS
    return [operation.value.hour.series] if is_carrier else []


def has_default(state: CountedState, twin_id: TwinId) -> bool:
    """Returns whether a twin exists, and its owner has made its model private."""
    twin = find_twin(state, twin_id)
    return twin is not None and defaults.find_default(state, twin.owner, twin.model) is not None


def has_private_name(state: CountedState, value: exposure.PlainValue) -> bool:
    """Returns whether a property without a public value has the name of a private series."""
    is_met = tallies.meets_private_series(state, value.twin_id, value.change.path)
    return is_met and not exposure.is_public(state, value)


def exposed_value(
    state: CountedState, operations: Sequence[ParsedOperation], member: str, *, is_public: bool
) -> ExposingOperation | None:
    """Returns the first such value in a transaction of a member, whether or not that succeeds."""
    all_operations = [*with_asked(operations)]
    course = _Course(state, member)
    binds = [
        parsed_operation.value
        for _, parsed_operation in all_operations
        if parsed_operation.kind.message is BindSeries
    ]
    newly_private = {(bind.twin_id, name) for bind in binds for name in bind.series}
    for index, operation in all_operations:
        course.take(operation.kind.message, operation.value)
        is_record = operation.kind.message is Record
        for name in sampled_series(operation) if is_record or not is_public else ():
            twin_id = operation.value.twin_id
            if (twin_id, name) in newly_private or course.is_private(twin_id, name):
                advice = f", and this would correct it in public. {exposure.HOW_TO_PUBLISH}"
                return ExposingOperation(index, f"{name} of {twin_id}{'' if is_record else advice}")
    names = exposure.PutPaths(newly_private)
    if is_public:
        return None
    for value in exposure.plain_values(operations):
        if has_private_name(state, value) or (
            names.meets(value.twin_id, value.change.path) and not exposure.is_public(state, value)
        ):
            part = f"{value.change.rule_path} of {value.twin_id}"
            detail = f"{part} has the name of a private series. {exposure.HOW_TO_PUBLISH}"
            return ExposingOperation(value.operation, detail)
    return None


@dataclass(slots=True)
class _Course:
    """The owners and models that twins would have in the course of a transaction.

    The transaction may fail, so nothing in it makes a twin less private than it is in the state.
    """

    state: CountedState
    member: str
    _models: dict[str, defaults.PrivateModel] = field(default_factory=dict)
    _moved: dict[TwinId, tuple[str, str]] = field(default_factory=dict)
    _verdicts: dict[TwinId, bool] = field(default_factory=dict)

    def take(self, message: type, value: Any) -> None:
        if message is SetPrivateModel and value.readers:
            name = fleet_name(value.model)
            self._models[name], self._verdicts = defaults.PrivateModel(name, (), 0), {}
        elif message in (CreateTwin, MigrateTwin, TransferTwin):
            owner, model = self._owner_and_model(value.twin_id)
            is_sold = message is TransferTwin
            self._moved[value.twin_id] = (
                (value.new_owner, model) if is_sold else (owner, value.model)
            )
            self._verdicts.pop(value.twin_id, None)

    def is_private(self, twin_id: TwinId, series: str) -> bool:
        if twin_id not in self._verdicts:
            owner, model = self._owner_and_model(twin_id)
            added = self._models if owner == self.member else {}
            models = {**defaults.load_private_models(self.state, owner), **added}
            default = defaults.default_among(self.state, models, model)
            self._verdicts[twin_id] = default is not None or has_default(self.state, twin_id)
        return self._verdicts[twin_id] or tallies.is_private_series(self.state, twin_id, series)

    def _owner_and_model(self, twin_id: TwinId) -> tuple[str, str]:
        twin = find_twin(self.state, twin_id)
        return self._moved.get(twin_id, (twin.owner, twin.model) if twin else (self.member, ""))
