"""Operators hand twins over, and see their condition before they accept."""

from datetime import timedelta

import pytest

from twinledger.client import Code, CustodyKind, LedgerError, LedgerWarning, Permission
from twinledger.client import custody as handing
from twinledger.client import operations as op
from twinledger.core.twins.private import legs
from twinledger.server.services.approvals import conditions

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

DOCK, POLAR, SWIFT = "maker/dock", "polar/driver", "swift/driver"


def refusal(call, *arguments, **options):
    with pytest.raises(LedgerError) as raised:
        call(*arguments, **options)
    return raised.value


def offer(site, by, twin, receiver, **options):
    return site.client(by).custody.hand_over(twin, receiver, **options).approval.number


def accept(site, by, number, **options):
    approvals = site.client(by).approvals
    return approvals.approve(number, approvals.get(number).hash, **options)


def look(site, by, number):
    return site.client(by).approvals.preview(number)


def holder(site, twin):
    return site.client().custody.get(twin).custodian


def test_two_drivers_pass_a_box_on_and_its_owner_stays(site, box):
    pickup, meeting = site.now - timedelta(hours=4), site.now - timedelta(hours=1)
    assert site.client(DOCK).custody.get(box).since_us is None
    assert refusal(site.client(POLAR).custody.get, box).code is Code.TWIN_NOT_FOUND
    number = offer(site, DOCK, box, "polar", at=pickup, note="dock 3")
    assert holder(site, box) == "maker"
    assert accept(site, POLAR, number).executed
    accept(site, SWIFT, offer(site, POLAR, box, "swift", at=meeting), reservation="lid dented")

    custody = site.client(SWIFT).custody.get(box)
    assert (custody.owner, custody.custodian) == ("maker", "swift")
    assert [(it.giver, it.receiver, it.note, it.reservation) for it in custody.entries] == [
        ("maker", "polar", "dock 3", ""),
        ("polar", "swift", "", "lid dented"),
    ]
    assert custody.entries[1].origin.authors == (POLAR, SWIFT)
    assert custody.entries[1].since_us - custody.entries[0].since_us == pytest.approx(
        3 * 3.6e9, 0.01
    )
    assert refusal(site.client(POLAR).twins.get, box).code is Code.TWIN_NOT_FOUND
    assert site.client().custody.get(box, limit=1).earlier == 1
    assert site.client().custody.get(box, before=2).entries == custody.entries[:1]


def test_a_right_for_the_custodian_moves_with_the_box(site, box):
    site.client().access.grant(box, "custodian", [Permission.WRITE], path="reported/door")
    accept(site, POLAR, offer(site, DOCK, box, "polar"))
    site.client(POLAR).twins.update(box, set={"door": "shut"})
    assert (
        refusal(site.client(POLAR).twins.update, box, set={"lot": "x"}).code is Code.ACCESS_DENIED
    )
    assert site.client().access.policy(box).custodian == "polar"
    explained = site.client().access.explain(box, "reported/door", identity=POLAR)
    assert [it.allowed for it in explained.decisions if it.permission is Permission.WRITE] == [True]
    accept(site, SWIFT, offer(site, POLAR, box, "swift"))
    assert refusal(site.client(POLAR).twins.update, box, set={"door": 1}).code is Code.ACCESS_DENIED


def test_a_receiver_sees_what_it_will_as_the_custodian_and_that_an_alarm_is_hidden(site, box):
    maker = site.client()
    for path in ("reported/price", "event/audit"):
        maker.access.revoke(box, "custodian", [Permission.READ], path=path)
    for name, value in (("door", None), ("warm", 9.5), ("warm", 12.0), ("audit", "secret")):
        maker.twins.raise_event(box, name, value)
    maker.twins.close_alarm(box, "door")
    (condition,) = look(site, POLAR, offer(site, "maker", box, "polar")).conditions
    assert [(it.name, it.count, it.value) for it in condition.alarms] == [("warm", 2, 12.0)]
    assert condition.has_hidden_alarms
    assert condition.twin.reported == {"lot": "L1"}
    assert condition.unchecked_before_us is None


