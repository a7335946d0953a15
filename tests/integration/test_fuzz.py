"""Fuzzes every RPC of a real node, and checks the answers and that nothing changes.

The methods come from the service descriptors, so that a new one is fuzzed automatically. A response
is acceptable, and so is an error with a catalogue code other than INTERNAL. Only messages over the
size limit never reach the node: gRPC rejects them itself.
"""

import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import grpc
import pytest
from google.protobuf.descriptor import MethodDescriptor

from tests.integration.fuzz_target import ANSWERED, PEER_METHODS, QUIET_S, Target, right
from tests.integration.nonsense import Nonsense
from tests.support.ledger.wire import create, set_
from tests.support.lengths import endurance
from tests.support.nodes.rpcs import METHODS
from tests.support.nodes.single_node import SingleNode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import Limits
from twinledger.server.calls.methods import TRANSACTIONS
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.v1 import ledger_service_pb2, operator_service_pb2, peer_service_pb2
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub

ROUNDS: Final = 16
ROUNDS_FULL: Final = endurance(full=64, soak=400)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    limits = Limits(max_requests_per_s=1_000_000)
    with SingleNode(tmp_path_factory.mktemp("fuzzed"), limits=limits) as running:
        made = running.transaction(create("pump-1", set_("flow", 1)))
        assert running.outcome(made) == "COMMITTED"
        yield running


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    """One node of three; the other two never start, and the fuzzer acts as one of them."""
    with SingleNode(tmp_path_factory.mktemp("peer"), peers=2) as running:
        yield running


def shots(nonsense: Nonsense, method: MethodDescriptor) -> Iterator[list[bytes]]:
    """Yields garbage, random and damaged messages, and too many or too few messages."""
    while True:
        raw = nonsense.message(method.input_type).SerializeToString()
        yield [nonsense.garbage()]
        yield [raw]
        yield [nonsense.bent(raw)]
        yield [raw, nonsense.garbage(), raw]
        yield []


def bombard(
    target: Target, methods: list[MethodDescriptor], rounds: int, seed: int
) -> Counter[str]:
    """Fuzzes all methods, and returns how often each outcome occurred."""
    known = (target.node.genesis.chain_id, target.node.key.public_key)
    outcomes: Counter[str] = Counter()
    with ThreadPoolExecutor(8) as pool:
        for number, method in enumerate(methods):
            source = shots(Nonsense(seed * 1000 + number, known), method)
            thrown = [pool.submit(target.throw, method, next(source)) for _ in range(rounds)]
            for each in thrown:
                outcome = each.result()
                outcomes[outcome] += 1
                assert right(outcome), f"{method.full_name}, seed {seed}: {outcome}"
    return outcomes


def test_a_call_without_a_message_is_answered(node: SingleNode) -> None:
    target = Target(node, node.channel)
    unary = [method for method in METHODS if not method.client_streaming]
    assert {target.throw(method, [], QUIET_S) for method in unary} == {"MALFORMED"}


def test_an_unauthenticated_caller_is_refused_without_waiting_for_its_message(
    node: SingleNode,
) -> None:
    def never() -> Iterator[bytes]:
        answered.wait(QUIET_S)
        yield b""

    answered = threading.Event()
    target = Target(node, node.bare_channel)
    try:
        assert target.throw(METHODS[0], never(), QUIET_S) == "TOKEN_MISSING"
    finally:
        answered.set()


def until_quiet(target: Target) -> None:
    deadline = time.monotonic() + QUIET_S
    while any(target.waits().values()):
        assert time.monotonic() < deadline, f"these never end: {target.waits()}"
        time.sleep(0.05)


