"""Clients neither misread a private series nor publish a sample of it."""

import asyncio
from itertools import product

import pytest

from tests.integration.clients.site import ForeignNode, Site, fails, messages, profile_of
from tests.support.clients.drivers import Client, ClientError, Driver
from tests.support.twins.every_operation import SINCE_PROTOCOL_3
from twinledger.client import Rejected, Samples, SyncLedger, Timestamp, connect, connect_sync
from twinledger.client import operations as op
from twinledger.client.delivery.private.single import PrivateWrite
from twinledger.client.ledger import writer_of
from twinledger.client.private_series.privacy import Privacy
from twinledger.core.ledger.limits import DAY_US

in_go_and_typescript = pytest.mark.parametrize("driver", ["go", "typescript"], indirect=True)
SAMPLES = {"pulse": [[Timestamp(1_735_732_800_000_000), "a secret"]]}
READERS = ["member:utility"]


async def record_at_once(site: Site, twin: str, samples: Samples) -> None:
    """Commits a segment for each day, all in one block."""
    async with connect(profile=site.profile, identity=site.admin) as ledger:
        privacy = Privacy.of(None, None, 0)
        write = await PrivateWrite.of(writer_of(ledger), twin, "pulse", privacy, may_begin=False)
        await write.check(samples)
        [_] = await write.send(together=True)


@pytest.mark.parametrize("verify", [False, True])
@in_go_and_typescript
def test_no_read_takes_the_last_public_sample_for_the_latest_or_skips_a_private_one(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, verify: bool
):
    time_us = 1_735_732_800_000_000
    ledger.submit(op.create_twin(twin), op.record(twin, {"pulse": [(time_us, 60)]}))
    ledger.submit(op.bind_series(twin, ["pulse"], READERS))
    with site.connect(driver, verify=verify) as client:
        cursor = client.call("update", twin=twin, set={"note": "for reads"}, public=True)["cursor"]
        client.call("watch", prefix=twin, after=cursor)
        asyncio.run(record_at_once(site, twin, Samples([time_us + 1, time_us + DAY_US], [61, 62])))
        twins = client.call("get", twin=twin), *client.call("list", prefix=twin)
        assert [each["series"] for each in twins] == [[], []]
        for call, arguments in (("history", {"twin": twin}), ("watched", {"count": 1})):
            with pytest.raises(ClientError, match="is withheld"):
                client.call(call, **arguments)


@pytest.mark.parametrize("verify", [False, True])
@in_go_and_typescript
def test_a_watch_is_not_disturbed_by_the_private_samples_of_other_twins(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str, verify: bool
):
    bed, pump = f"{twin}-bed", f"{twin}-pump"
    ledger.submit(op.create_twin(bed), op.bind_series(bed, ["pulse"], READERS))
    with site.connect(driver, verify=verify) as client:
        client.call("watch", prefix=pump, after=client.call("create", twin=pump)["cursor"])
        asyncio.run(record_at_once(site, bed, Samples([1_735_732_800_000_000], [61])))
        client.call("update", twin=pump, set={"flow": 1})
        [update] = client.call("watched", count=1)
        assert update["version"] == 2


@pytest.mark.parametrize("by_default", [False, True])
@in_go_and_typescript
def test_a_sample_reaches_no_block_and_no_node_of_another_member(
    site: Site, driver: Driver, client: Client, ledger: SyncLedger, twin: str, by_default: bool
):
    ledger.twins.create(twin, model=twin)
    bind = op.bind_series(twin, ["pulse"], READERS)
    height = ledger.submit(op.set_private_model(twin, READERS) if by_default else bind).height
    for public in (False, True):
        with pytest.raises(ClientError, match=r"SERIES_IS_PRIVATE.*use REST"):
            client.call("record", twin=twin, samples=SAMPLES, public=public)
    samples = {"pulse": [(1_735_732_800_000_000, "a secret")]}
    behind_a_fault = messages(op.retire_twin("nobody"), op.record(twin, samples))
    with (
        ForeignNode(site) as proxy,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(proxy, third)) as other,
        pytest.raises(ClientError, match=r"SERIES_IS_PRIVATE.*use REST"),
    ):
        other.call("submit", operations=behind_a_fault)
    assert ledger.linearize() == height
    assert b"a secret" not in proxy.received + third.received


