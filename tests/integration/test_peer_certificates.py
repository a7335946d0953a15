"""The peer port admits only recorded certificates, and quickly cuts off those that are removed."""

import asyncio
import queue
import time
from collections.abc import Iterator
from dataclasses import replace

import grpc
import pytest
from google.rpc import error_details_pb2

from tests.integration.peer_greeting import HONEST, OTHER, hello, refusal
from tests.support.certificates.transport_keys import channel, credential
from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.single_node import SingleNode, code_of, detail_of
from twinledger.consensus import NodeId
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.names import MemberName
from twinledger.server.assembly import diallings
from twinledger.server.clock import machine_us
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.diagnosis import diagnose
from twinledger.v1.operator_service_pb2 import GetStatusRequest, ShutOutRequest
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub
from twinledger.v1.peer_service_pb2 import (
    ExchangeRequest,
    ForwardTransactionsRequest,
)
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub

TRIALS = 5
"""Two changes each: the port keeps as many servers, and with them the streams that are open."""


@pytest.fixture
def node(tmp_path) -> Iterator[SingleNode]:
    with SingleNode(tmp_path, peers=2) as running:
        yield running


class Stream:
    """An open stream to the node; the greeting has been answered."""

    def __init__(self, node: SingleNode, own: Credential, claimed: str) -> None:
        self._requests: queue.SimpleQueue[ExchangeRequest | None] = queue.SimpleQueue()
        self._requests.put(ExchangeRequest(hello=hello(node, claimed)))
        self._channel = channel(node.peer_address, node.held[node.node_id].certificate, own)
        requests = iter(self._requests.get, None)
        # The port may still be loading the certificate that was just recorded.
        exchange = PeerServiceStub(self._channel).Exchange
        self._answers = iter(exchange(requests, timeout=60, wait_for_ready=True))
        assert next(self._answers).hello.node_id == node.node_id

    def end(self) -> str:
        """Waits until the node ends the stream, and returns the code."""
        with pytest.raises(grpc.RpcError) as ended:
            next(self._answers)
        self._requests.put(None)
        self._channel.close()
        return code_of(ended.value)


def call(node: SingleNode, own: Credential, claimed: str) -> grpc.RpcError:
    request = ForwardTransactionsRequest(hello=hello(node, claimed))
    with (
        channel(node.peer_address, node.held[node.node_id].certificate, own) as opened,
        pytest.raises(grpc.RpcError) as refused,
    ):
        PeerServiceStub(opened).ForwardTransactions(request, timeout=60)
    return refused.value


def assert_cut_off(node: SingleNode, own: Credential, claimed: str) -> None:
    """Checks that every call is refused, and soon every connection."""
    deadline = time.monotonic() + WITHIN_S
    while (error := call(node, own, claimed)).code() is not grpc.StatusCode.UNAVAILABLE:
        assert code_of(error) in {"PEER_UNKNOWN", "PEER_CERTIFICATE"}
        assert time.monotonic() < deadline, "it still connects"


def change(node: SingleNode, **certificates: list[Credential]) -> None:
    """Executes a block that leaves these nodes, with these certificates, on the ledger."""
    by_node = {name.replace("_", "-"): held for name, held in certificates.items()}
    founding = {record.node_id: (member, record) for member, record in node.genesis.nodes}

    async def execute() -> None:
        nodes = [founding[node.node_id]]
        for name, held in by_node.items():
            new = tuple(NodeCertificate(each.certificate, 1) for each in held)
            member, record = founding[NodeId(name)]
            nodes.append((member, replace(record, certificates=new)))
        node.node.resources.records.executed(1_000, nodes)

    asyncio.run_coroutine_threadsafe(execute(), node.loop).result(10)


