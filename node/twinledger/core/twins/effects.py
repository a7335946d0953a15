"""Effects: the operations of rules and approvals, and the pairing of events with operations.

Nobody signs a rule's operation, so it is a canonical value and never protobuf bytes. That of an
approval stays the bytes that its asker signed. Receipts and histories commit to an effect by its id
alone, and its salt keeps others from testing guesses against that id.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import MAX_DEPTH, CanonicalValue, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import APPROVAL_KINDS, RULE_KINDS, Event, Receipt, effect_id
from twinledger.core.ledger.values import from_wire, to_wire
from twinledger.core.ledger.wire import is_repeated, read_message
from twinledger.v1 import operation_pb2, value_pb2

_KINDS: Final = ("create_twin", "update_twin", "relate", "send_command", "raise_event")
_WITHOUT_OPERATION: Final = frozenset({*RULE_KINDS, *APPROVAL_KINDS})
_ANY_DEPTH: Final = Limits(max_value_depth=MAX_DEPTH)


@frozen
class EffectRecord:
    """One operation of a rule or an approval. Make it with `of_rule`, `of_approval` or `decode`.

    Attributes:
        cause_id: The id of the transaction after which the rule fired or the approval ran.
        index: The position of its event in that transaction's receipt.
        authors: The rule's version, like ``acme/service@2``; or the asker and the approvers.
        salt: Bytes that only the readers of the effect know.
        raw: Its canonical encoding, as a receipt holds it.
        approval: The approval's number; 0 for a rule.
    """

    cause_id: bytes
    index: int
    authors: tuple[str, ...]
    salt: bytes
    raw: bytes
    approval: int = 0

    @classmethod
    def of_rule(
        cls, cause_id: bytes, index: int, rule: str, salt: bytes, operation: operation_pb2.Operation
    ) -> EffectRecord:
        """Returns the effect that performs an operation."""
        raw = encode([cause_id, index, rule, salt, _to_canonical(operation)])
        return cls(cause_id, index, (rule,), salt, raw)

    @classmethod
    def of_approval(
        cls,
        cause_id: bytes,
        index: int,
        authors: Sequence[str],
        salt: bytes,
        operation: bytes,
        approval: int,
    ) -> EffectRecord:
        """Returns the effect that performs a serialized operation of an approval."""
        raw = encode([cause_id, index, [*authors], salt, operation, approval])
        return cls(cause_id, index, tuple(authors), salt, raw, approval)

    @classmethod
    def decode(cls, raw: bytes) -> EffectRecord:
        """Reads a canonical effect, or raises MALFORMED."""
        match decode(raw):
            case [bytes(cause_id), int(index), str(rule), bytes(salt), dict(content)] if (
                type(index) is int
                and names.is_rule_version(rule)
                and len(content) == 1
                and next(iter(content)) in _KINDS
            ):
                return cls(cause_id, index, (rule,), salt, raw)
            case [
                bytes(cause_id),
                int(index),
                list(authors),
                bytes(salt),
                bytes(),
                int(number),
            ] if (
                type(index) is type(number) is int
                and number > 0
                and authors
                and all(type(author) is str for author in authors)
            ):
                return cls(cause_id, index, tuple(map(str, authors)), salt, raw, number)
        raise LedgerError(Code.MALFORMED, "it is no effect of a rule or an approval")

    @property
    def id(self) -> bytes:
        """The hash that stands for it in its receipt and in its twin's history."""
        return effect_id(self.raw)

    def operation(self) -> operation_pb2.Operation:
        """Returns its operation, or raises MALFORMED."""
        fields: Any = decode(self.raw)
        if self.approval:
            return read_message(operation_pb2.Operation, fields[-2], newer=True)
        try:
            arguments = _to_arguments(operation_pb2.Operation.DESCRIPTOR, fields[-1])
            return operation_pb2.Operation(**arguments)
        except KeyError, TypeError, ValueError, AttributeError:
            raise LedgerError(Code.MALFORMED, "an effect's operation is malformed") from None


def _to_canonical(content: Any) -> CanonicalValue:
    """Returns a message as the map of its fields that are set; a Value as its canonical bytes."""
    if isinstance(content, value_pb2.Value):
        return encode(from_wire(content, _ANY_DEPTH))  # as bytes, so that it may be of any depth
    if isinstance(content, Message):
        return {field.name: _to_canonical(value) for field, value in content.ListFields()}
    if isinstance(content, int | str):
        return content
    return [_to_canonical(item) for item in content]


def _to_arguments(descriptor: Any, content: Any) -> dict[str, Any]:
    """Returns the arguments that build a message from its map."""
    arguments = {}
    for name, value in content.items():
        field = descriptor.fields_by_name[name]
        if not is_repeated(field):
            arguments[name] = _to_argument(field, value)
        elif isinstance(value, list):
            arguments[name] = [_to_argument(field, item) for item in value]
        else:
            raise TypeError
    return arguments


def _to_argument(field: Any, content: Any) -> Any:
    """Returns one value of a field. Protobuf alone would also take None, or 1 for True."""
    if field.message_type is value_pb2.Value.DESCRIPTOR:
        if isinstance(content, bytes):
            return to_wire(decode(content))
    elif field.message_type is not None:
        return _to_arguments(field.message_type, content)
    elif type(content) is {field.TYPE_BOOL: bool, field.TYPE_STRING: str}.get(field.type, int):
        return content
    raise TypeError


class Applied(NamedTuple):
    """An operation that took effect, signed or as an effect.

    Attributes:
        operation_index: The position of its event in the receipt.
        event: That event.
        operation: The operation.
        authors: The transaction's authors, or those of the effect.
        effect: The effect, if a rule or an approval generated it.
    """

    operation_index: int
    event: Event
    operation: operation_pb2.Operation
    authors: Sequence[str]
    effect: EffectRecord | None


def applied_operations(
    receipt: Receipt, signed: Sequence[operation_pb2.Operation], authors: Sequence[str]
) -> Iterator[Applied]:
    """Yields a receipt's events with their operations and authors.

    It leaves out the events that begin a firing or an approval's execution, which have no
    operation. It also leaves out those of effects that the receipt does not hold: a proof has only
    those that its reader may see.

    Args:
        receipt: A transaction's receipt.
        signed: That transaction's operations.
        authors: Its authors' names.

    Raises:
        LedgerError: MALFORMED.
    """
    effects = {effect_id(raw): raw for raw in receipt.effects}
    for index, event in enumerate(receipt.events):
        if (index < len(signed)) == (bool(event.effect) or event.kind in _WITHOUT_OPERATION):
            raise LedgerError(Code.MALFORMED, "a receipt does not match its transaction")
        if index < len(signed):
            yield Applied(index, event, signed[index], authors, None)
        elif event.effect in effects:
            effect = EffectRecord.decode(effects[event.effect])
            yield Applied(index, event, effect.operation(), effect.authors, effect)
