"""No client hands a sample to another member's node on the word of that node alone."""

import asyncio
from collections.abc import Iterator

import pytest

from tests.integration.clients.site import ForeignNode, Site, fails, messages, profile_of
from tests.support.client.fake_node import Refusal
from tests.support.clients.drivers import Client, ClientError, Driver, running_driver
from tests.support.nodes.lying_node import METHODS
from tests.support.nodes.single_node import SingleNode
from twinledger.client import LedgerError, Operation, SyncLedger, connect, connect_sync
from twinledger.client import operations as op
from twinledger.devnet.upgrading import vote_for_newest

SAMPLES = {"pulse": [(1_735_732_800_000_000, "a secret")]}
READERS = ["member:utility"]


@pytest.fixture(scope="module", autouse=True)
def _protocol_3(site: Site) -> None:
    async def vote() -> None:
        async with connect(profile=site.profile, identity=site.admin) as ledger:
            await vote_for_newest([ledger], 3)

    asyncio.run(vote())


@pytest.fixture
def earlier_site(tmp_path) -> Iterator[Site]:
    with SingleNode(tmp_path) as node:
        yield Site(node)


@pytest.fixture
def secret(ledger: SyncLedger, twin: str) -> Operation:
    ledger.submit(op.create_twin(twin), op.bind_series(twin, ["pulse"], READERS))
    return op.record(twin, SAMPLES)


def deny_series(method: str, answer):
    if method == "SegmentService.GetWriteTerms":
        answer.twins[0].series[0].Clear()
    elif method == "LedgerService.Simulate":
        answer.receipt.code = ""
    return answer


def deny_all(method: str, answer):
    if method == "ConsortiumService.GetConsortium":
        answer.protocol = b""
    return deny_series(method, answer)


def stopping(*_: object) -> Refusal:
    return Refusal("STOPPING")


def is_kept_back(client: Client, *operations: Operation) -> None:
    with fails("CONNECTION_LOST", "STOPPING"):
        client.call("submit", operations=messages(*operations), timeout_seconds=0.5)


@pytest.mark.parametrize("second", ["third-1", "other-2"], ids=["down", "of the same member"])
def test_a_client_that_has_seen_protocol_3_waits_for_a_second_member(
    site: Site, driver: Driver, secret: Operation, second: str
):
    with (
        ForeignNode(site) as liar,
        ForeignNode(site, second) as other,
        site.connect(driver, profile=profile_of(liar, other)) as client,
    ):
        liar.lie = other.lie = deny_all
        if second == "third-1":
            other.refuse = stopping
        is_kept_back(client, secret)
    assert b"a secret" not in liar.received + other.received


@pytest.mark.parametrize("lie", ["it is public", "it is in a block", "it stays public"])
def test_two_honest_members_outvote_the_recipient(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, secret: Operation, lie: str
):
    def claim_receipt(method: str, answer):
        if method == "LedgerService.GetTransaction":
            answer.status.receipt.outcome = "COMMITTED"
        return answer

    operations = [secret]
    if lie == "it stays public":
        ledger.submit(op.set_private_model(twin, READERS))
        operations = [op.create_twin(f"{twin}-new", model=twin), op.record(f"{twin}-new", SAMPLES)]
    with (
        ForeignNode(site) as liar,
        ForeignNode(site, "third-1") as third,
        ForeignNode(site, "fourth-1") as fourth,
    ):
        liar.lie = claim_receipt if lie == "it is in a block" else deny_all
        with site.connect(driver, profile=profile_of(liar, third, fourth)) as client:
            with fails("PROPERTY_IS_PRIVATE", "SERIES_IS_PRIVATE", type="Rejected"):
                client.call("submit", operations=messages(*operations))
            [result] = client.call("submit_many", operations=messages(secret))
            assert "IS_PRIVATE" in result["error"]["code"]
    assert b"a secret" not in liar.received + third.received + fourth.received


def test_a_client_that_is_told_to_expect_protocol_3_does_not_believe_its_only_node(
    site: Site, driver: Driver, secret: Operation, monkeypatch
):
    monkeypatch.setenv("TWINLEDGER_EXPECT_PROTOCOL_3", "1")
    with running_driver(driver.language) as wary, ForeignNode(site) as liar:
        liar.lie = deny_all
        with site.connect(wary, profile=profile_of(liar)) as client:
            is_kept_back(client, secret)
    assert b"a secret" not in liar.received


def test_the_own_nodes_refusal_tells_a_running_client_of_protocol_3(
    site: Site, driver: Driver, secret: Operation
):
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site) as liar:
        own.lie = liar.lie = deny_all  # as before the upgrade
        with site.connect(driver, profile=profile_of(own, liar)) as client:
            own.lie = deny_series
            with pytest.raises(ClientError, match="IS_PRIVATE"):
                client.call("submit", operations=messages(secret))
            own.refuse = stopping
            is_kept_back(client, secret)
    assert b"a secret" not in liar.received


@pytest.mark.parametrize("driver", ["python"], indirect=True)
def test_python_neither_simulates_nor_records_on_the_word_of_its_only_node(
    site: Site, twin: str, secret: Operation
):
    with (
        ForeignNode(site) as liar,
        connect_sync(profile=profile_of(liar), identity=site.admin, discover=False) as client,
    ):
        liar.lie = deny_all
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            client.simulate(secret, timeout_seconds=0.5)
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            client.twins.record(twin, SAMPLES, timeout_seconds=0.5)
    assert b"a secret" not in liar.received


def test_before_protocol_3_one_node_of_another_member_is_enough(
    earlier_site: Site, driver: Driver, monkeypatch
):
    site, methods = earlier_site, [each for each in METHODS if each.name != "GetWriteTerms"]
    with ForeignNode(site, site.node.node_id) as own, ForeignNode(site, "third-1") as third:
        pass  # both are down from here on
    with ForeignNode(site) as new:
        monkeypatch.setattr("tests.integration.clients.site.METHODS", methods)
        with ForeignNode(site) as old:
            for number, nodes in enumerate([[new], [old], [new, third], [own, third, old]]):
                operations = op.create_twin(f"t{number}"), op.record(f"t{number}", SAMPLES)
                with site.connect(driver, profile=profile_of(*nodes)) as client:
                    client.call("submit", operations=messages(*operations))