def let_count_until(node: SingleNode, until_us: int) -> None:
    """Executes a block that makes every certificate valid until the given time."""
    records = node.node.resources.records
    members = {record.node_id: member for member, record in node.genesis.nodes}

    async def execute() -> None:
        nodes = list[tuple[MemberName, Node]]()
        for record in records.nodes.values():
            certificates = [replace(each, valid_until_us=until_us) for each in record.certificates]
            changed = replace(record, certificates=tuple(certificates))
            nodes.append((members[record.node_id], changed))
        records.executed(1_000, nodes)

    asyncio.run_coroutine_threadsafe(execute(), node.loop).result(10)


def warnings(node: SingleNode) -> str:
    status = OperatorServiceStub(node.channel).GetStatus(GetStatusRequest(), timeout=60)
    return " ".join(status.warnings)


def test_when_all_certificates_are_expired_everybody_still_gets_through_and_is_warned(node):
    assert "certificate" not in warnings(node)
    open_before = Stream(node, node.held[NodeId(HONEST)], HONEST)
    let_count_until(node, 1)
    assert f"The certificate of {node.node_id} has expired." in warnings(node)
    opened_after = Stream(node, node.held[NodeId(OTHER)], OTHER)
    let_count_until(node, machine_us() + 700 * 86_400_000_000)
    assert "certificate" not in warnings(node)
    change(node)
    assert open_before.end() == opened_after.end() == "PEER_UNKNOWN"


def test_a_removed_node_is_cut_off_within_a_second_open_streams_included(node):
    both = {"other_0_1": [node.held[NodeId(HONEST)]], "other_1_1": [node.held[NodeId(OTHER)]]}
    other = Stream(node, node.held[NodeId(OTHER)], OTHER)
    took_s: list[float] = []
    for _ in range(TRIALS):
        change(node, **both)
        stream = Stream(node, node.held[NodeId(HONEST)], HONEST)
        before = time.monotonic()
        change(node, other_1_1=both["other_1_1"])
        assert stream.end() == "PEER_UNKNOWN"
        took_s.append(time.monotonic() - before)
    assert min(took_s) < 1  # the machine may stall for a second, but not every time
    # Soon it cannot even connect again; the other goes on undisturbed.
    assert_cut_off(node, node.held[NodeId(HONEST)], HONEST)
    change(node)
    assert other.end() == "PEER_UNKNOWN"


def test_a_member_that_is_shut_out_still_connects_and_learns_why_it_is_refused(node):
    stream = Stream(node, node.held[NodeId(HONEST)], HONEST)
    other = Stream(node, node.held[NodeId(OTHER)], OTHER)
    (member,) = (member for member, record in node.genesis.nodes if record.node_id == HONEST)
    operator = OperatorServiceStub(node.channel)
    assert operator.ShutOut(ShutOutRequest(member=member), timeout=60).members == [member]
    assert stream.end() == "SHUT_OUT"
    assert code_of(call(node, node.held[NodeId(HONEST)], HONEST)) == "SHUT_OUT"
    operator.ShutOut(ShutOutRequest(member=member, undo=True), timeout=60)
    again = Stream(node, node.held[NodeId(HONEST)], HONEST)
    change(node)
    assert again.end() == other.end() == "PEER_UNKNOWN"


def test_a_node_keeps_its_stream_while_its_certificate_is_one_of_two(node):
    old, new = node.held[NodeId(HONEST)], credential(HONEST)
    stream = Stream(node, old, HONEST)
    change(node, other_0_1=[old, new])
    change(node, other_0_1=[new])
    assert stream.end() == "PEER_CERTIFICATE"
    renewed = Stream(node, new, HONEST)
    assert_cut_off(node, old, HONEST)
    change(node)
    assert renewed.end() == "PEER_UNKNOWN"


def test_certificates_that_change_in_a_burst_are_one_change_for_the_port(node):
    records, last = node.node.resources.records, credential(HONEST)

    async def execute_all() -> None:
        for certificate in (*(bytes([each]) for each in range(50)), last.certificate):
            recorded = (NodeCertificate(certificate, 1),)
            changed = [
                (member, replace(each, certificates=recorded) if each.node_id == HONEST else each)
                for member, each in node.genesis.nodes
            ]
            records.executed(1_000, changed)

    asyncio.run_coroutine_threadsafe(execute_all(), node.loop).result(10)
    stream = Stream(node, last, HONEST)
    assert len(node.node.ports._peers._servers) == 2
    change(node)
    assert stream.end() == "PEER_UNKNOWN"