@in_go_and_typescript
def test_no_other_member_sees_a_sample_whose_series_has_just_turned_private(
    site: Site, driver: Driver, ledger: SyncLedger, twin: str
):
    time_us, later, at_once = 1_735_732_800_000_000, f"{twin}-later", f"{twin}-at-once"
    ledger.submit(op.create_twin(twin), op.set_private_model(twin, READERS))

    def with_creation(name: str, model: str, value: str) -> list[str]:
        creation = op.create_twin(name, model=model, set={"note": value})
        return messages(creation, op.record(name, {"pulse": [(time_us, value)]}))

    with (
        ForeignNode(site) as proxy,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(proxy, third)) as other,
    ):
        harmless = {"pulse": [[Timestamp(time_us), "no secret"]]}
        other.call("record", twin=twin, samples=harmless)
        other.call("submit", operations=with_creation(f"{twin}-open", "Open", "no secret"))
        with fails("TWIN_NOT_FOUND", type="Rejected"):
            other.call("submit", operations=messages(op.record(later, {"pulse": [(time_us, 1)]})))
        ledger.submit(op.bind_series(twin, ["pulse"], READERS), op.create_twin(later, model=twin))
        for name, public in product((twin, later), (False, True)):
            with pytest.raises(ClientError, match="SERIES_IS_PRIVATE"):
                other.call("record", twin=name, samples=SAMPLES, public=public)
        secret = with_creation(at_once, twin, "a secret")
        sample = op.record(at_once, {"pulse": [(time_us, "a secret")]})
        asked = op.ask_approval([op.create_twin(at_once, model=twin), sample], READERS, "a bed")
        for operations in (secret, [*messages(op.create_twin(twin)), *secret], messages(asked)):
            with fails("SERIES_IS_PRIVATE", type="Rejected"):
                other.call("submit", operations=operations)
        bound_late = with_creation(f"{twin}-open", "Open", "a secret")[1:]
        bound_late += messages(op.bind_series(f"{twin}-open", ["pulse"], READERS))
        with pytest.raises(ClientError, match="IS_PRIVATE"):
            other.call("submit", operations=bound_late)
    assert (
        b"no secret" in proxy.received + third.received,
        b"a secret" in proxy.received + third.received,
    ) == (True, False)


def test_any_node_gets_a_creation_with_samples_unless_it_comes_with_a_private_model(
    site: Site, driver: Driver, twin: str
):
    with (
        ForeignNode(site) as proxy,
        ForeignNode(site, "third-1") as third,
        site.connect(driver, profile=profile_of(proxy, third)) as other,
    ):
        sample = op.record(twin, {"pulse": [(1_735_732_800_000_000, 60)]})
        operations = messages(op.create_twin(twin, model="Open"), sample)
        other.call("submit", operations=operations)
        with fails("TWIN_EXISTS", type="Rejected"):
            other.call("submit", operations=operations)
        bed = f"{twin}-bed"
        secret = op.record(bed, {"pulse": [(1_735_732_800_000_000, "a secret")]})
        private = op.set_private_model(bed, READERS), op.create_twin(bed, model=bed)
        with pytest.raises(ClientError, match="send the values separately"):
            other.call("submit", operations=messages(*private, secret))
    assert b"a secret" not in proxy.received + third.received


def test_python_keeps_back_samples_that_their_own_transaction_makes_private(
    site: Site, ledger: SyncLedger
):
    twin = "cot"

    def with_creation(model: str, value: str) -> list[op.Operation]:
        creation = op.create_twin(twin, model=model, set={"note": value})
        return [creation, op.record(twin, {"pulse": [(ledger.now_us, value)]})]

    ledger.submit(op.set_private_model(twin, READERS))
    with (
        ForeignNode(site) as proxy,
        ForeignNode(site, "third-1") as third,
        connect_sync(
            profile=profile_of(proxy, third), identity=site.admin, discover=False
        ) as other,
    ):
        secret = with_creation(twin, "a secret")
        for operations in (secret, [op.ask_approval(secret, READERS, "a bed")]):
            with pytest.raises(Rejected, match="SERIES_IS_PRIVATE"):
                other.submit(*operations)
        other.submit(*with_creation("Open", "no secret"))
    assert b"a secret" not in proxy.received + third.received


@in_go_and_typescript
def test_every_operation_of_protocol_3_gets_the_same_verdict(driver: Driver, site: Site):
    with site.connect(driver, allow_implausible=True) as client:
        for each in SINCE_PROTOCOL_3:
            operations = each, op.retire_twin("absent")
            signed = client.call("sign", operations=messages(*operations))
            with fails(site.node.outcome(site.node.transaction(*operations)), type="Rejected"):
                client.call("send", transaction=signed["id"])