def test_a_request_from_a_company_that_does_not_have_the_box_discloses_nothing(site, box):
    site.client().twins.raise_event(box, "warm")
    asking = op.ask_approval([op.hand_over(box, "maker", "swift")], ["member:swift"], "curious")
    number = int(site.client(POLAR).submit(asking).events[0].subject)
    assert look(site, SWIFT, number).conditions == ()
    assert refusal(accept, site, SWIFT, number).code is Code.BAD_HAND_OVER
    assert holder(site, box) == "maker"
    accept(site, POLAR, offer(site, DOCK, box, "polar"), seen=2**62)
    assert holder(site, box) == "polar"


def test_an_alarm_that_opens_between_looking_and_signing_stops_the_receiver(site, box):
    site.client().twins.raise_event(box, "door")
    number = offer(site, DOCK, box, "polar")
    assert refusal(accept, site, POLAR, number).code is Code.ALARM_UNSEEN
    seen = look(site, POLAR, number).alarm_height
    site.client().twins.raise_event(box, "warm", 12.5)
    error = refusal(accept, site, POLAR, number, seen=seen)
    assert (error.code, "open alarm warm" in error.detail) == (Code.ALARM_UNSEEN, True)
    assert site.client().approvals.get(number).unanswered == ["member:polar"]
    seen = look(site, POLAR, number).alarm_height
    site.client().twins.record(box, {"temperature": [(site.now, 5.0)]})
    assert accept(site, POLAR, number, seen=seen).executed


def test_a_sale_warns_of_an_open_alarm_and_stops_only_for_who_says_what_it_saw(site, box):
    site.client().twins.raise_event(box, "warm")
    number = site.client().approvals.ask(op.transfer_twin(box, "polar"), reason="sold").number
    assert refusal(accept, site, "polar", number, seen=0).code is Code.ALARM_UNSEEN
    with pytest.warns(LedgerWarning, match="open alarm warm"):
        assert accept(site, "polar", number).executed
    assert holder(site, box) == "polar"


def test_a_buyer_learns_that_the_thing_stays_with_a_carrier_or_its_seller(site, box, new_twin):
    accept(site, POLAR, offer(site, DOCK, box, "polar"))
    kept, maker = new_twin(), site.client()
    sales = op.transfer_twin(box, "swift"), op.transfer_twin(kept, "swift", keep_custody=True)
    number = maker.approvals.ask(*sales, reason="sold").number
    assert [it.stays_with for it in look(site, SWIFT, number).conditions] == ["polar", "maker"]
    accept(site, SWIFT, number)
    assert (holder(site, box), holder(site, kept)) == ("polar", "maker")


@pytest.mark.parametrize(
    ("order", "value", "is_unsure"),
    [((0, 1), 5.0, False), ((1, 0), 5.0, True), ((0, 1), None, True)],
)
def test_a_receiver_learns_if_the_ledger_may_have_missed_an_alarm(
    site, box, order, value, is_unsure
):
    rule = f'rule {box} for twin "{box}" when telemetry.heat > 8 for 30m then raise warm'
    site.client().rules.add(rule, accept=True)
    trip = [
        (site.now - timedelta(minutes=90 - 10 * it), value if it == 1 else 5.0) for it in range(6)
    ]
    for half in order:
        site.client().twins.record(box, {"heat": trip[3 * half : 3 * half + 3]})
    (condition,) = look(site, POLAR, offer(site, DOCK, box, "polar")).conditions
    assert condition.has_mirror_alarms is is_unsure


def test_a_hand_over_with_both_keys_stops_unless_the_box_is_shown_to_have_no_alarm(site, box):
    def at_once(giver, receiver):
        authors, member = [*map(site.identity, (giver, receiver))], receiver.partition("/")[0]
        return site.client(giver).custody.hand_over(box, member, authors=authors)

    site.client().twins.raise_event(box, "warm")
    error = refusal(at_once, DOCK, POLAR)
    assert (error.code, "open alarm warm" in error.detail) == (Code.ALARM_UNSEEN, True)
    site.client().twins.close_alarm(box, "warm")
    assert at_once(DOCK, POLAR).receipt.committed
    site.client().access.revoke(box, "custodian", [Permission.READ], path="event/audit")
    assert "may not read all" in refusal(at_once, POLAR, SWIFT).detail
    assert holder(site, box) == "polar"