@pytest.mark.parametrize(
    "rounds", [ROUNDS, pytest.param(ROUNDS_FULL, marks=pytest.mark.full)], ids=["some", "many"]
)
def test_nonsense_from_a_client_gets_error_codes_and_changes_nothing(
    node: SingleNode, rounds: int
) -> None:
    target = Target(node, node.channel)
    before = target.digest()
    outcomes = bombard(target, METHODS, rounds, seed=5)
    print(dict(outcomes))
    assert outcomes["MALFORMED"] > 0
    assert outcomes[ANSWERED] > 0
    until_quiet(target)
    assert target.digest() == before
    node.take_writes()
    assert node.outcome(node.transaction(create(f"after-{rounds}"))) == "COMMITTED"


@pytest.mark.parametrize(
    "rounds", [ROUNDS, pytest.param(ROUNDS_FULL, marks=pytest.mark.full)], ids=["some", "many"]
)
def test_nonsense_from_a_peer_gets_error_codes_and_changes_nothing(
    peer: SingleNode, rounds: int
) -> None:
    target = Target(peer, peer.peer_channel)
    before = target.digest()
    outcomes = bombard(target, PEER_METHODS, rounds, seed=7)
    print(dict(outcomes))
    assert outcomes["MALFORMED"] > 0
    until_quiet(target)
    assert target.digest() == before
    status = OperatorServiceStub(peer.channel)
    answer = status.GetStatus(operator_service_pb2.GetStatusRequest(), timeout=QUIET_S)
    assert answer.node_id == peer.node_id


def test_a_greeted_peer_that_sends_nonsense_is_disconnected_with_a_code(peer: SingleNode) -> None:
    target, (exchange, *_) = Target(peer, peer.peer_channel), PEER_METHODS
    other = next(name for name in peer.held if name != peer.node_id)
    hello = peer_service_pb2.PeerHello(
        node_id=other, chain_id=peer.genesis.chain_id, protocol_version=PROTOCOL_VERSION, boot=9
    )
    first = peer_service_pb2.ExchangeRequest(hello=hello).SerializeToString()
    before, outcomes = target.digest(), Counter[str]()
    nonsense = Nonsense(11, (peer.genesis.chain_id,))
    for number in range(60):
        raw = nonsense.message(peer_service_pb2.ExchangeRequest.DESCRIPTOR).SerializeToString()
        bad = nonsense.bent(raw) if number % 2 else raw
        outcome = target.throw(exchange, [first, bad])
        assert right(outcome), outcome
        outcomes[outcome] += 1
    print(dict(outcomes))
    assert outcomes["MALFORMED"] > 0
    assert target.digest() == before


def test_signed_nonsense_gets_error_codes_and_never_stops_the_node(node: SingleNode) -> None:
    node.take_writes()
    nonsense, outcomes = Nonsense(13, (node.key.public_key,)), Counter[str]()
    chosen = random.Random(13)
    for _ in range(150):
        operations = [nonsense.message(Operation.DESCRIPTOR) for _ in range(chosen.choice((1, 2)))]
        outcome = node.outcome(node.transaction(*operations))  # type: ignore[arg-type]
        assert outcome == "COMMITTED" or (outcome in Code.__members__ and outcome != "INTERNAL")
        outcomes[outcome] += 1
    print(dict(outcomes))
    assert len(outcomes) > 5
    assert node.outcome(node.transaction(create("after-all"))) == "COMMITTED"


def test_a_message_over_the_limit_is_turned_away_and_the_next_call_is_served(
    node: SingleNode,
) -> None:
    target = Target(node, node.channel)
    submit = next(method for method in METHODS if method.name == "Submit")
    path = f"/{submit.containing_service.full_name}/{submit.name}"
    call: Any = node.channel.unary_unary(path, None, None)
    before = target.digest()
    with pytest.raises(grpc.RpcError) as refused:
        call(bytes(TRANSACTIONS + 1), timeout=QUIET_S)
    assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    head = ledger_service_pb2.GetHeadRequest()
    assert node.ledger.GetHead(head, timeout=QUIET_S).height == before[0]
    assert target.digest() == before
