"""Finds the plain values in a transaction that are meant for private properties.

Execution rejects such a transaction, but a rejected transaction is in a block too, where every
member reads it for ever. So nodes refuse it before that, and clients keep it from the nodes of
other members.

Execution accepts three kinds of values that may be meant to be private: one for an erased path, a
sample under the name of a private property, and one under a new name on a twin that has or had
private data, since that name may be mistyped. Nodes refuse those too, unless the writer declares
the transaction public. It does so in the salt, which is signed, travels with the transaction, and
means nothing to execution.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from google.protobuf.message import Message

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_segment, segment_name
from twinledger.core.ledger.names import PropertyPath, Section, TwinId
from twinledger.core.ledger.state import CountedState, split_leaf
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins import state_keys, tallies
from twinledger.core.twins.private.names import at_and_above
from twinledger.core.twins.records import PROPERTY_FORM, Action
from twinledger.v1 import content_pb2, operation_pb2, telemetry_pb2

if TYPE_CHECKING:
    from twinledger.core.twins.operations import lifecycle, parsed
else:
    lifecycle = deferred("twinledger.core.twins.operations.lifecycle")
    parsed = deferred("twinledger.core.twins.operations.parsed")

_ABSENT: Final = object()
CARRIERS: Final[frozenset[type[Message]]] = frozenset(
    {operation_pb2.CreateTwin, operation_pb2.UpdateTwin, operation_pb2.MigrateTwin}
)
"""The operations that carry values of properties. Each has a `twin_id` and `changes`."""

SAMPLE_CARRIERS: Final[frozenset[type[Message]]] = frozenset(
    {telemetry_pb2.Record, telemetry_pb2.RecountSamples, telemetry_pb2.CorrectSamples}
)
"""The operations that carry new values of samples. Each has a `twin_id`."""

PUBLIC_SALT: Final = b"PUB!"
"""The beginning of the salt of a transaction that its writer declares public."""
HOW_TO_PUBLISH: Final = (
    "To show it to every member for ever, add --public, or the option public of the SDK, REST or"
    " connector"
)

NEW_NAME: Final = "is new, and its twin has private data"

_KEPT_OUT: Final = "it was kept out of the blocks (operation {}, counted from 0)"


class PlainValue(NamedTuple):
    """A change that sets or increments a property, with the position of its operation.

    With `is_sample`, the change stands for the samples of the series with its path.
    """

    operation: int
    twin_id: TwinId
    change: lifecycle.Change
    is_sample: bool = False


def path_of(change: operation_pb2.PropertyChange) -> str:
    """Returns a change's path, beginning with its section."""
    is_desired = change.section == operation_pb2.SECTION_DESIRED
    return f"{'desired' if is_desired else 'reported'}/{change.path}"


def plain_values(operations: Sequence[parsed.ParsedOperation]) -> Iterator[PlainValue]:
    """Yields the changes that have a value. A deletion has none, so it discloses nothing.

    Those inside an approval have the position of the operation that asks for it.
    """
    for index, operation in enumerate(operations):
        if operation.kind.message is operation_pb2.AskApproval:
            yield from (
                plain._replace(operation=index)
                for plain in plain_values(operation.value.operations)
            )
        elif operation.kind.message in CARRIERS:
            for change in operation.value.changes:
                if change.kind is not Action.DELETE:
                    yield PlainValue(index, operation.value.twin_id, change)


def plain_samples(operations: Sequence[parsed.ParsedOperation]) -> Iterator[PlainValue]:
    """Yields each series that gets a new value, as a change of its name in either section."""
    for index, operation in enumerate(operations):
        if operation.kind.message is operation_pb2.AskApproval:
            yield from (
                plain._replace(operation=index)
                for plain in plain_samples(operation.value.operations)
            )
        elif operation.kind.message in SAMPLE_CARRIERS:
            for series in _series_with_values(operation):
                for section in Section:
                    change = lifecycle.Change(series, section, Action.SET, None)
                    yield PlainValue(index, operation.value.twin_id, change, is_sample=True)


def _series_with_values(operation: parsed.ParsedOperation) -> Iterable[PropertyPath]:
    value = operation.value
    if operation.kind.message is telemetry_pb2.Record:
        return dict.fromkeys(batch.series for batch in value.batches)
    return () if all(change.withdrawn for change in value.changes) else (value.hour.series,)


def undeclared_value(
    state: CountedState, operations: Sequence[parsed.ParsedOperation]
) -> PlainValue | None:
    """Returns the first value that only a transaction declared public may have.

    The operations must succeed on the state. Erasing that very path among them declares it too.
    """
    puts = PutPaths.of(operations)
    for value in plain_samples(operations):
        if needs_declaration(state, value) or puts.meets(value.twin_id, value.change.rule_path):
            return value
    erasures = [
        operation.value
        for operation in operations
        if operation.kind.message is content_pb2.EraseContent
    ]
    erased = {(erasure.twin_id, erasure.path) for erasure in erasures}
    for value in plain_values(operations):
        is_erased_here = (value.twin_id, value.change.rule_path) in erased
        if needs_declaration(state, value) and not is_erased_here:
            return value
    return None


def undeclared_refusal(state: CountedState, value: PlainValue) -> LedgerError:
    """Returns the refusal of the result of `undeclared_value`."""
    name = f"the series {value.change.path}" if value.is_sample else value.change.rule_path
    if is_new(state, value) and not is_private(state, value):
        reason = NEW_NAME
        if not value.is_sample:
            name = f"{value.change.section}/{_new_path(state, value)}"
    elif value.is_sample:
        reason = f"has the name of a private property. {HOW_TO_PUBLISH}"
    else:
        reason = f"was private. {HOW_TO_PUBLISH}"
    detail = f"{name} of {value.twin_id} {reason}"
    return kept_out(Code.PROPERTY_IS_PRIVATE, value.operation, detail)


