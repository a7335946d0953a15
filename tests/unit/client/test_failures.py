"""Whatever gRPC reports becomes an error of the catalogue."""

import socket
from typing import Any, cast

import grpc
import grpc.aio
import pytest
from google.protobuf import duration_pb2
from google.protobuf.any_pb2 import Any as AnyMessage
from google.rpc import error_details_pb2, status_pb2

from tests.support.client.fake_node import FakeNode, Refusal
from tests.support.client.looped import looped, until
from twinledger.client import Code
from twinledger.system.credentials.channels import open_channel
from twinledger.system.rpc import FinalStatus, NotAccepted, NotReached, from_answer, from_rpc
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub

ADDRESS = "127.0.0.1:7001"


@pytest.mark.parametrize(
    ("status", "details", "code"),
    [
        (grpc.StatusCode.UNIMPLEMENTED, "no such method", Code.BAD_REQUEST),
        (grpc.StatusCode.PERMISSION_DENIED, "a proxy's word", Code.BAD_REQUEST),
        (grpc.StatusCode.RESOURCE_EXHAUSTED, "too many calls", Code.OVERLOADED),
        (grpc.StatusCode.RESOURCE_EXHAUSTED, "Received message larger than max", Code.TOO_LARGE),
        (grpc.StatusCode.UNAVAILABLE, "Socket closed", Code.CONNECTION_LOST),
        (grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", Code.CONNECTION_LOST),
    ],
)
def test_a_foreign_status_is_converted_to_one_of_our_errors(
    status: grpc.StatusCode, details: str, code: Code
) -> None:
    empty = grpc.aio.Metadata()
    failure = from_rpc(grpc.aio.AioRpcError(status, empty, empty, details, None), ADDRESS)
    assert failure.code is code
    assert failure.detail == f"{ADDRESS}: {details}"


@pytest.mark.parametrize(
    ("asked_s", "delay_us"), [(0.5, 500_000), (1_000_000_000, 5_000_000), (-7, 0)]
)
def test_a_delay_is_never_longer_than_a_node_has_reason_for(asked_s: float, delay_us: int) -> None:
    delay = duration_pb2.Duration(seconds=int(asked_s), nanos=int(asked_s % 1 * 1e9))
    packed = [AnyMessage(), AnyMessage()]
    packed[0].Pack(error_details_pb2.ErrorInfo(reason="POOL_FULL", domain="twinledger"))
    packed[1].Pack(error_details_pb2.RetryInfo(retry_delay=delay))
    sent = status_pb2.Status(details=packed).SerializeToString()
    trailer = grpc.aio.Metadata(("grpc-status-details-bin", sent))
    error = grpc.aio.AioRpcError(
        grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.aio.Metadata(), trailer, "full", None
    )
    failure = from_rpc(error, ADDRESS)
    assert (failure.code, failure.retry_after_us) == (Code.POOL_FULL, delay_us)


@looped
async def test_a_call_that_found_no_connection_was_never_sent() -> None:
    """What gRPC says then is all that tells it from a call whose answer was lost."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        async with grpc.aio.insecure_channel(f"127.0.0.1:{taken.getsockname()[1]}") as channel:
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await channel.unary_unary("/a/b", None, None)(b"")
    assert isinstance(from_rpc(raised.value, ADDRESS), NotReached)


HALF_AN_INFO = AnyMessage(type_url="type.googleapis.com/google.rpc.ErrorInfo", value=b"\x0a\xff")


@pytest.mark.parametrize(
    "sent", [b"\xff", status_pb2.Status(details=[HALF_AN_INFO]).SerializeToString()]
)
def test_unreadable_error_details_are_treated_as_absent(sent: bytes) -> None:
    trailer = grpc.aio.Metadata(("grpc-status-details-bin", sent))
    error = grpc.aio.AioRpcError(
        grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), trailer, "gone", None
    )
    failure = from_rpc(error, ADDRESS)
    assert (failure.code, failure.detail) == (Code.CONNECTION_LOST, f"{ADDRESS}: gone")


@looped
async def test_a_nodes_last_error_is_kept_when_a_later_message_fails_because_of_it(
    node: FakeNode,
) -> None:
    node.door = Refusal("TOKEN_EXPIRED")
    async with open_channel(node.address, None) as channel:
        ending, stub = FinalStatus(), cast("Any", LedgerServiceStub(channel))
        call = ending.of(stub.SubmitStream())
        await until(call.done)
        # What gRPC does when it hears of the message after the end.
        call._cython_call.set_internal_error("a message could not be sent")
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call.read()
    assert from_answer(caught.value, node.address).code is Code.CONNECTION_LOST
    failure = from_answer(ending.instead_of(caught.value), node.address)
    assert isinstance(failure, NotAccepted)
    assert failure.code is Code.TOKEN_EXPIRED
