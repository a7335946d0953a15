"""Strict parsing of the protobuf messages that are signed or included in a block.

Parsers accept many encodings of one message, and not all parsers accept the same ones. So a message
is valid only if serializing it gives exactly its bytes: ``docs/formats``, "Messages".
"""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.message import DecodeError, EncodeError, Message
from librt.strings import BytesWriter

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger.errors import Code, LedgerError

_SIZED: Final = 2
_FIXED_SIZES: Final = {1: 8, 5: 4}
"""The bytes of a field's content, by protobuf's wire type."""
_SEARCHED_FIELDS_MIN: Final = 32
_BYTES_PER_SEARCHED_FIELD: Final = 12
_SURPLUS: Final = "has its default value, is written twice, or is not the only field of its oneof"


def read_message[M: Message](kind: type[M], raw: bytes, *, newer: bool = False) -> M:
    """Parses a message, and checks that the bytes are its canonical encoding.

    Args:
        kind: The message's class.
        raw: Its bytes.
        newer: Whether to allow unknown fields, so that an older program can read messages that the
            ledger has already accepted.

    Raises:
        LedgerError: UNKNOWN_FIELD, or MALFORMED for anything else that is wrong.
    """
    try:
        message = kind.FromString(raw)
        if not newer:
            message.DiscardUnknownFields()
        written = message.SerializeToString()
        if written == raw:
            return message
        size = kind.FromString(raw).ByteSize()  # with the unknown fields
    except DecodeError, EncodeError, ValueError, RecursionError:
        # The pure-Python runtime lets UnicodeDecodeError through.
        raise LedgerError(Code.MALFORMED, f"it is no {kind.DESCRIPTOR.name}") from None
    name = kind.DESCRIPTOR.name
    difference = _first_difference(kind.DESCRIPTOR, raw, written)
    if len(written) != size:
        raise LedgerError(Code.UNKNOWN_FIELD, f"in {name}{difference}")
    raise LedgerError(Code.MALFORMED, f"a {name} is not canonically encoded{difference}")


def _first_difference(kind: Any, raw: bytes, canonical: bytes) -> str:
    """Names the first field that differs from the canonical form, as the end of an error's detail.

    Nodes also parse what a hostile leader puts into a block, so the search is given up, and the
    result is empty, among more fields than an honest message of this size has.
    """
    path = ""
    at = 0
    their_at = 0
    counts: dict[int, int] = {}
    for _ in range(_SEARCHED_FIELDS_MIN + len(raw) // _BYTES_PER_SEARCHED_FIELD):
        if at >= len(raw):
            break
        number, start, end = _field_at(raw, at)
        field = kind.fields_by_number.get(number)
        if field is None:
            return f": {path or kind.name} has no field {number}"
        index = counts.get(number, 0)
        counts[number] = index + 1
        if canonical.startswith(raw[at:end], their_at):
            at, their_at = end, their_at + end - at
            continue
        path = f"{path}.{field.name}" if path else field.name
        if field.message_type is not None and is_repeated(field):
            path += f"[{index}]"
        if their_at >= len(canonical):
            return f": {path} {_SURPLUS}"
        their_number, their_start, their_end = _field_at(canonical, their_at)
        if their_number < number and their_number in kind.fields_by_number:
            return f": {path} must come after {kind.fields_by_number[their_number].name}"
        if their_number != number:
            return f": {path} {_SURPLUS}"
        content = raw[start:end]
        their_content = canonical[their_start:their_end]
        if field.message_type is None or content == their_content or not content:
            return f": {path} is written twice, unpacked, or with more bytes than it needs"
        kind = field.message_type
        raw = content
        canonical = their_content
        at = 0
        their_at = 0
        counts = {}
    return ""


def _field_at(raw: bytes, at: int) -> tuple[int, int, int]:
    """Returns the number of the field at this offset, and the offsets of its content and end."""
    tag, start = _varint_at(raw, at)
    wire_type = tag & 7
    if wire_type in _FIXED_SIZES:
        return tag >> 3, start, start + _FIXED_SIZES[wire_type]
    value, end = _varint_at(raw, start)
    return (tag >> 3, end, end + value) if wire_type == _SIZED else (tag >> 3, start, end)


def _varint_at(raw: bytes, at: int) -> tuple[int, int]:
    value, end = 0, at
    for byte in raw[at : at + 10]:
        value |= (byte & 0x7F) << 7 * (end - at)
        end += 1
        if not byte & 0x80:
            break
    return value, end


def encode_records(records: dict[bytes, bytes | None], part_bytes: int) -> list[bytes]:
    """Returns one ChangedRecords message or more, several times faster than protobuf builds them.

    A message ends with the record that brings its keys and values to `part_bytes`.
    """
    parts: list[bytes] = []
    out = BytesWriter()
    size = 0
    for key, value in records.items():
        if size >= part_bytes:
            offer_interpreter_lock()
            parts.append(out.getvalue())
            out = BytesWriter()
            size = 0
        _begin_field(out, 1, _field_size(key) + (0 if value is None else _field_size(value)))
        _begin_field(out, 1, len(key))
        out.write(key)
        size += len(key)
        if value is not None:
            _begin_field(out, 2, len(value))
            out.write(value)
            size += len(value)
    return [*parts, out.getvalue()]


def _field_size(content: bytes) -> int:
    return 1 + ((len(content) | 1).bit_length() + 6) // 7 + len(content)


def _begin_field(out: BytesWriter, number: int, size: int) -> None:
    out.append(number << 3 | _SIZED)
    while size >> 7:
        out.append(size & 0x7F | 0x80)
        size >>= 7
    out.append(size)


def optional(message: Any, field: str) -> Any:
    """Returns an optional field of a message, or None if it is absent."""
    return getattr(message, field) if message.HasField(field) else None


def is_repeated(field: Any) -> bool:
    """Returns whether a field is repeated. protobuf 5 has only `label`, and 7 lacks it."""
    repeated = getattr(field, "is_repeated", None)
    return bool(field.label == field.LABEL_REPEATED if repeated is None else repeated)
