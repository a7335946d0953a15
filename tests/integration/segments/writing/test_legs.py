"""Writers and readers of a series for `custodian`, while the clinic's bed changes hands."""

import asyncio
from datetime import timedelta
from warnings import catch_warnings

import pytest

from tests.integration.segments.writing.looking import refused, values
from twinledger.client import Code, LedgerWarning, Permission, connect
from twinledger.client import operations as op
from twinledger.client.plans.consequences import first_leg
from twinledger.client.private_series.transport import SegmentTransport
from twinledger.connectors import Outbox, Reading

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")


@pytest.fixture
def ago(site):
    now = site.now
    return lambda hours: now - timedelta(hours=hours)


def admins(site, *members):
    return [site.identity(f"{each}/admin") for each in members]


def hand(site, twin, giver, receiver, at):
    site.client(giver).submit(
        op.hand_over(twin, giver, receiver, at=at), authors=admins(site, giver, receiver)
    )


def legs(site, twin):
    return [values(site.client(each), twin) for each in ("clinic", "insurer", "maker")]


def test_the_last_custodian_sends_a_whole_trip_and_gets_only_its_own_leg(site, clinic, twin, ago):
    clinic.access.grant(twin, "custodian", [Permission.WRITE], path="telemetry")
    hand(site, twin, "clinic", "insurer", ago(5))
    hand(site, twin, "insurer", "maker", ago(3))
    trip = {"pulse": [(ago(hours), hours) for hours in (6, 5, 4, 3, 2)]}
    site.client("maker/monitor").twins.record(twin, trip, readers=["custodian"])
    assert legs(site, twin) == [[6, 5, 4, 3, 2], [5, 4], [3, 2]]
    assert site.client("maker").twins.get(twin).latest == {"pulse": 2}
    assert site.client("insurer").twins.get(twin).latest == {}
    clinic.content.unshare(twin, "pulse", ["custodian"])
    with refused(Code.SERIES_IS_PRIVATE):
        site.client("insurer").twins.samples(twin, "pulse")
    assert values(clinic, twin) == [6, 5, 4, 3, 2]


def sell(site, twin, seller, buyer):
    site.client(seller).access.transfer(twin, buyer, authors=admins(site, seller, buyer))


@pytest.fixture(params=["share", "record"])
def bind(request, site, twin, ago):
    def for_custodian(member, series):
        owner = site.client(member)
        if request.param == "share":
            owner.content.share(twin, series, ["custodian"], make_private=True)
        else:
            owner.twins.record(twin, {series: [(ago(0), 1)]}, readers=["custodian"])

    return for_custodian


def test_no_former_owner_gets_the_time_of_an_earlier_one_as_its_leg(site, twin, ago, bind):
    sell(site, twin, "clinic", "insurer")
    hand(site, twin, "insurer", "maker", None)
    bind("insurer", "heat")
    sell(site, twin, "insurer", "maker")
    with refused(Code.BAD_READERS):
        bind("maker", "pulse")
    owner = site.client("maker")
    owner.content.share(twin, "pulse", make_private=True)
    owner.content.share(twin, "pulse", ["custodian"])
    owner.twins.record(twin, {"pulse": [(ago(6), 6)]})
    assert values(owner, twin) == [6]
    with refused(Code.SERIES_IS_PRIVATE):
        site.client("insurer").twins.samples(twin, "pulse")


@pytest.mark.parametrize("is_handed", [True, False], ids=["before", "in the same transaction"])
def test_a_sale_in_the_transaction_of_such_a_binding_is_refused_too(site, twin, is_handed):
    sell(site, twin, "clinic", "insurer")
    if is_handed:
        hand(site, twin, "insurer", "maker", None)
    operations = [op.hand_over(twin, "insurer", "maker")] * (not is_handed)
    binding = op.bind_series(twin, ["pulse"], ["member:maker", "custodian"])
    operations += [op.transfer_twin(twin, "maker"), binding]
    with refused(Code.BAD_READERS):
        site.client("insurer").submit(*operations, authors=admins(site, "insurer", "maker"))


def test_a_signed_binding_that_gives_a_former_owner_too_much_says_what_to_do(site, twin):
    sell(site, twin, "clinic", "insurer")
    hand(site, twin, "insurer", "maker", None)
    sell(site, twin, "insurer", "maker")
    owner = site.client("maker")
    with pytest.warns(LedgerWarning, match="an earlier owner. So unshare member:insurer"):
        owner.send(owner.sign(op.bind_series(twin, ["pulse"], ["member:maker", "custodian"])))


