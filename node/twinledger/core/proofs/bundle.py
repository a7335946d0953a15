"""The bundle file: an anchor, later changes of the witnesses, a certified head, and one claim.

Records are encoded as canonical maps whose keys are exactly the fields of their dataclasses. A
bundle has only one encoding, so nothing can be added to a file unnoticed. A list that has a default
is left out when it is empty: so bundles from before the field existed stay valid.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, is_dataclass
from functools import cache, partial
from types import UnionType
from typing import Any, Final, NoReturn, cast, get_args, get_origin, get_type_hints

from twinledger.core.ledger.canonical import CanonicalValue, decode_first, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.claims import CLAIMS, Claim

FIRST_LINE: Final = b"twinledger-proof/v1\n"
MAX_BYTES: Final = 16 << 20
_KEYS: Final = {"anchor", "changes", "head", "claim"}


@frozen
class GenesisAnchor:
    """An anchor at the start of the chain: the genesis body, whose hash is the chain id."""

    genesis: bytes


@frozen
class HeadAnchor:
    """An anchor at a head that the verifier already trusts."""

    size: int
    root: bytes


@frozen
class ChangeProof:
    """A block that changed the witnesses, certified by a quorum of an earlier set.

    Attributes:
        header: The block's header.
        path: The header's inclusion path in the head that ends at this block.
        consortium: The consortium's record after the block.
        certificate: The certificate of that head.
        consistency: The consistency path from the bundle's previous head; empty after genesis.
    """

    header: bytes
    path: bytes
    consortium: bytes
    certificate: bytes
    consistency: bytes


@frozen
class RecoveryProof:
    """The recovery that opened an epoch after the previous epoch's quorum was lost.

    Attributes:
        recovery: The recovery file, signed by a quorum of the members.
        consistency: The consistency path from the bundle's previous head to the recovery's fork;
            empty after genesis.
    """

    recovery: bytes
    consistency: bytes


@frozen
class HeadProof:
    """The certificate of the head that the claim is proven under, and its consistency path."""

    certificate: bytes
    consistency: bytes


@frozen
class Bundle:
    """A proof bundle that is decoded but not verified."""

    anchor: GenesisAnchor | HeadAnchor
    changes: tuple[ChangeProof | RecoveryProof, ...]
    head: HeadProof
    claim: Claim

    def encode(self) -> bytes:
        """Returns the file's bytes."""
        parts = {"anchor": self.anchor, "changes": self.changes, "head": self.head}
        content = {name: _to_value(part) for name, part in parts.items()}
        return FIRST_LINE + encode({**content, "claim": _claim_value(self.claim)})

    @classmethod
    def decode(cls, raw: bytes) -> Bundle:
        """Decodes a bundle file.

        Raises:
            LedgerError: PROOF_MALFORMED or PROOF_SURPLUS.
        """
        if len(raw) > MAX_BYTES:
            _refuse(f"a bundle has at most {MAX_BYTES} bytes")
        if not raw.startswith(FIRST_LINE):
            _refuse(f"it does not begin with the line {FIRST_LINE.decode().strip()}")
        top = _dict(_read_whole(raw[len(FIRST_LINE) :]))
        if top.keys() != _KEYS:
            _refuse("a bundle has other fields")
        return cls(
            _read_anchor(top["anchor"]),
            _read_changes(top["changes"]),
            _read_record(HeadProof, top["head"]),
            _read_claim(_dict(top["claim"])),
        )


def encode_claim(claim: Claim) -> bytes:
    """Encodes a claim without a bundle, for a verifier that already trusts its head."""
    return encode(_claim_value(claim))


def decode_claim(raw: bytes, bytes_max: int = MAX_BYTES) -> Claim:
    """Decodes a claim that was sent without a bundle.

    Raises:
        LedgerError: PROOF_MALFORMED or PROOF_SURPLUS.
    """
    if len(raw) > bytes_max:
        _refuse(f"a claim has at most {bytes_max} bytes")
    return _read_claim(_dict(_read_whole(raw)))


def _read_whole(raw: bytes) -> Any:
    try:
        value, end = decode_first(raw)
    except LedgerError as error:
        raise LedgerError(Code.PROOF_MALFORMED, error.detail) from None
    if end != len(raw):
        raise LedgerError(Code.PROOF_SURPLUS, f"{len(raw) - end} of them")
    return value


