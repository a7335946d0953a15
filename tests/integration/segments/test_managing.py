"""Owners share, unshare and erase private series, and make models private, through the SDK."""

import pytest

from tests.support.cli import commands
from twinledger.client import Code, LedgerError, LedgerWarning, Permission
from twinledger.client import operations as op
from twinledger.testing import TestLedger

pytestmark = pytest.mark.slow

US, THEM = "member:utility", "member:maintenance"


@pytest.fixture(scope="module")
def site():
    with TestLedger(protocol=3) as running:
        running.admit("utility/op")
        yield running


def code_of(call, *args, **options):
    with pytest.raises(LedgerError) as caught:
        call(*args, **options)
    return caught.value.code


def periods(ledger, twin_id):
    series = ledger.twins.get(twin_id).private_series
    return {it.name: [(b.present_readers, b.keep_days) for b in it.bindings] for it in series}


def test_a_reader_that_has_left_stops_nobody_from_sharing_a_series():
    with TestLedger(["utility", "maintenance", "plant"], protocol=3) as site:
        ledger, voters = site.client(), ("utility", "maintenance")
        ledger.twins.create("a")
        ledger.content.share("a", "flow", ["member:plant"], make_private=True)
        first, second = (("--profile", site.profile_file(it)) for it in voters)
        commands.answer("consortium", "propose", "remove", "plant", *first)
        commands.answer("consortium", "vote", 1, "--approve", *second)
        ledger.content.share("a", "flow", [THEM])
        assert periods(ledger, "a")["flow"][-1] == ((THEM, US), 0)
        assert code_of(ledger.content.share, "a", "flow", ["member:plant"]) is Code.READER_LEFT


def test_an_operator_shares_from_now_on_and_unshares_and_erases_beside_content(site):
    ledger = site.client("utility/op")
    content = ledger.content
    ledger.twins.create("a")
    site.client().access.grant("a", THEM, [Permission.READ])
    assert code_of(content.share, "a", "vitals/pulse", [THEM]) is Code.CONTENT_NOT_FOUND
    planned = content.share("a", "vitals/pulse", make_private=True, dry_run=True)
    assert [each.key for each in planned.differences["a"]] == ["private/telemetry/vitals/pulse"]
    content.share("a", "vitals/pulse", make_private=True)
    content.set("a", {"vitals/note": "pale"}, readers=[THEM])
    assert code_of(content.share, "a", "vitals", [THEM]) is Code.BAD_REQUEST
    content.share("a", "telemetry/vitals", [THEM], keep="30d")
    assert periods(ledger, "a") == {"vitals/pulse": [((US,), 0), ((THEM, US), 30)]}
    assert code_of(content.unshare, "a", "vitals", [THEM, "member:typo"]) is Code.BAD_READERS
    kinds = [each.kind for each in content.unshare("a", "vitals", [THEM]).events]
    assert kinds == ["CONTENT_SHARED", "SERIES_UNSHARED"]
    kinds = [each.kind for each in content.erase("a", everything=True).events]
    assert kinds == ["CONTENT_ERASED", "SERIES_ERASED"]
    assert code_of(content.erase, "a", "vitals/pulse") is Code.SERIES_ERASED
    assert (
        code_of(ledger.simulate, op.update_twin("a", set={"vitals/pulse": 1}))
        is Code.SERIES_IS_PRIVATE
    )


@pytest.mark.filterwarnings("ignore:The private samples of b so far")
def test_seller_and_buyer_each_erase_their_own_period_and_hear_of_the_other(site):
    seller, buyer = site.client(), site.client("maintenance")
    seller.submit(op.create_twin("b"), op.bind_series("b", ["x"], [US]))
    seller.access.transfer(
        "b", "maintenance", authors=[site.identity(), site.identity("maintenance")]
    )
    assert code_of(buyer.content.erase, "b", "x") is Code.ACCESS_DENIED
    buyer.content.share("b", "x", keep="1y")
    with pytest.warns(LedgerWarning, match="Only maintenance can"):
        seller.content.erase("b", everything=True)
    assert code_of(seller.content.erase, "b", "x") is Code.ACCESS_DENIED
    assert periods(seller, "b") == {"x": [((), 0), ((THEM,), 366)]}


def test_a_buyer_learns_before_approving_that_it_gets_no_past_private_samples(site):
    site.client().submit(op.create_twin("sold"), op.bind_series("sold", ["flow"], [US]))
    seller, buyer = (("--profile", site.profile_file(it)) for it in ("utility", "maintenance"))
    sale = "access", "transfer", "sold", "maintenance", "--ask", "--reason", "spare"
    number = commands.answer(*sale, *seller)["number"]
    for command in (("show", number), ("approve", number, "--dry-run")):
        warnings = commands.answer("approval", *command, *buyer)["warnings"]
        assert sum("of sold so far (flow) keep their readers" in it for it in warnings) == 1


def test_many_series_are_erased_in_several_transactions(site):
    ledger, names = site.client(), [f"s{number}" for number in range(320)]
    ledger.submit(op.create_twin("c"), op.bind_series("c", names, [US]))
    assert ledger.content.erase("c", "telemetry").events[-1].version == 4
    assert periods(ledger, "c") == {each: [((), 0)] for each in names}


def test_a_private_model_takes_no_public_sample_until_it_is_ended(site):
    ledger, operator = site.client(), site.client("utility/op")
    assert operator.models.private() == ()
    ledger.models.make_private("Ward", [THEM], keep="2w")
    listed = [(it.model, it.readers, it.keep_days) for it in ledger.models.private()]
    assert listed == [("Ward", (THEM, US), 14)]
    both = op.create_twin("d", model="Ward"), op.record("d", {"x": [(site.now, 1.5)]})
    assert code_of(ledger.submit, *both) is Code.SERIES_IS_PRIVATE
    ledger.models.end_private("Ward")
    assert ledger.submit(*both).committed


def test_a_migration_does_not_change_the_unit_of_private_samples(site):
    ledger = site.client()
    for version, unit in ((1, "degreeCelsius"), (2, "kelvin")):
        part = {
            "@type": ["Telemetry", "Temperature"],
            "name": "t",
            "schema": "double",
            "unit": unit,
        }
        head = {"@context": "dtmi:dtdl:context;2", "@id": f"dtmi:utility:Oven;{version}"}
        ledger.models.add({**head, "@type": "Interface", "contents": [part]})
    ledger.submit(
        op.create_twin("e", model="dtmi:utility:Oven;1"), op.bind_series("e", ["t"], [US])
    )
    with pytest.raises(LedgerError, match="it is private, and its unit"):
        ledger.twins.migrate("e", "dtmi:utility:Oven;2")
