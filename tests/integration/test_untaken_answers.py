"""A caller that requests much and reads none of it uses up only its own share of node memory."""

import time
from pathlib import Path

import grpc

from tests.integration.floods import SETTINGS, call, frame, idle
from tests.support.ledger.wire import create, set_, update
from tests.support.nodes.accounts import POLL_S, WITHIN_S
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

PATH = "/twinledger.v1.TwinService/GetTwin"
PROPERTIES = 16
"""Each has 200 kB."""
ASKED = 60
TAKE_NOTHING = frame(SETTINGS, 0, 0, b"\x00\x04" + bytes(4))
"""The initial window of each stream is 0 bytes."""


def test_unread_answers_are_bounded_until_their_client_leaves(tmp_path: Path) -> None:
    with SingleNode(tmp_path) as node:
        assert node.outcome(node.transaction(create("large"))) == "COMMITTED"
        for number in range(PROPERTIES):
            change = update("large", set_(f"p{number}", "x" * 200_000))
            assert node.outcome(node.transaction(change)) == "COMMITTED"
        request = pb.GetTwinRequest(twin_id="large").SerializeToString()
        with idle(node.client_address) as connection:
            connection.sendall(TAKE_NOTHING)
            for number in range(ASKED):
                connection.sendall(call(node, PATH, request, 2 * number + 1))
            until_outcome(node, "OVERLOADED")
        until_outcome(node, "")


def until_outcome(node: SingleNode, code: str) -> None:
    """Reads the twin until the read is refused with the given code, or no longer refused."""
    deadline = time.monotonic() + WITHIN_S
    while read(node) != code:
        assert time.monotonic() < deadline, f"a read is never answered with {code or 'a twin'}"
        time.sleep(POLL_S)


def read(node: SingleNode) -> str:
    try:
        TwinServiceStub(node.channel).GetTwin(pb.GetTwinRequest(twin_id="large"), timeout=WITHIN_S)
    except grpc.RpcError as error:
        return code_of(error)
    return ""
