"""Strict parsing of the protobuf messages that are signed or included in a block.

Parsers accept many encodings of one message, and not all parsers accept the same ones. So a message
is valid only if serializing it gives exactly its bytes: ``docs/formats``, "Messages".
"""

from __future__ import annotations

from typing import Any, TypeVar

from google.protobuf.message import DecodeError, EncodeError, Message

from twinledger.ledger.errors import Code, LedgerError

M = TypeVar("M", bound=Message)


def read_message(kind: type[M], raw: bytes, *, newer: bool = False) -> M:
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
    except (DecodeError, EncodeError, ValueError, RecursionError):
        # The pure-Python runtime lets UnicodeDecodeError through.
        raise LedgerError(Code.MALFORMED, f"it is no {kind.DESCRIPTOR.name}") from None
    if len(written) != size:
        raise LedgerError(Code.UNKNOWN_FIELD, f"in {kind.DESCRIPTOR.name}")
    raise LedgerError(Code.MALFORMED, f"a {kind.DESCRIPTOR.name} is not canonically encoded")


def optional(message: Any, field: str) -> Any:
    """Returns an optional field of a message, or None if it is absent."""
    return getattr(message, field) if message.HasField(field) else None


def is_repeated(field: Any) -> bool:
    """Returns whether a field is repeated. protobuf 5 has only `label`, and 7 lacks it."""
    repeated = getattr(field, "is_repeated", None)
    return bool(field.label == field.LABEL_REPEATED if repeated is None else repeated)
