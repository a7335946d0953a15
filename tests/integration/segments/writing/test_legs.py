"""Writers and readers of a series for `custodian`, while the clinic's bed changes hands."""

import asyncio
from contextlib import nullcontext
from datetime import timedelta

import pytest

from tests.integration.segments.writing.looking import refused, values
from tests.support.cli.user import User
from twinledger.client import Code, LedgerError, Permission, connect
from twinledger.client import operations as op
from twinledger.client.private_series.transport import SegmentTransport
from twinledger.connectors import Outbox, Reading
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.server.services import open_legs
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1.write_terms_pb2 import AskedLeg, FindOpenLegsRequest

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


def test_an_earlier_unsharing_leaves_a_carrier_no_gap_and_its_latest_sample(
    site, clinic, twin, ago
):
    clinic.twins.record(twin, {"pulse": [(ago(1), 1)]}, readers=["custodian", "member:insurer"])
    clinic.content.unshare(twin, "pulse", ["member:insurer"])
    hand(site, twin, "clinic", "maker", None)
    site.advance(timedelta(hours=2))
    clinic.twins.record(twin, {"pulse": [(site.now, 2)]})
    carrier = site.client("maker")
    samples = carrier.twins.samples(twin, "pulse", start=site.now - timedelta(minutes=30))
    assert ([*samples.values], [*samples.gaps]) == ([2], [])
    assert carrier.twins.get(twin).latest == {"pulse": 2}
    (gap,) = carrier.twins.samples(twin, "pulse").gaps
    assert gap.kind == "private"


def sell(site, twin, seller, buyer):
    site.client(seller).access.transfer(twin, buyer, authors=admins(site, seller, buyer))


@pytest.fixture
def moment(site):
    """Returns a time that lies between the blocks so far and the next."""

    def between():
        site.advance(timedelta(seconds=2))
        return site.now - timedelta(seconds=1)

    return between


@pytest.fixture
def trip(site, twin, moment):
    """A sample for each owner. The insurer buys the twin, hands it over first, and sells it."""
    times = [moment()]
    sell(site, twin, "clinic", "insurer")
    times.append(moment())
    hand(site, twin, "insurer", "maker", None)
    sell(site, twin, "insurer", "maker")
    return [*zip([*times, moment()], (1, 2, 3), strict=True)]


def for_custodian(twin):
    return op.bind_series(twin, ["pulse"], ["member:maker", "custodian"])


@pytest.mark.parametrize("way", ["record", "share", "signed"])
def test_no_former_owner_gets_the_time_of_an_earlier_one_as_its_leg(site, twin, trip, way):
    owner = site.client("maker")
    if way == "share":
        owner.content.share(twin, "pulse", ["custodian"], make_private=True)
    elif way == "signed":
        owner.send(owner.sign(for_custodian(twin)))
    with pytest.raises(LedgerError, match=r"BAD_READERS.*another member owned") as caught:
        owner.twins.record(twin, {"pulse": trip}, readers=["custodian"])
    assert f"twin unshare {twin} pulse member:insurer " in caught.value.next_step
    assert "samples not recorded: 3" in str(caught.value)
    owner.twins.record(twin, {"pulse": trip[1:]})
    assert values(site.client("insurer"), twin) == [2]
    owner.content.unshare(twin, "pulse", ["member:insurer"])
    owner.twins.record(twin, {"pulse": trip[:1]})
    assert sorted(values(owner, twin)) == [1, 2, 3]
    with refused(Code.SERIES_IS_PRIVATE):
        site.client("insurer").twins.samples(twin, "pulse")


def test_the_command_line_advises_an_unsharing_after_which_the_samples_pass(
    site, twin, trip, tmp_path
):
    (file := tmp_path / "trip.csv").write_text(f"time,pulse\n{trip[0][0].isoformat()},1\n")
    access = "--profile", site.profile_file("maker/admin")
    loading = "import", file, "--twin", twin, "--yes", *access
    site.client("maker").submit(for_custodian(twin))
    User().follow(Step.UNSHARE_CONTENT, User().fail("BAD_READERS", *loading))
    User().type(*loading)
    assert values(site.client("maker"), twin) == [1]


def test_an_outbox_that_may_not_read_the_twin_sets_only_such_readings_aside(
    site, twin, trip, tmp_path
):
    site.client("maker").access.grant(twin, "member:clinic", [Permission.WRITE], path="telemetry")
    site.client("maker").submit(for_custodian(twin))
    gateway = "clinic/gateway"
    with refused(Code.TWIN_NOT_FOUND):
        site.client(gateway).twins.get(twin)

    async def send():
        who = {"profile": site.profile_file(gateway), "identity": site.identity(gateway)}
        async with Outbox(tmp_path / "outbox", **who, copies=1) as outbox:
            await outbox.put([Reading(twin, "pulse", *each) for each in trip])
            await outbox.flush()
            return outbox.status().rejected

    assert asyncio.run(send()) == 1
    assert [values(site.client(it), twin) for it in ("maker", "insurer")] == [[2, 3], [2]]


def test_a_first_leg_that_no_hand_over_ends_is_checked_too(site, twin, ago):
    sell(site, twin, "clinic", "insurer")
    seller, owner = site.client("insurer"), site.client("maker")
    seller.submit(op.report_custody(twin, "insurer", "gone", lost=True))
    sale = op.transfer_twin(twin, "maker", keep_custody=True)
    seller.submit(sale, authors=admins(site, "insurer", "maker"))
    with refused(Code.BAD_READERS):
        owner.twins.record(twin, {"pulse": [(ago(6), 6)]}, readers=["custodian"])