def test_a_first_owner_gets_its_leg_from_a_buyer_who_is_warned_only_in_doubt(
    site, twin, ago, bind, monkeypatch
):
    hand(site, twin, "clinic", "maker", ago(5))
    sell(site, twin, "clinic", "maker")
    with catch_warnings(record=True, action="always") as caught:
        bind("maker", "pulse")
        monkeypatch.setattr(first_leg, "_UPDATES_MAX", 1)
        bind("maker", "heat")
    [warning] = (str(it.message) for it in caught if "earlier owner" in str(it.message))
    assert f"gives clinic all samples of {twin} (heat)" in warning
    site.client("maker").twins.record(twin, {"pulse": [(ago(6), 6)]})
    assert values(site.client("clinic"), twin) == [6]


def test_without_its_node_an_owner_is_told_that_other_legs_are_missing(site, clinic, twin, ago):
    hand(site, twin, "clinic", "insurer", ago(5))
    hand(site, twin, "insurer", "clinic", ago(3))
    trip = {"pulse": [(ago(hours), hours) for hours in (6, 4, 2)]}
    clinic.twins.record(twin, trip, readers=["custodian"])

    async def read():
        access = {"profile": site.profile_file(), "identity": site.identity("clinic")}
        async with connect(["insurer-1"], discover=False, **access) as ledger:
            await ledger.linearize()
            return await ledger.twins.samples(twin, "pulse"), await ledger.twins.get(twin)

    samples, read_twin = asyncio.run(read())
    assert ([*samples.values], {it.kind for it in samples.gaps}) == ([4], {"missing"})
    assert read_twin.private_latest[0].error.code is Code.CONTENT_UNAVAILABLE


def test_a_running_batcher_follows_a_hand_over_that_overtakes_its_segment(
    site, clinic, twin, ago, monkeypatch
):
    hand(site, twin, "clinic", "insurer", ago(5))
    stage = SegmentTransport.stage

    async def staged(*arguments, **options):
        await stage(*arguments, **options)
        monkeypatch.setattr(SegmentTransport, "stage", stage)
        async with site.connect("insurer") as giver:
            operation = op.hand_over(twin, "insurer", "maker", at=ago(3))
            await giver.submit(operation, authors=admins(site, "insurer", "maker"))

    with site.client("clinic/gateway").twins.batcher(readers=["custodian"]) as batcher:
        batcher.add(twin, "pulse", 5, at=ago(5))
        batcher.flush()
        monkeypatch.setattr(SegmentTransport, "stage", staged)
        batcher.add(twin, "pulse", 4, at=ago(4))
        batcher.add(twin, "pulse", 2, at=ago(2))
    assert legs(site, twin) == [[5, 4, 2], [5, 4], [2]]


def test_a_carriers_running_outbox_gives_each_reading_to_its_leg(site, clinic, twin, ago, tmp_path):
    clinic.access.grant(twin, "member:maker", [Permission.WRITE], path="telemetry")
    hand(site, twin, "clinic", "maker", ago(5))
    who = {
        "profile": site.profile_file("maker/monitor"),
        "identity": site.identity("maker/monitor"),
    }

    async def send():
        async with Outbox(tmp_path / "outbox", **who, readers=["custodian"]) as outbox:
            await outbox.put([Reading(twin, "pulse", ago(5), 5)])
            await outbox.flush()
            await asyncio.to_thread(hand, site, twin, "maker", "insurer", ago(3))
            await outbox.put([Reading(twin, "pulse", ago(it), it) for it in (6, 4, 3, 2)])
            await outbox.flush()
            return outbox.status().problems

    assert not asyncio.run(send())
    assert legs(site, twin) == [[6, 5, 4, 3, 2], [3, 2], [5, 4]]


@pytest.mark.parametrize("sender", ["clinic", "maker"])
def test_an_import_gives_each_row_to_its_leg(site, clinic, twin, ago, tmp_path, sender):
    clinic.access.grant(twin, "custodian", [Permission.WRITE], path="telemetry")
    hand(site, twin, "clinic", "insurer", ago(5))
    hand(site, twin, "insurer", "maker", ago(3))
    rows = "".join(f"{ago(it).isoformat()},{it}\n" for it in (6, 5, 4, 3, 2))
    (file := tmp_path / "trip.csv").write_text(f"time,pulse\n{rows}")
    site.client(sender).imports.load(file, twin=twin, readers=["custodian"])
    assert legs(site, twin) == [[6, 5, 4, 3, 2], [5, 4], [3, 2]]


def test_sharing_keeps_the_custodian_and_a_private_value_refuses_it(site, clinic, twin, ago):
    clinic.twins.record(twin, {"pulse": [(ago(1), 1)]}, readers=["custodian"])
    clinic.content.share(twin, "pulse", ["member:insurer:auditor"])
    (series,) = clinic.twins.get(twin).private_series
    assert series.latest.named == ("custodian", "member:clinic", "member:insurer:auditor")
    with refused(Code.BAD_READERS, "only a series"):
        clinic.content.set(twin, {"price": 7}, readers=["custodian"])