def test_a_hand_over_with_both_keys_stops_if_only_a_mirror_could_know_an_alarm(site, box):
    rule = f'rule {box} for twin "{box}" when telemetry.heat > 8 for 30m in total then raise warm'
    site.client().rules.add(rule, accept=True)
    both = [site.identity(DOCK), site.identity(POLAR)]
    error = refusal(site.client(DOCK).custody.hand_over, box, "polar", authors=both)
    assert "only a mirror knows" in error.detail


def test_an_offer_of_a_reported_custodian_does_not_hold_up_the_owner(site, box):
    accept(site, POLAR, offer(site, DOCK, box, "polar"))
    site.client().custody.report(box, "no answer", lost=False)
    asking = op.ask_approval([op.hand_over(box, "polar", "swift")], ["member:polar:admin"], "hold")
    site.client(POLAR).submit(asking)
    assert site.client().custody.hand_over(box, "maker").receipt.committed


def test_a_draft_of_an_approval_shows_no_condition_to_who_may_not_read_the_box(
    site, box, monkeypatch
):
    site.client().access.revoke(box, f"identity:{DOCK}", [Permission.READ], path="event/audit")
    accept(site, POLAR, offer(site, "maker", box, "polar"))
    site.client().custody.report(box, "no answer", lost=False)
    prepare_hand_over = handing.prepare_hand_over

    async def planned(*arguments):
        """Has the client ask for a draft in which its own member receives the box."""
        record, changes = await prepare_hand_over(*arguments)
        changes[0].hand_over.receiver = "maker"
        return record, changes

    def at_once(name):
        both = [site.identity(name), site.identity(SWIFT)]
        return site.client(name).custody.hand_over(box, "swift", authors=both)

    monkeypatch.setattr(handing, "prepare_hand_over", planned)
    assert "may not read all" in refusal(at_once, DOCK).detail


def test_a_search_that_runs_out_of_time_says_where_it_stopped(site, box, monkeypatch):
    site.client().twins.raise_event(box, "warm")
    last = site.client().twins.update(box, set={"lot": "L2"})
    monkeypatch.setattr(conditions, "SEARCH_SECONDS_MAX", -1.0)
    (condition,) = look(site, POLAR, offer(site, DOCK, box, "polar")).conditions
    assert (condition.alarms, condition.unchecked_before_us) == ((), last.block_time_us)


def test_a_pallet_goes_with_all_that_it_contains_unless_somebody_else_has_a_part(site, new_twin):
    pallet, crate, vial, spare, gone = (new_twin() for _ in range(5))
    links = [(pallet, crate), (crate, vial), (vial, pallet), (pallet, spare), (pallet, gone)]
    relating = [op.relate(whole, "contains", part) for whole, part in links]
    site.client().submit(*relating, op.retire_twin(gone))
    assert refusal(offer, site, DOCK, pallet, "polar").code is Code.PARTS_UNDECIDED
    accept(site, SWIFT, offer(site, DOCK, spare, "swift"))
    error = refusal(offer, site, DOCK, pallet, "polar", with_parts=True)
    assert error.code is Code.NOT_CUSTODIAN
    assert f"{spare}, which {pallet} contains, is with swift" in error.detail

    accept(site, DOCK, offer(site, SWIFT, spare, "maker"))
    early = {"with_parts": True, "at": site.now - timedelta(hours=1)}
    assert refusal(offer, site, DOCK, pallet, "polar", **early).code is Code.BAD_HAND_OVER_TIME
    site.client().twins.unrelate(pallet, "contains", spare)
    number, late = offer(site, DOCK, pallet, "polar", with_parts=True), new_twin()
    site.client().submit(op.relate(pallet, "contains", late), op.raise_event(vial, "broken"))
    preview = look(site, POLAR, number)
    assert preview.conditions[0].parts_left == (late,)
    assert vial in refusal(accept, site, POLAR, number).detail
    accept(site, POLAR, number, seen=preview.alarm_height)
    assert [holder(site, it) for it in (pallet, vial, gone, late)] == [*["polar"] * 3, "maker"]
    error = refusal(offer, site, POLAR, pallet, "swift", with_parts=True)
    assert f"{late}, which {pallet} contains, is with somebody else" in error.detail


