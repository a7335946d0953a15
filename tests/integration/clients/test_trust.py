"""Every client hands a value to another member's node by the same rule (docs/privacy.md)."""

from dataclasses import replace

import pytest

from tests.integration.clients.site import (
    ForeignNode,
    Site,
    calling_all_public,
    fails,
    messages,
    profile_of,
)
from tests.support.client.fake_node import Refusal
from tests.support.clients.drivers import ClientError, Driver
from twinledger.client import SyncLedger
from twinledger.client import operations as op

SECRET = {"price": "a secret"}


@pytest.fixture
def priced(ledger: SyncLedger, twin: str) -> str:
    """A twin with a public note and a private price."""
    ledger.twins.create(twin, set={"note": ""})
    ledger.twins.update(twin, set={"price": 4200}, readers=[])
    return twin


def setting(twin: str, **values: str) -> list[str]:
    return messages(op.update_twin(twin, set=values))


@pytest.mark.parametrize("node_id", ["utility-1", "friend-1"])
def test_a_trusted_node_gets_every_transaction_although_another_is_named_first(
    site: Site, driver: Driver, priced: str, node_id: str
):
    with ForeignNode(site) as other, ForeignNode(site, node_id) as trusted:
        profile = replace(profile_of(other, trusted), trust=("friend",))
        with site.connect(driver, profile=profile) as client:
            client.call("submit", operations=setting(priced, note="no secret"))
            client.call("submit_many", operations=setting(priced, note="no secret"))
            client.call("update", twin=priced, set={"site": "no secret"}, public=True)
            with fails("PROPERTY_IS_PRIVATE", type="Rejected"):
                client.call("submit", operations=setting(priced, **SECRET))
    assert b"no secret" in trusted.received
    assert b"secret" not in other.received


@pytest.mark.parametrize("node_ids", [["other-1"], ["other-1", "other-2"], ["utility-x-1"]])
def test_a_single_other_member_gets_only_what_is_declared_public(
    site: Site, driver: Driver, priced: str, node_ids: list[str]
):
    with ForeignNode(site, node_ids[0]) as first, ForeignNode(site, node_ids[-1]) as second:
        profile = profile_of(*[first, second][: len(node_ids)])
        with site.connect(driver, profile=profile) as client:
            with fails("NODE_NOT_TRUSTED") as refused:
                client.call("submit", operations=setting(priced, note="a secret"))
            client.call("update", twin=priced, set={"site": "declared"}, public=True)
    assert 'trust = ["MEMBER"]' in refused.value.message
    assert b"a secret" not in first.received + second.received


def test_nothing_is_sent_while_the_members_that_answer_disagree(
    site: Site, driver: Driver, priced: str
):
    with ForeignNode(site) as liar, ForeignNode(site, "third-1") as honest:
        liar.lie = calling_all_public
        with (
            site.connect(driver, profile=profile_of(liar, honest)) as client,
            fails("CONNECTION_LOST"),
        ):
            client.call("submit", operations=setting(priced, **SECRET), timeout_seconds=0.5)
    assert b"a secret" not in liar.received + honest.received


def test_no_answer_counts_for_a_later_write(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str
):
    ledger.twins.create(twin)
    with (
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(other, third)) as client,
    ):
        earlier = client.call("sign", operations=setting(twin, price="no secret"))["id"]
        receipt = client.call("send", transaction=earlier)
        ledger.twins.update(twin, delete=["price"])
        ledger.twins.update(twin, set={"price": 4200}, readers=[])
        with fails("PROPERTY_IS_PRIVATE", type="Rejected"):
            client.call("submit", operations=setting(twin, **SECRET))
        assert client.call("send", transaction=earlier) == receipt
    assert b"a secret" not in other.received + third.received


def test_a_write_that_only_the_own_node_may_see_waits_for_it_after_a_lost_answer(
    site: Site, driver: Driver, priced: str
):
    """That node may have accepted it, so it must not be reported as refused."""
    losses = iter([Refusal("CONNECTION_LOST")])
    turn = op.bind_series(priced, ["pulse"], ["member:utility"])
    operations = [*messages(turn), *setting(priced, note="a secret")]
    with (
        ForeignNode(site, "utility-1") as own,
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(own, other, third)) as client,
    ):
        own.refuse = lambda method, _: next(losses, None) if "Submit" in method else None
        client.call("submit", operations=operations)
    assert b"a secret" not in other.received + third.received


def test_a_write_to_an_unknown_twin_is_not_refused_while_the_own_node_may_have_it(
    site: Site, driver: Driver, twin: str
):
    """The twin's creation may be pending there."""
    with (
        ForeignNode(site, "utility-1") as own,
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(own, other, third)) as client,
    ):
        own.refuse = lambda *_: Refusal("CONNECTION_LOST")
        with pytest.raises(ClientError) as caught:
            client.call("submit", operations=setting(twin, **SECRET), timeout_seconds=1)
    assert caught.value.type != "Rejected"
    assert b"a secret" not in other.received + third.received


def test_the_refusal_of_a_new_name_is_the_same_without_the_own_node(
    site: Site, driver: Driver, priced: str
):
    option = {"python": "public", "go": "set Public", "typescript": "pass public: true"}
    with (
        ForeignNode(site) as other,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(other, third)) as client,
        pytest.raises(ClientError, match=r"PROPERTY_IS_PRIVATE.*is new") as refused,
    ):
        client.call("submit", operations=setting(priced, prize="a secret"))
    assert option[driver.language] in refused.value.message
