"""No request makes a node parse more than a bounded number of parts."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2

from tests.support.ledger.refusals import only_refused, refused
from tests.support.node_parts.declared import DECLARED
from tests.support.node_parts.peer_messages import ENDS, GENESIS, MESSAGES, c
from twinledger.consensus import Heartbeat, Index, NodeId
from twinledger.consensus.settings import Settings
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import RANGES
from twinledger.server.calls.handlers import RequestType
from twinledger.server.message_parts import PARTS_MAX, UNCOUNTED_BYTES
from twinledger.server.peers.bounds import COSIGNATURES_MAX
from twinledger.server.peers.consensus_wire import decode
from twinledger.server.peers.outbox import MAX_QUEUED_MESSAGES, Outbox
from twinledger.server.services.ledger_service import MAX_BATCH
from twinledger.v1 import (
    consortium_service_pb2,
    ledger_service_pb2,
    operator_service_pb2,
    peer_service_pb2,
    twin_service_pb2,
)

MODULES = (
    *(consortium_service_pb2, ledger_service_pb2, operator_service_pb2, twin_service_pb2),
    *(peer_service_pb2, health_pb2, reflection_pb2),
)
METHODS = {
    f"{service.name}.{method.name}": method
    for module in MODULES
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
LENGTH, GROUP, GROUP_END = 2, 3, 4
UNKNOWN_FIELD = 15


def request_type(method: MethodDescriptor) -> RequestType:
    return RequestType.of(method, DECLARED[f"{method.containing_service.name}.{method.name}"])


def number(value: int) -> bytes:
    raw = b""
    while value > 0x7F:
        raw += bytes([value & 0x7F | 0x80])
        value >>= 7
    return raw + bytes([value])


def tag(field: int, wire_type: int) -> bytes:
    return number(field << 3 | wire_type)


def smallest(field: FieldDescriptor) -> bytes:
    """The shortest bytes that are this field once."""
    with_length = (FieldDescriptor.CPPTYPE_MESSAGE, FieldDescriptor.CPPTYPE_STRING)
    return tag(field.number, LENGTH if field.cpp_type in with_length else 0) + b"\0"


def overfull(kind: Descriptor, size: int) -> Iterator[bytes]:
    """Messages of nearly so many bytes, each full of one kind of part, at every depth."""
    unknown = (
        tag(UNKNOWN_FIELD, 0) + b"\0",
        tag(UNKNOWN_FIELD, GROUP) + tag(UNKNOWN_FIELD, GROUP_END),
    )
    for part in (*unknown, *map(smallest, kind.fields)):
        yield part * (size // len(part))
    for field in kind.fields:
        if field.message_type is not None:
            for inner in overfull(field.message_type, size - 8):
                yield tag(field.number, LENGTH) + number(len(inner)) + inner


def parts(message: Message) -> int:
    """What the parser made of a message: fields and elements, at any depth."""
    count = 0
    for field, value in message.ListFields():
        many = value if field.is_repeated else [value]
        count += len(many)
        if field.message_type is not None:
            count += sum(parts(each) for each in many)
    return count


@pytest.mark.parametrize("method", METHODS.values(), ids=METHODS)
def test_whatever_a_request_is_full_of_few_parts_are_parsed(method: MethodDescriptor) -> None:
    requests = request_type(method)
    for size in (UNCOUNTED_BYTES, requests.bytes_max):
        for raw in overfull(method.input_type, min(size, requests.bytes_max)):
            with only_refused(Code.TOO_LARGE, Code.MALFORMED):
                parsed = parts(requests.parse(raw))
                assert len(raw) <= UNCOUNTED_BYTES or parsed <= PARTS_MAX
    with refused(Code.TOO_LARGE, f"{requests.bytes_max + 1} of {requests.bytes_max} bytes"):
        requests.parse(bytes(requests.bytes_max + 1))


@pytest.mark.parametrize(
    "garbage",
    [
        b"\xff",
        b"\x0a\xff\xff\xff\xff\x0f",
        b"\x0f",
        b"\x0a\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80",
    ],
    ids=["a number without end", "a part beyond the end", "no wire type", "an endless length"],
)
def test_a_request_whose_fields_cannot_be_counted_is_not_parsed(garbage: bytes) -> None:
    requests = request_type(METHODS["LedgerService.SubmitStream"])
    with refused(Code.MALFORMED):
        requests.parse(garbage * UNCOUNTED_BYTES)


@pytest.mark.parametrize("count", [1, MAX_BATCH])
def test_the_largest_transaction_and_the_longest_batch_are_taken(count: int) -> None:
    raws = [bytes(RANGES["max_transaction_bytes"][1] // count)] * count
    request = ledger_service_pb2.SubmitStreamRequest(transactions=raws)
    parsed = request_type(METHODS["LedgerService.SubmitStream"]).parse(request.SerializeToString())
    assert len(parsed.transactions) == count  # type: ignore[attr-defined]
    one = ledger_service_pb2.SubmitRequest(transaction=raws[0]).SerializeToString()
    request_type(METHODS["LedgerService.Submit"]).parse(one)


EXCHANGE = METHODS["PeerService.Exchange"]
BLOCK = c.make_entry(GENESIS, 8, 3, c.EntryKind.BLOCK, bytes(RANGES["max_block_bytes"][1]))
SMALL = c.make_entry(GENESIS, 8, 3, c.EntryKind.BLOCK, bytes(200))


def append(*entries: Any) -> Any:
    return c.Append(*ENDS, 7, 2, GENESIS, entries, 6)


@pytest.mark.parametrize(
    "queued",
    [
        [append(BLOCK)],
        [append(*[SMALL] * Settings(NodeId("a"), int).max_append_entries)] * 3,
        (MESSAGES * MAX_QUEUED_MESSAGES)[:MAX_QUEUED_MESSAGES],
    ],
    ids=["the largest block", "the longest appends", "all kinds"],
)
def test_everything_queued_for_a_peer_is_sent_in_messages_that_it_accepts(
    queued: list[Any],
) -> None:
    outbox = Outbox(lambda: pytest.fail("a message was dropped"))
    for message in queued:
        outbox.coalescer.queue(message)  # none is held back
    taken = 0
    while (request := outbox.take()) is not None:
        request_type(EXCHANGE).parse(request.SerializeToString())
        taken += len(request.consensus.messages)
    assert taken == len(queued)
    assert outbox._message_bytes == 0


def test_as_many_cosignatures_as_may_wait_are_taken_at_once() -> None:
    one = peer_service_pb2.HeadCosignature(
        signer="m" * 129, size=2**40, root=bytes(32), timestamp_s=2**31, signature=bytes(64)
    )
    many = peer_service_pb2.CosignatureBatch(cosignatures=[one] * COSIGNATURES_MAX)
    request = peer_service_pb2.ExchangeRequest(cosignatures=many)
    request_type(EXCHANGE).parse(request.SerializeToString())


def test_repeated_heartbeats_are_encoded_and_parsed_once_and_all_arrive_in_order() -> None:
    first, second = (Heartbeat(*ENDS, Index(commit), 0) for commit in (1, 2))
    batches = [[first], [first], [second], [second, first], [first]]
    outbox, sent = Outbox(lambda: pytest.fail("a message was dropped")), list[Any]()

    async def stream() -> AsyncIterator[bytes]:
        for batch in batches:
            for message in batch:
                outbox.coalescer.send(message)
            sent.append(outbox.take())
            yield sent[-1].SerializeToString()

    async def received() -> list[Any]:
        return [each async for each in request_type(EXCHANGE)._parsed(stream())]

    requests = asyncio.run(received())
    assert [list(map(decode, each.consensus.messages)) for each in requests] == batches
    assert (sent[0] is sent[1], requests[0] is requests[1]) == (True, True)
    assert (outbox.take(), outbox._message_bytes) == (None, 0)