def _read_anchor(value: Any) -> GenesisAnchor | HeadAnchor:
    if "genesis" in _dict(value):
        return _read_record(GenesisAnchor, value)
    return _read_record(HeadAnchor, value)


def _read_changes(value: Any) -> tuple[ChangeProof | RecoveryProof, ...]:
    if type(value) is not list:
        _refuse("its changes are not a list")
    return tuple([_read_change(_dict(change)) for change in value])


def _read_change(value: dict[str, Any]) -> ChangeProof | RecoveryProof:
    if "recovery" in value:
        return _read_record(RecoveryProof, value)
    return _read_record(ChangeProof, value)


def _read_claim(value: dict[str, Any]) -> Claim:
    kind = value.pop("kind", None)
    if type(kind) is not str or kind not in CLAIMS:
        _refuse("it claims something that this version does not know")
    return _read_record(CLAIMS[kind], value)


def _claim_value(claim: Claim) -> dict[str, Any]:
    return {**_map(claim), "kind": claim.kind}


def _map(record: Any) -> dict[str, Any]:
    return _dict(_to_value(record))


def _dict(value: Any) -> dict[str, Any]:
    if type(value) is not dict:
        _refuse("a part of it is not a map")
    return value


def _refuse(why: str) -> NoReturn:
    raise LedgerError(Code.PROOF_MALFORMED, why)


def _to_value(record: Any) -> CanonicalValue:
    """Returns the canonical value of a record, a tuple of records, or a plain value."""
    kind: Any = type(record)
    if isinstance(record, tuple):
        return [_to_value(item) for item in record]
    if not _is_record(kind):
        return cast("CanonicalValue", record)
    optional = _optional(kind)
    entries = {}
    for name in _hints(kind):
        value = getattr(record, name)
        entries[name] = value if type(value) is bytes else _to_value(value)
    if not optional:
        return entries
    return {name: entry for name, entry in entries.items() if entry or name not in optional}


def _read_record[R](kind: type[R], value: CanonicalValue) -> R:
    """Reads a record from a decoded canonical value.

    Raises:
        LedgerError: PROOF_MALFORMED.
    """
    return cast("R", _reader(cast("Any", kind))(value))


@cache
def _reader(kind: Any) -> Callable[[Any], Any]:
    """Returns the function that reads a value of a type, which is thus inspected only once."""
    if _is_record(kind):
        readers = {name: _reader(hint) for name, hint in _hints(kind).items()}
        is_flat = all(hint is bytes for hint in _hints(kind).values())
        return partial(_read_flat if is_flat else _read_fields, kind, readers)
    if get_origin(kind) is tuple:
        read_item = _reader(get_args(kind)[0])
        return lambda value: tuple([read_item(item) for item in _exactly(list, value)])
    if isinstance(kind, UnionType):
        read_present = _reader(get_args(kind)[0])
        return lambda value: None if value is None else read_present(value)
    return partial(_exactly, kind)


def _read_flat(kind: Any, readers: dict[str, Callable[[Any], Any]], value: Any) -> Any:
    """Reads a record that has only bytes, such as each of a twin's leaves, in fewer steps."""
    has_fields = type(value) is dict and value.keys() == readers.keys()
    if has_fields and {*map(type, value.values())} == {bytes}:
        return kind(**value)
    return _read_fields(kind, readers, value)


def _read_fields(kind: Any, readers: dict[str, Callable[[Any], Any]], value: Any) -> Any:
    entries = _exactly(dict, value)
    if optional := _optional(kind):
        absent = {name for name in optional if not entries.get(name)}
        readers = {name: read for name, read in readers.items() if name not in absent}
    if entries.keys() != readers.keys():
        raise LedgerError(Code.PROOF_MALFORMED, f"a {kind.__name__} has other fields")
    return kind(**{name: read(entries[name]) for name, read in readers.items()})


def _exactly[R](kind: type[R], value: Any) -> R:
    """Returns the value if it has exactly this type; a bool is not accepted as an int."""
    if type(value) is not kind:
        raise LedgerError(Code.PROOF_MALFORMED, f"a value is not of type {kind.__name__}")
    return value


@cache
def _is_record(kind: Any) -> bool:
    return is_dataclass(kind)


@cache
def _optional(kind: Any) -> frozenset[str]:
    return frozenset(field.name for field in fields(kind) if field.default == ())


@cache
def _hints(kind: Any) -> dict[str, Any]:
    hints = get_type_hints(kind)
    return {field.name: hints[field.name] for field in fields(kind)}
