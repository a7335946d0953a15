"""A peer's message is within its bounds, or is refused before it is used."""

from collections.abc import Iterator
from typing import Any

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.peers import bounds as peer_bounds
from twinledger.server.peers.bounds import BOUNDS, check, read_answer
from twinledger.v1 import holder_service_pb2
from twinledger.v1 import peer_service_pb2 as pb
from twinledger.v1.ledger_service_pb2 import Error

TYPES = [
    kind
    for file in (pb.DESCRIPTOR, holder_service_pb2.DESCRIPTOR)
    for service in file.services_by_name.values()
    for method in service.methods
    for kind in (method.input_type, method.output_type)
]
HASH = bytes(32)
HELLO = pb.PeerHello(node_id="a-1", chain_id=HASH, protocol_version=1)


def smallest(kind: Descriptor) -> Any:
    """A message whose every field holds the least that it may."""
    message = GetMessageClass(kind)()
    for field in kind.fields:
        bound = BOUNDS.get(f"{kind.name}.{field.name}")
        if field.message_type is not None:
            if not field.is_repeated:
                getattr(message, field.name).CopyFrom(smallest(field.message_type))
            elif bound and bound.least:
                elements = [smallest(field.message_type)] * bound.least
                getattr(message, field.name).extend(elements)
        elif bound and not field.is_repeated:
            setattr(message, field.name, filled(field, bound.least))
    return message


def filled(field: FieldDescriptor, size: int) -> Any:
    return {field.TYPE_STRING: "x" * size, field.TYPE_BYTES: bytes(size)}.get(field.type, size)


def bounded() -> Iterator[tuple[Descriptor, FieldDescriptor]]:
    """Every field that has a line, once."""
    waiting, seen = list(TYPES), set[str]()
    while waiting:
        kind = waiting.pop()
        if kind.full_name not in seen:
            seen.add(kind.full_name)
            waiting += [field.message_type for field in kind.fields if field.message_type]
            yield from ((kind, f) for f in kind.fields if f"{kind.name}.{f.name}" in BOUNDS)


FIELDS = {f"{kind.name}.{field.name}": (kind, field) for kind, field in bounded()}
LARGE = 1 << 22
"""Bounds above this are those of the whole message."""


@pytest.mark.parametrize("kind", TYPES, ids=lambda kind: kind.name)
def test_the_smallest_value_of_every_field_is_accepted(kind: Descriptor) -> None:
    check(smallest(kind))


def test_every_bound_belongs_to_an_existing_field() -> None:
    assert FIELDS.keys() == BOUNDS.keys()


@pytest.mark.parametrize("name", FIELDS)
def test_a_value_beyond_the_bound_of_a_field_is_refused_with_the_fields_name(name: str) -> None:
    kind, field = FIELDS[name]
    least, most, each = BOUNDS[name]
    rules = peer_bounds._Rules.of(kind)
    if most <= LARGE:
        with refused(Code.MALFORMED, f"{name} is {most + 1}, not"):
            rules.check(with_size(kind, field, most + 1))
    if least:
        with refused(Code.MALFORMED, f"{name} is {least - 1}, not"):
            rules.check(with_size(kind, field, least - 1))
    if each is not None and each.most <= LARGE:
        message = smallest(kind)
        getattr(message, field.name)[:] = [filled(field, each.most + 1)]
        with refused(Code.MALFORMED, f"{name} is {each.most + 1}, not"):
            rules.check(message)


def with_size(kind: Descriptor, field: FieldDescriptor, size: int) -> Any:
    message = smallest(kind)
    if field.message_type and field.message_type.GetOptions().map_entry:
        getattr(message, field.name).update(dict.fromkeys(map(str, range(size)), ""))
    elif field.is_repeated:
        message.ClearField(field.name)
        kept = getattr(message, field.name)
        element = smallest(field.message_type) if field.message_type else filled(field, 0)
        kept.extend([element] * size)
    else:
        setattr(message, field.name, filled(field, size))
    return message


@pytest.mark.parametrize(
    "message",
    [
        pb.ExchangeRequest(hello=pb.PeerHello(node_id="a-1", chain_id=HASH, boot=1 << 62)),
        pb.GetStateRequest(hello=HELLO, height=1 << 63),
        pb.ForwardTransactionsResponse(refusals=[pb.ForwardRefusal(position=1 << 31)]),
        pb.ForwardTransactionsResponse(
            refusals=[pb.ForwardRefusal(error=Error(code="POOL_FULL", retry_after_us=-1))]
        ),
    ],
)
def test_no_number_is_so_large_that_incrementing_it_would_overflow(message: Message) -> None:
    with refused(Code.MALFORMED):
        check(message)


def test_a_name_is_counted_in_bytes_not_in_letters() -> None:
    with refused(Code.MALFORMED, "node_id is 66"):
        check(pb.GetStateRequest(hello=pb.PeerHello(node_id="\N{SNOWMAN}" * 22, chain_id=HASH)))


@pytest.mark.parametrize(
    ("raw", "code"),
    [
        (b"\xff", Code.MALFORMED),
        (b"\x0a\x00" * 40_000, Code.TOO_LARGE),
    ],
)
def test_an_invalid_answer_is_refused(raw: bytes, code: Code) -> None:
    with refused(code):
        read_answer(raw, pb.ForwardTransactionsResponse)