def test_a_giver_is_warned_before_a_series_has_no_room_for_further_legs(site, box, monkeypatch):
    site.client().twins.record(box, {"speed": [(site.now, 80.0)]}, readers=["custodian"])
    monkeypatch.setattr(legs, "BINDINGS_MAX", 4)
    with pytest.warns(LedgerWarning, match=f"speed of {box} has room for 3 more legs"):
        number = offer(site, DOCK, box, "polar", with_parts=False)
    assert look(site, POLAR, number).conditions[0].has_mirror_alarms


def test_a_second_offer_waits_until_the_first_is_refused(site, box):
    number = offer(site, DOCK, box, "polar")
    error = refusal(offer, site, DOCK, box, "swift")
    assert (error.code, f"approval {number}" in error.detail) == (Code.HAND_OVER_PENDING, True)
    site.client(POLAR).approvals.decline(number, "no room")
    assert accept(site, SWIFT, offer(site, DOCK, box, "swift")).executed


def test_a_hand_over_that_cannot_take_place_asks_nobody_and_leaves_no_photo(site, box, tmp_path):
    photo = tmp_path / "Dock 3.JPG"
    photo.write_bytes(b"lid")
    accept(site, POLAR, offer(site, DOCK, box, "polar", at=site.now - timedelta(hours=1)))
    before = site.client().twins.get(box).version, len([*site.client().approvals.list()])
    for code, receiver, at in (
        (Code.BAD_HAND_OVER_TIME, "swift", site.now - timedelta(hours=2)),
        (Code.BAD_HAND_OVER_TIME, "swift", site.now + timedelta(minutes=5)),
        (Code.BAD_HAND_OVER, "polar", None),
        (Code.MEMBER_NOT_FOUND, "nobody", None),
    ):
        assert refusal(offer, site, POLAR, box, receiver, at=at, photo=photo).code is code
    assert before == (site.client().twins.get(box).version, len([*site.client().approvals.list()]))
    accept(site, SWIFT, offer(site, POLAR, box, "swift", photo=photo))
    name = site.client(SWIFT).custody.get(box).entries[-1].photo
    for reader in (SWIFT, DOCK):
        copy = tmp_path / reader.replace("/", "-")
        site.client(reader).content.fetch(box, name, copy)
        assert copy.read_bytes() == b"lid"


def test_the_owner_acts_for_a_custodian_only_after_a_report(site, box):
    accept(site, POLAR, offer(site, DOCK, box, "polar"))
    assert refusal(offer, site, DOCK, box, "swift").code is Code.NOT_CUSTODIAN
    by_carrier = refusal(site.client(POLAR).custody.report, box, "gone", lost=True)
    assert by_carrier.code is Code.ACCESS_DENIED
    site.client(DOCK).custody.report(box, "no call back", lost=False)
    assert (holder(site, box), site.client().custody.get(box).report) == ("polar", "unanswered")
    accept(site, SWIFT, offer(site, DOCK, box, "swift"))
    site.client(DOCK).custody.report(box, "not on the truck", lost=True)
    assert site.client(DOCK).custody.hand_over(box, "maker").receipt.committed
    assert [it.kind for it in site.client().custody.get(box).entries[1:]] == [
        *(CustodyKind.UNANSWERED, CustodyKind.TAKE_OVER, CustodyKind.LOST, CustodyKind.TAKE_OVER)
    ]