def test_a_node_cannot_speak_as_another(node):
    error = call(node, node.held[NodeId(OTHER)], HONEST)
    assert code_of(error) == "PEER_CERTIFICATE"
    assert f"of {OTHER}" in detail_of(error, error_details_pb2.ErrorInfo).metadata["detail"]
    greeting = ExchangeRequest(hello=hello(node, OTHER))
    assert refusal(node, greeting) == "PEER_CERTIFICATE"


def test_a_certificate_of_the_right_name_that_another_made_is_refused(node):
    error = call(node, credential(HONEST), HONEST)
    assert isinstance(error, grpc.Call)
    assert error.code() is grpc.StatusCode.UNAVAILABLE


def test_a_certificate_that_names_another_node_than_its_record_is_trusted_by_nobody(node):
    """A member may record any bytes for its own node: also a certificate that names another's."""
    forged = credential(HONEST)
    change(node, other_0_1=[node.held[NodeId(HONEST)]], other_1_1=[forged])
    for claimed in (HONEST, OTHER):
        error = call(node, forged, claimed)
        assert isinstance(error, grpc.Call)
        assert error.code() is grpc.StatusCode.UNAVAILABLE


def test_no_node_is_dialled_by_a_certificate_that_names_another(node):
    """The other node would be dialled twice, and accepts only one stream from each node."""
    copied = node.held[NodeId(HONEST)]
    change(node, other_0_1=[copied], other_1_1=[copied])
    endpoint_counts = {
        node_id: len(each.endpoints) for node_id, each in diallings(node.node.resources)
    }
    assert endpoint_counts == {HONEST: 1, OTHER: 0}


def test_nobody_without_a_certificate_gets_through(node):
    with (
        channel(node.peer_address, node.held[node.node_id].certificate) as opened,
        pytest.raises(grpc.RpcError) as refused,
    ):
        PeerServiceStub(opened).ForwardTransactions(ForwardTransactionsRequest(), timeout=60)
    assert isinstance(refused.value, grpc.Call)
    assert refused.value.code() is grpc.StatusCode.UNAVAILABLE


def test_nobody_gets_through_in_plaintext(node):
    for address in (node.peer_address, node.client_address):
        with grpc.insecure_channel(address) as opened, pytest.raises(grpc.RpcError) as refused:
            PeerServiceStub(opened).ForwardTransactions(ForwardTransactionsRequest(), timeout=60)
        assert isinstance(refused.value, grpc.Call)
        assert refused.value.code() is grpc.StatusCode.UNAVAILABLE


def test_a_node_that_is_refused_diagnoses_the_reason_itself(node):
    presented = node.held[node.node_id].certificate
    mine = node.held[NodeId(HONEST)]

    def whose(der: bytes) -> str:
        return {presented: "the node's", mine.certificate: "mine"}.get(der, "nobody's")

    def diagnosis_of(expected: bytes | None, own: Credential) -> str:
        certificates = None if expected is None else [expected]
        mistake = asyncio.run(diagnose(node.peer_address, certificates, whose, own))
        return "" if mistake is None else f"{mistake.code} {mistake.detail}"

    assert diagnosis_of(presented, mine) == ""
    assert diagnosis_of(None, mine).startswith("TLS_REQUIRED")
    other = credential(node.node_id)
    assert diagnosis_of(other.certificate, mine) == (
        f"CERTIFICATE_MISMATCH {node.peer_address} shows the node's instead of nobody's"
    )
    assert diagnosis_of(presented, other) == (
        f"CERTIFICATE_REFUSED {node.peer_address} does not accept nobody's"
    )
