"""A peer stream must identify itself, and one that lies is closed."""

from collections.abc import Iterator
from dataclasses import replace

import grpc
import pytest

from tests.integration.peer_greeting import HONEST, OTHER, hello, refusal
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.consensus import (
    Index,
    NodeId,
    QuorumProof,
    Term,
    VoteRequest,
)
from twinledger.server.peers.consensus_wire import encode
from twinledger.server.peers.vote_signatures import sign_with
from twinledger.v1 import operator_service_pb2
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub
from twinledger.v1.peer_service_pb2 import (
    ConsensusBatch,
    ConsensusMessage,
    ExchangeRequest,
    ForwardTransactionsRequest,
)
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub


@pytest.fixture
def node(tmp_path) -> Iterator[SingleNode]:
    with SingleNode(tmp_path, peers=2) as running:
        yield running


def vote_request(node: SingleNode, sender: str, recipient: str | None = None) -> ExchangeRequest:
    ends = NodeId(sender), NodeId(recipient or node.node_id)
    unsigned = QuorumProof(Term(50), ends[0], elected=False, signatures=())
    voters = [(voter, node.held[voter]) for voter in map(NodeId, (HONEST, OTHER))]
    signatures = tuple(
        (voter, sign_with(held, node.genesis.chain_id, unsigned.statement))
        for voter, held in voters
    )
    consents = replace(unsigned, signatures=signatures)
    message = VoteRequest(*ends, Term(50), Index(10), Term(10), consents)
    return ExchangeRequest(consensus=ConsensusBatch(messages=[encode(message)]))


def term(node: SingleNode) -> int:
    status = OperatorServiceStub(node.channel).GetStatus(operator_service_pb2.GetStatusRequest())
    return status.term


def test_an_honest_stream_is_accepted(node):
    greeting = ExchangeRequest(hello=hello(node))
    answers = PeerServiceStub(node.peer_channel).Exchange(
        iter([greeting, vote_request(node, HONEST)]), timeout=10
    )
    assert [answer.hello.node_id for answer in answers] == [node.node_id]
    assert term(node) == 50


def test_a_message_in_another_nodes_name_closes_the_stream_unprocessed(node):
    greeting = ExchangeRequest(hello=hello(node))
    assert refusal(node, greeting, vote_request(node, OTHER)) == "PEER_MISMATCH"
    assert term(node) < 50


def test_a_message_meant_for_another_node_closes_the_stream_unprocessed(node):
    greeting = ExchangeRequest(hello=hello(node))
    assert refusal(node, greeting, vote_request(node, HONEST, OTHER)) == "PEER_MISMATCH"
    assert term(node) < 50


def test_a_node_outside_the_consortium_is_not_greeted(node):
    assert refusal(node, ExchangeRequest(hello=hello(node, "nobody"))) == "PEER_UNKNOWN"


def test_a_node_does_not_greet_itself(node):
    assert refusal(node, ExchangeRequest(hello=hello(node, node.node_id))) == "PEER_UNKNOWN"


def test_a_peer_of_another_chain_is_not_greeted(node):
    greeting = ExchangeRequest(hello=hello(node, chain_id=bytes(32)))
    assert refusal(node, greeting) == "WRONG_CHAIN"


def test_another_protocol_version_is_not_greeted(node):
    greeting = ExchangeRequest(hello=hello(node, protocol_version=2))
    assert refusal(node, greeting) == "PEER_MISMATCH"


def test_a_stream_without_a_greeting_is_closed(node):
    assert refusal(node, vote_request(node, HONEST)) == "WRONG_CHAIN"


def test_a_batch_without_messages_is_malformed(node):
    greeting = ExchangeRequest(hello=hello(node))
    assert refusal(node, greeting, ExchangeRequest()) == "MALFORMED"


def test_an_empty_consensus_message_is_malformed(node):
    empty = ExchangeRequest(consensus=ConsensusBatch(messages=[ConsensusMessage()]))
    assert refusal(node, ExchangeRequest(hello=hello(node)), empty) == "MALFORMED"


def test_forwarding_needs_a_greeting_too(node):
    with pytest.raises(grpc.RpcError) as refused:
        PeerServiceStub(node.peer_channel).ForwardTransactions(
            ForwardTransactionsRequest(hello=hello(node, "nobody"), transactions=[b"x"])
        )
    assert code_of(refused.value) == "PEER_UNKNOWN"


def test_forwarded_garbage_is_refused_by_its_position(node):
    answer = PeerServiceStub(node.peer_channel).ForwardTransactions(
        ForwardTransactionsRequest(hello=hello(node), transactions=[b"garbage"])
    )
    assert [(r.position, r.error.code) for r in answer.refusals] == [(0, "MALFORMED")]