def needs_declaration(state: CountedState, value: PlainValue) -> bool:
    """Returns whether a value may be meant to be private."""
    return is_private(state, value) or is_new(state, value)


def has_private_data(state: CountedState, twin_id: TwinId) -> bool:
    """Returns whether a twin has or had a private property, a file or a private series."""
    return tallies.content_count(state, twin_id) > 0 or tallies.private_count(state, twin_id) > 0


def is_new(state: CountedState, value: PlainValue) -> bool:
    """Returns whether it would begin a public property or series beside private data."""
    return has_private_data(state, value.twin_id) and not is_published(state, value)


def is_published(state: CountedState, value: PlainValue) -> bool:
    """Returns whether its series has public samples, or all its names have public values."""
    if value.is_sample:
        return state.get(state_keys.series_key(value.twin_id, value.change.path)) is not None
    return _new_path(state, value) is None


def _new_path(state: CountedState, value: PlainValue) -> str | None:
    change = value.change
    return _first_new_path(state, value.twin_id, change.section, change.path, change.value)


def is_private(state: CountedState, value: PlainValue) -> bool:
    """Returns whether its path is private, or was erased and has not been made public."""
    has_content = tallies.content_count(state, value.twin_id) > 0
    return has_content and meets_content(state, value) and not is_public(state, value)


def meets_content(state: CountedState, value: PlainValue) -> bool:
    """Returns whether a private property, even an erased one, is at, above or below its path."""
    twin_id, path = value.twin_id, value.change.rule_path
    return any(
        tallies.meets_content(state, twin_id, path, erased=erased) for erased in (False, True)
    )


def is_public(state: CountedState, value: PlainValue) -> bool:
    """Returns whether its path has a public value, as it may again after an erasure."""
    key = state_keys.property_key(value.twin_id, value.change.section, value.change.path)
    return state.get(key) is not None


class PutPaths:
    """The paths that the operations of one transaction make private."""

    def __init__(self, puts: Iterable[tuple[str, str]]) -> None:
        """`puts` has the twin and the path of each put."""
        self._paths = {f"{twin_id}/{path}" for twin_id, path in puts}
        self._above: set[str] = set()
        for path in self._paths:
            self._above.update(at_and_above(path))

    @classmethod
    def of(cls, operations: Sequence[parsed.ParsedOperation]) -> PutPaths:
        """Returns those of parsed operations."""
        puts = [
            operation.value
            for operation in operations
            if operation.kind.message is content_pb2.PutContent
        ]
        return cls((put.twin_id, put.path) for put in puts)

    def meets(self, twin_id: str, path: str) -> bool:
        """Returns whether one of them lies at, above or below a path."""
        if not self._paths:
            return False
        whole = f"{twin_id}/{path}"
        return whole in self._above or not self._paths.isdisjoint(at_and_above(whole))


def kept_out(code: Code, operation: int, subject: str = "") -> LedgerError:
    """Returns the refusal of a transaction that would expose a value, and fail with `code`.

    Clients recognize it by its field `kept_out`, since other refusals may have the same code.
    """
    ending = _KEPT_OUT.format(operation)
    return LedgerError(code, f"{subject}; {ending}" if subject else ending)


def kept_out_operation(error: LedgerError) -> int | None:
    """Returns the failing operation that a refusal of `kept_out` names; None for other errors."""
    operation = error.fields.get("kept_out")
    return int(operation) if operation else None


# Names without a public value.


def _first_new_path(
    state: CountedState, twin_id: TwinId, section: Section, path: str, value: CanonicalValue
) -> str | None:
    """Returns the path of a value, or of its first field, at which the twin has nothing public.

    Each field of an object is a name of its own, whether the object is stored whole or by fields.
    """
    stored = _public_value(state, twin_id, section, path)
    if stored is not _ABSENT:
        return _first_new_field(stored, path, value)
    is_stored_by_fields = tallies.meets_property(state, twin_id, f"{section}/{path}")
    if not (is_stored_by_fields and isinstance(value, dict)):
        return path
    for key, field in value.items():
        field_path = f"{path}/{_segment(key)}"
        if new_path := _first_new_path(state, twin_id, section, field_path, field):
            return new_path
    return None


def _first_new_field(stored: object, path: str, value: CanonicalValue) -> str | None:
    if not isinstance(value, dict):
        return None
    for key, field in value.items():
        field_path = f"{path}/{_segment(key)}"
        if not (isinstance(stored, dict) and key in stored):
            return field_path
        if new_path := _first_new_field(stored[key], field_path, field):
            return new_path
    return None


def _segment(key: str) -> str:
    """Returns a key as the segment of a path. One that fits no segment is only ever quoted."""
    with suppress_codes(Code.BAD_PATH):
        return escape_segment(key)
    return excerpt(key)


def _public_value(state: CountedState, twin_id: TwinId, section: Section, path: str) -> object:
    """Returns the property at a path, or that field of an object above it; else `_ABSENT`."""
    segments = path.split("/")
    for depth in range(len(segments), 0, -1):
        raw = state.get(state_keys.property_key(twin_id, section, "/".join(segments[:depth])))
        if raw is not None:
            return _field(_value_of(raw), segments[depth:])
    return _ABSENT


def _field(value: object, segments: list[str]) -> object:
    for segment in segments:
        if not isinstance(value, dict):
            return _ABSENT
        value = value.get(segment if segment in value else segment_name(segment), _ABSENT)
    return value


@lru_cache(16)
def _value_of(record: bytes) -> object:
    """One request can name a thousand fields of the same object."""
    return split_leaf(PROPERTY_FORM, record)[-1]