def test_an_owner_that_buys_a_twin_back_gives_nobody_the_time_of_another(
    site, clinic, twin, moment
):
    clinic.content.share(twin, "pulse", ["custodian"], make_private=True)
    sell(site, twin, "clinic", "maker")
    samples = {"pulse": [(moment(), 1)]}
    sell(site, twin, "maker", "insurer")
    hand(site, twin, "insurer", "clinic", None)
    sell(site, twin, "insurer", "clinic")
    with refused(Code.BAD_READERS):
        clinic.twins.record(twin, samples, readers=["custodian"])


@pytest.mark.parametrize("readers", [["all", "custodian"], ["member:insurer", "custodian:auditor"]])
def test_a_giver_that_is_a_reader_anyway_stops_no_sample(site, twin, trip, readers):
    site.client("maker").twins.record(twin, {"pulse": trip}, readers=readers)
    assert values(site.client("insurer"), twin) == [1, 2, 3]


def test_a_running_batcher_checks_a_sample_that_is_earlier_than_those_so_far(site, twin, trip):
    (early, _), (later, _), _ = trip
    with site.client("maker").twins.batcher(readers=["custodian"]) as batcher:
        batcher.add(twin, "pulse", 2, at=later)
        batcher.flush()
        batcher.add(twin, "pulse", 1, at=early)
        with refused(Code.BAD_READERS):
            batcher.flush()
    assert values(site.client("insurer"), twin) == [2]


def test_a_caller_without_a_right_learns_nothing_of_a_twins_sales(site, twin, trip):
    site.client("maker").submit(for_custodian(twin))
    legs = [AskedLeg(twin_id=each, series="pulse") for each in (twin, "absent")]

    async def ask():
        async with site.connect("clinic/gateway") as ledger:
            node = ledger._session.nodes.first()
            return await node.segments.FindOpenLegs(FindOpenLegsRequest(legs=legs))

    hidden, absent = asyncio.run(ask()).legs
    assert hidden == absent


@pytest.mark.parametrize("is_first_owner", [True, False], ids=["first owner", "buyer"])
@pytest.mark.parametrize("how", ["apart", "together", "keeping it"])
def test_only_a_first_owner_gets_all_time_before_its_hand_over(
    site, twin, ago, how, is_first_owner
):
    giver, samples = "clinic" if is_first_owner else "insurer", {"pulse": [(ago(6), 6)]}
    if not is_first_owner:
        sell(site, twin, "clinic", giver)
    handing = [op.hand_over(twin, giver, "maker")] * (how != "keeping it")
    operations = [*handing, op.transfer_twin(twin, "maker", keep_custody=not handing)]
    for each in [operations] if how == "together" else zip(operations):
        site.client(giver).submit(*each, authors=admins(site, giver, "maker"))
    with nullcontext() if is_first_owner else refused(Code.BAD_READERS):
        site.client("maker").twins.record(twin, samples, readers=["custodian"])
    assert values(site.client(giver), twin) == [6] * is_first_owner


@pytest.mark.parametrize("cause", ["long", "pruned"])
def test_in_doubt_only_the_samples_from_before_the_first_hand_over_are_refused(
    site, twin, ago, monkeypatch, cause
):
    hand(site, twin, "clinic", "insurer", ago(5))
    hand(site, twin, "insurer", "maker", ago(3))
    sell(site, twin, "clinic", "maker")
    if cause == "long":
        monkeypatch.setattr(open_legs, "_WORK_MAX", 1)
    else:
        monkeypatch.setattr(ChainReader, "receipts_from", site.client().twins.get(twin).height - 2)
    owner = site.client("maker")
    owner.twins.record(twin, {"pulse": [(ago(4), 4), (ago(2), 2)]}, readers=["custodian"])
    with pytest.raises(LedgerError, match=r"BAD_READERS.*member:clinic .* cannot tell"):
        owner.twins.record(twin, {"pulse": [(ago(6), 6)]})
    assert legs(site, twin) == [[], [4], [4, 2]]


def test_many_twins_in_one_flush_leave_none_in_doubt(site, new_twin, ago, monkeypatch):
    twins = [new_twin() for _ in range(3)]
    for each in twins:
        hand(site, each, "clinic", "maker", ago(5))
        sell(site, each, "clinic", "maker")
    monkeypatch.setattr(open_legs, "_WORK_MAX", 20)
    with site.client("maker").twins.batcher(readers=["custodian"]) as batcher:
        for each in twins:
            batcher.add(each, "pulse", 6, at=ago(6))
    assert [values(site.client("clinic"), each) for each in twins] == [[6]] * 3


def test_without_its_node_an_owner_is_told_that_other_legs_are_missing(site, clinic, twin, ago):
    hand(site, twin, "clinic", "insurer", ago(5))
    hand(site, twin, "insurer", "clinic", ago(3))
    trip = {"pulse": [(ago(hours), hours) for hours in (6, 4, 2)]}
    clinic.twins.record(twin, trip, readers=["custodian"])

    async def read():
        access = {"profile": site.profile_file(), "identity": site.identity("clinic")}
        async with connect(["insurer-1"], discover=False, **access) as ledger:
            await ledger.linearize()
            samples = await ledger.twins.samples(twin, "pulse", partial=True)
            return samples, await ledger.twins.get(twin)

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
