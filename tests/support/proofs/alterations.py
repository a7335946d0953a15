"""Altered copies of proof files of every kind, and random operations, each from a seed."""

import random
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from math import inf, nan
from typing import Any

from google.protobuf.descriptor import FieldDescriptor

from tests.support.proofs import corruptions
from tests.support.proofs.cases import Case
from tests.support.proofs.files import ProofFile
from tests.support.proofs.stories import AWKWARD, HOSTILE, OWN_NAMES
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, decode, encode
from twinledger.core.ledger.escapes import escape_path, escape_relationship, escape_twin_id
from twinledger.core.ledger.values import to_wire
from twinledger.core.ledger.wire import is_repeated
from twinledger.core.proofs import bundle
from twinledger.v1.operation_pb2 import Operation

_TEXTS = [
    *("pump-7", "a/b", "reported/x", "desired/x/y", "file/a.pdf", "acme/service@2", "constructor"),
    *("everyone", "everyone:device", "member:a", "member:a:admin", "member:a:b:c", "member:"),
    *("identity:a/b", "identity:a b:c", "x" * 1_001, "y" * 1_101, "a_.20b.", "a_.2", "", HOSTILE),
    *(
        escape(it)
        for it in OWN_NAMES
        for escape in (escape_twin_id, escape_path, escape_relationship)
    ),
]
_SCALARS: dict[int, Sequence[object]] = {
    FieldDescriptor.CPPTYPE_BOOL: (True, True, False),
    FieldDescriptor.CPPTYPE_DOUBLE: (0.5, -0.0, 1e16, nan, inf, -inf),
    FieldDescriptor.CPPTYPE_ENUM: (1, 1, 2, 2, 5, 0, 99, -1),
    FieldDescriptor.CPPTYPE_INT64: (0, 1, -1, 1_795_305_600_999_999, INT_MAX, INT_MIN),
    FieldDescriptor.CPPTYPE_UINT32: (0, 1, 2, 2**32 - 1),
    FieldDescriptor.CPPTYPE_UINT64: (0, 1, 1_234, 2**64 - 1),
}
_UNKNOWN_FIELD = b"\xf8\x07\x01"


def altered(files: Sequence[ProofFile], seed: int) -> Iterator[ProofFile]:
    """Yields altered copies without end. Most are well-formed, so that they reach the checks."""
    chance, by_kind = random.Random(seed), defaultdict[object, list[ProofFile]](list)
    for file in files:
        by_kind[_kind(file)].append(file)
    while True:
        file = chance.choice(chance.choice(list(by_kind.values())))
        label, raw = _altered(file.raw, chance)
        if raw is not None and raw != file.raw:
            yield replace(file, name=f"{file.name}, {label}", raw=raw)


def _kind(file: ProofFile) -> object:
    """Returns the group of a file. Each group is altered equally often, however small it is."""
    if not file.raw.startswith(bundle.FIRST_LINE):
        return file.raw.partition(b"\n")[0]
    decoded = bundle.Bundle.decode(file.raw)
    changes = frozenset(map(type, decoded.changes))
    return changes or decoded.claim.kind


def _altered(raw: bytes, chance: random.Random) -> tuple[str, bytes | None]:
    case = Case("", raw, None, None, None)
    if raw.startswith(bundle.FIRST_LINE):
        corrupt = chance.choice([*corruptions.CLASSES, *[_claim_changed] * 8])
        return corrupt.__name__, corrupt(case, chance)
    if chance.random() < 0.2:
        return "bytes_cut_or_added", corruptions.bytes_cut_or_added(case, chance)
    first_line, _, rest = raw.partition(b"\n")
    bundles: Any = decode(rest)
    label, at = "list_changed", chance.randrange(len(bundles))
    if chance.random() < 0.4:
        label, bundles[at] = _altered(bundles[at], chance)
    else:
        taken = bundles.pop(at)
        for _ in range(chance.randrange(3)):
            bundles.insert(chance.randrange(len(bundles) + 1), taken)
    return label, first_line + b"\n" + encode(bundles)


def _claim_changed(case: Case, chance: random.Random) -> bytes | None:
    """Changes only the claim, which is checked last."""
    content = corruptions.taken(case.raw)
    alone = replace(case, raw=corruptions.written({"claim": content["claim"]}))
    corrupt = chance.choice(
        (
            *(corruptions.value_changed, corruptions.list_changed) * 3,
            _fields_swapped,
            corruptions.nodes_swapped,
            corruptions.path_shortened_or_extended,
        )
    )
    raw = corrupt(alone, chance)
    return raw and corruptions.written(content | corruptions.taken(raw))


def _fields_swapped(case: Case, chance: random.Random) -> bytes | None:
    """Exchanges two fields of one record that have the same type."""
    content = corruptions.taken(case.raw)
    pairs = [
        (box, key, other)
        for box, key, _ in corruptions.slots(content)
        for other in (box if isinstance(box, dict) else ())
        if other < key and type(box[other]) is type(box[key])
    ]
    if not pairs:
        return None
    box, key, other = chance.choice(pairs)
    box[key], box[other] = box[other], box[key]
    return corruptions.written(content)


def random_operations(seed: int, each_kind: int) -> Iterator[Operation]:
    """Yields operations of every kind in the schema, with awkward and with missing fields."""
    chance = random.Random(seed)
    for kind in Operation.DESCRIPTOR.fields:
        for _ in range(each_kind):
            operation = Operation()
            _fill(getattr(operation, kind.name), chance, depth=0)
            yield operation


def _fill(message: Any, chance: random.Random, depth: int) -> None:
    message.SetInParent()
    descriptor = message.DESCRIPTOR
    if descriptor.name == "Value" and chance.random() < 0.9:
        message.CopyFrom(to_wire(chance.choice(AWKWARD)))
        return
    fields = chance.sample(list(descriptor.fields), len(descriptor.fields)) if depth < 4 else []
    for field in fields[:1] if descriptor.name == "Operation" else fields:
        if chance.random() < 0.15:
            continue
        target = getattr(message, field.name)
        for _ in range(chance.randrange(4) if is_repeated(field) else 1):
            if field.message_type is not None:
                _fill(target.add() if is_repeated(field) else target, chance, depth + 1)
            elif is_repeated(field):
                target.append(_scalar(field, chance))
            else:
                setattr(message, field.name, _scalar(field, chance))
    if chance.random() < 0.02:
        message.MergeFromString(_UNKNOWN_FIELD)


def _scalar(field: Any, chance: random.Random) -> object:
    if field.type == FieldDescriptor.TYPE_BYTES:
        return chance.randbytes(chance.randrange(3))
    return chance.choice(_SCALARS.get(field.cpp_type, _TEXTS))
