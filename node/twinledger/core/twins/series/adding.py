"""Adds samples to the leaf of a period's totals. This is the compiled part of ``totals``.

A leaf is handled as the list of the fields of a `PeriodRecord`. Samples and figures have the type
`Any`, so that an int stays an int and is compared with a double exactly as Python does it.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Any, Final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.domains import ZERO_HASH, sha256_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import decode_leaf

_SALT: Final = 0
_SAMPLES: Final = 1
_NUMBERS: Final = 2
_MIN: Final = 3
_MAX: Final = 4
_SUM: Final = 5
_LAST_VERSION: Final = 7
_DIGEST: Final = 8
_UNCORRECTED_FIELDS: Final = 9
_TYPES: Final[list[object]] = [bytes, int, int, None, None, float, int, int, bytes, int, int]
"""None stands for an extreme: both are numbers, or both are None."""

_DOUBLE: Final[Any] = float
_PACK_NUMBER: Final = struct.Struct(">qBd").pack
"""Packs a time and a canonical double."""
_SAMPLES_AT_ONCE: Final = 128
"""After this number of samples, other threads may run."""


def read_fields(raw: bytes) -> list[Any]:
    """Returns the fields of a leaf, or raises DATA_DAMAGED."""
    fields = decode_leaf(raw)
    if not isinstance(fields, list) or not _is_record(fields):
        raise LedgerError(Code.DATA_DAMAGED, "the record of a period's totals")
    return fields


def _is_record(fields: list[Any]) -> bool:
    if len(fields) != _UNCORRECTED_FIELDS and len(fields) != len(_TYPES):
        return False
    for position, field in enumerate(fields):
        expected = _TYPES[position]
        if type(field) is not expected and expected is not None:
            return False
    least = fields[_MIN]
    greatest = fields[_MAX]
    return greatest is None if least is None else is_number(least) and is_number(greatest)


def is_number(value: object) -> bool:
    """Returns whether a value is a double or an int. A bool is neither."""
    kind: object = type(value)
    return kind is float or kind is int


def fields_after(raw: bytes | None, salt: bytes, version: int, samples: int) -> list[Any]:
    """Returns the fields of a leaf, or of a new one, to which a twin's version adds samples."""
    if raw is None:
        return [salt, samples, 0, None, None, 0.0, version, version, b""]
    fields = read_fields(raw)
    fields[_SALT], fields[_LAST_VERSION] = salt, version
    fields[_SAMPLES] += samples
    return fields


def add_numbers(fields: list[Any], numbers: list[Any]) -> None:
    """Adds numbers to the figures, one by one. Of equal extremes the first stays."""
    least = fields[_MIN]
    greatest = fields[_MAX]
    total = fields[_SUM]
    if least is None:
        least = greatest = numbers[0]
    for count, number in enumerate(numbers):
        if (count + 1) % _SAMPLES_AT_ONCE == 0:
            offer_interpreter_lock()
        if number < least:
            least = number
        elif number > greatest:
            greatest = number
        total += number  # not sum(): it compensates for rounding since Python 3.12
    fields[_MIN], fields[_MAX], fields[_SUM] = least, greatest, total
    fields[_NUMBERS] += len(numbers)


def add_to_digest(fields: list[Any], times_us: list[int], values: list[Any]) -> None:
    """Adds samples to the digest of an hour."""
    fields[_DIGEST] = _chained(fields[_DIGEST] or ZERO_HASH, times_us, values)


def encode_fields(fields: list[Any]) -> bytes:
    """Returns the canonical leaf.

    Only a corrected period has the last two items. A verifier for protocol 1 then refuses the
    leaf, and so cannot show its figures without saying that they were corrected.
    """
    is_whole = len(fields) == _UNCORRECTED_FIELDS or fields[-1]
    return encode(fields if is_whole else fields[:_UNCORRECTED_FIELDS])


def chain_samples(digest: bytes, times_us: Iterable[int], values: Iterable[object]) -> bytes:
    """Returns an hour's digest after more samples. Before the first one it is 32 zero bytes."""
    return _chained(digest, list(times_us), list(values))


def _chained(digest: bytes, times_us: list[Any], values: list[Any]) -> bytes:
    if len(times_us) != len(values):
        raise ValueError(f"{len(times_us)} times do not fit {len(values)} values")
    for count, value in enumerate(values):
        if (count + 1) % _SAMPLES_AT_ONCE == 0:
            offer_interpreter_lock()
        digest = sha256_of(domains.SAMPLE, digest, sample_bytes(times_us[count], value))
    return digest


def sample_bytes(time_us: int, value: object) -> bytes:
    """Returns a sample as a digest hashes it.

    An int counts as the double that equals it, if there is one. So a file of samples can be checked
    without knowing whether ``5`` was sent as an int or as a double.
    """
    kind: object = type(value)
    if kind is float or (kind is int and _DOUBLE(value) == value):
        return _PACK_NUMBER(time_us, 4, value)
    return time_us.to_bytes(8, "big") + encode(value)
