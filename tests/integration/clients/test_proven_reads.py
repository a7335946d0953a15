"""The clients that prove their reads return nothing untrue from a lying node. Go's does not."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

import pytest
from google.protobuf.message import Message

from tests.integration.clients.site import ForeignNode, Site
from tests.support.client.fake_node import Refusal
from tests.support.clients.drivers import Client, ClientError, Driver
from tests.support.lengths import by_length, only_full
from tests.support.nodes.lying_node import METHODS, Lie, LyingNode, altered, honest, trusting
from twinledger.client import SyncLedger
from twinledger.client import operations as op

TRUE, FORGED = "sound", "leaky"


@pytest.fixture(params=["typescript", *only_full(["python"])])
def driver(request: pytest.FixtureRequest, driver_of: Callable[[str], Driver]) -> Driver:
    """tests/integration/test_lying_node.py already holds the Python SDK to this."""
    return driver_of(request.param)


@dataclass(frozen=True)
class World:
    liar: LyingNode
    honest: LyingNode
    transaction: str

    def read(self, client: Client, name: str) -> Any:
        if name == "watched":
            client.call("watch", prefix="pump", after="0:0")
        arguments = {
            "list": {"prefix": "pump"},
            "watched": {"count": 2},
            "transaction": {"transaction": self.transaction},
        }
        return client.call(name, **arguments.get(name, {"twin": f"pump-{TRUE}"}))


READS = ("get", "list", "history", "watched", "transaction")


@pytest.fixture(scope="module")
def world(site: Site, ledger: SyncLedger) -> Iterator[World]:
    ledger.submit(op.create_twin(f"pump-{TRUE}", set={"seal": f"a {TRUE} one", "flow": 1.5}))
    receipt = ledger.submit(op.update_twin(f"pump-{TRUE}", increment={"flow": 1}), certified=True)
    with ForeignNode(site) as liar, LyingNode(site.node, METHODS) as other:
        yield World(liar, other, receipt.transaction_id.hex())


@pytest.fixture(autouse=True)
def honest_again(world: World) -> None:
    world.liar.lie, world.liar.refuse = honest, lambda *_: None


@pytest.fixture(scope="module")
def truths(site: Site, world: World, driver_of: Callable[[str], Driver]) -> dict[str, Any]:
    with site.connect(driver_of("python")) as client:
        return {name: world.read(client, name) for name in READS}


def forging(name: str) -> Lie:
    """Replaces a value, or a receipt's subject, in plain answers and in proofs alike."""
    pattern = "pump-{}" if name == "transaction" else "a {} one"
    true, forged = (pattern.format(each).encode() for each in (TRUE, FORGED))
    return lambda _, it: type(it).FromString(it.SerializeToString().replace(true, forged))


@pytest.mark.parametrize("name", READS)
def test_a_forgery_deceives_only_a_client_that_does_not_verify(
    site: Site, world: World, driver: Driver, name: str
):
    world.liar.lie = forging(name)
    with site.connect(driver, profile=trusting(world.liar), verify=False) as client:
        assert FORGED in str(world.read(client, name))
    with (
        site.connect(driver, profile=trusting(world.liar)) as client,
        pytest.raises(ClientError, match=r"^LedgerError (PROOF_\w+|ANSWER_UNPROVEN):"),
    ):
        world.read(client, name)


@pytest.mark.parametrize("lie", ["forges", "denies"])
@pytest.mark.parametrize("name", READS)
def test_the_truth_comes_from_the_next_node(
    site: Site, world: World, truths: dict[str, Any], driver: Driver, name: str, lie: str
):
    nodes = (*trusting(world.liar).nodes, *trusting(world.honest).nodes)
    profile = replace(site.profile, nodes=nodes, first_node=world.liar.node.node_id)
    with site.connect(driver, profile=profile) as client:
        if lie == "forges":
            world.liar.lie = forging(name)
        else:
            world.liar.refuse = lambda *_: Refusal("ACCESS_DENIED")
        assert world.read(client, name) == truths[name]


@pytest.mark.parametrize("name", ["get", "list", "history", "transaction"])
def test_an_answer_that_is_altered_anywhere_is_refused_or_changes_nothing(
    site: Site, world: World, truths: dict[str, Any], driver: Driver, name: str
):
    """A node can leave a twin out of a list, and deny that it knows a transaction."""
    chance, refusals = random.Random(name), []
    allowed = [truths[name], *{"list": [[]], "transaction": [None]}.get(name, [])]

    def lie(_method: str, answer: Message) -> Message:
        return altered(chance, answer) if chance.random() < 0.5 else answer

    for _ in range(by_length(8, 50)):
        world.liar.lie = honest
        try:  # a forged height makes a read wait, and there is no other node to ask
            with site.connect(driver, profile=trusting(world.liar), timeout_seconds=3) as client:
                world.liar.lie = lie
                assert world.read(client, name) in allowed
        except ClientError as error:
            refusals.append(error.type)
    assert {*refusals} == {"LedgerError"}
