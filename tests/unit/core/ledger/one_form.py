"""The rule of docs/formats, "Messages", written a second time: from descriptors, without a parser.

As a program of its own it says of each transaction on its input, a line of hex, whether the ledger
takes it for well-formed.
"""

import math
import struct
import sys
from collections.abc import Callable

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from tests.unit.core.ledger.mutations import FIXED64, SIZED, VARINT, varint
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.wire import is_repeated

NUMBERS: dict[int, Callable[[int], bool]] = {
    FieldDescriptor.TYPE_BOOL: lambda number: number < 2,
    FieldDescriptor.TYPE_UINT32: lambda number: number < 1 << 32,
    FieldDescriptor.TYPE_ENUM: lambda number: number < 1 << 31 or number >= (1 << 64) - (1 << 31),
    FieldDescriptor.TYPE_INT64: lambda number: number < 1 << 64,
    FieldDescriptor.TYPE_SINT64: lambda number: number < 1 << 64,
    FieldDescriptor.TYPE_UINT64: lambda number: number < 1 << 64,
}
"""Which varints are values of a type."""


def has_one_form(message: Descriptor, raw: bytes) -> bool:
    """Whether these are the only bytes that a message can have."""
    try:
        check_message(message, raw)
    except AssertionError, IndexError, struct.error, UnicodeDecodeError:
        return False
    return True


def check_message(message: Descriptor, raw: bytes) -> None:
    at, before, oneofs = 0, 0, set[str]()
    while at < len(raw):
        head, at = shortest(raw, at)
        field = message.fields_by_number[head >> 3] if head >> 3 in known(message) else None
        assert field is not None
        repeated = is_repeated(field)
        packed = repeated and field.type in (*NUMBERS, FieldDescriptor.TYPE_DOUBLE)
        assert field.number > before or (repeated and not packed and field.number == before)
        before = field.number
        if field.type in NUMBERS and not packed:
            assert head & 7 == VARINT
            number, at = shortest(raw, at)
            assert NUMBERS[field.type](number)
            assert number or field.has_presence
        elif field.type == FieldDescriptor.TYPE_DOUBLE and not packed:
            assert head & 7 == FIXED64
            assert not math.isnan(struct.unpack_from("<d", raw, at)[0])
            at += 8
        else:
            assert head & 7 == SIZED
            size, at = shortest(raw, at)
            content, at = raw[at : at + size], at + size
            assert at <= len(raw)
            assert content or field.has_presence or (repeated and not packed)
            check_content(field, content, packed=packed)
        if field.containing_oneof is not None:
            assert field.containing_oneof.name not in oneofs
            oneofs.add(field.containing_oneof.name)


def known(message: Descriptor) -> set[int]:
    return {field.number for field in message.fields}


def check_content(field: FieldDescriptor, content: bytes, *, packed: bool) -> None:
    if field.type == FieldDescriptor.TYPE_DOUBLE:
        assert not any(math.isnan(number) for (number,) in struct.iter_unpack("<d", content))
    elif packed:
        at = 0
        while at < len(content):
            number, at = shortest(content, at)
            assert NUMBERS[field.type](number)
    elif field.message_type is not None:
        check_message(field.message_type, content)
    elif field.type == FieldDescriptor.TYPE_STRING:
        content.decode()


def shortest(raw: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    start = at
    while True:
        number |= (raw[at] & 0x7F) << shift
        shift, at = shift + 7, at + 1
        if not raw[at - 1] & 0x80:
            assert raw[start:at] == varint(number)
            assert number < 1 << 64
            return number, at


def well_formed(raw: bytes) -> bool:
    """Whether the ledger takes a transaction for well-formed."""
    try:
        parse(raw, DEFAULT_LIMITS)
    except LedgerError:
        return False
    return True


if __name__ == "__main__":
    for line in sys.stdin:
        print(int(well_formed(bytes.fromhex(line))))
