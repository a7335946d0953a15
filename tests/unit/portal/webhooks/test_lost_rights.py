"""Events that a webhook's identity could read at their block, and cannot when they are sent."""

import json

import pytest

from tests.support.execution.chain import MAKER, SECOND_US
from tests.support.mirror.rig import restricted
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.mirror.database.schema import version_ranges
from twinledger.portal.webhooks import cursors, lost_rights

pytestmark = pytest.mark.slow

METER = "identity:maker/meter"


def erp(scene, **entry):
    scene.run(op.admit_identity("utility/erp", bytes(MAKER.key.public_key), Role.OPERATOR))
    scene.create("secret", "open")
    usual = {"events": ["alarms"], "skip_unreadable": True}
    return scene.courier(identity="utility/erp", after=scene.height, **usual | entry)


def names(scene):
    return [it.event["data"].get("name", it.event["type"]) for it in scene.receiver.accepted]


def reasons(scene, courier):
    scene.stop(courier)
    return [(each["reason"], each["events"]) for each in scene.command("list")]


def held(scene):
    """Returns a webhook with the default settings that has stopped before the alarm `leak`."""
    courier = erp(scene, skip_unreadable=None)
    scene.run(op.raise_event("open", "first"))
    scene.run(op.raise_event("open", "beside"), op.raise_event("secret", "leak"))
    scene.run(*restricted("secret", "erp"), op.raise_event("open", "last"))
    assert scene.insist(courier)
    assert (names(scene), courier.report.set_aside) == (["first"], 0)
    return courier


def test_a_webhook_stops_before_a_lost_event_and_goes_on_in_order_when_the_right_returns(scene):
    courier = held(scene)
    assert "utility/erp may no longer read. Grant the right again" in courier.report.problem
    assert "twinledger mirror webhook resume erp --dir" in courier.report.problem
    scene.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    assert scene.deliver(courier) is None
    assert (names(scene), courier.report.problem) == (["first", "beside", "leak", "last"], None)
    scene.stop(courier)
    assert not scene.command("resume", "erp")["resumed"]


def test_resuming_sets_aside_what_is_lost_so_far_and_a_later_loss_stops_it_again(scene):
    courier = held(scene)
    assert scene.command("resume", "erp")["resumed"]
    assert scene.deliver(courier) is None
    assert names(scene) == ["first", "beside", "events.skipped", "last"]
    assert courier.report.set_aside == 1
    scene.run(op.raise_event("open", "later"))
    scene.run(*restricted("open", "erp"))
    assert scene.insist(courier)
    assert (len(names(scene)), courier.report.set_aside) == (4, 1)


def test_one_notice_that_names_nothing_stands_for_them_and_they_can_be_sent_again(either):
    courier = erp(either)
    either.run(op.raise_event("open", "first"))
    either.run(op.raise_event("secret", "leak"))
    first_lost = either.height
    either.run(op.raise_event("secret", "fire"))
    either.run(*restricted("secret", "erp"))
    either.run(op.raise_event("secret", "never"), op.raise_event("open", "last"))
    assert either.deliver(courier) is None
    assert names(either) == ["first", "events.skipped", "last"]
    notice = either.receiver.posted[1].event
    assert notice["data"] == {"from_height": first_lost, "through_height": either.height}
    assert reasons(either, courier) == [("no longer readable", 2)]
    either.command("resend", "erp")
    either.deliver(courier)
    assert reasons(either, courier) == [("no longer readable", 2)]
    assert "secret" not in json.dumps([each.event for each in either.receiver.posted])
    either.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    either.command("resend", "erp")
    either.deliver(courier)
    assert (names(either)[-2:], reasons(either, courier)) == (["leak", "fire"], [])


def test_no_notice_comes_for_events_that_the_identity_never_could_read(either):
    either.run(op.create_twin("pump", model="Pump"), op.create_twin("tank"))
    courier = either.courier(identity="maker/meter")
    either.run(op.raise_event("pump", "leak"), op.raise_event("tank", "leak"))
    either.run(op.ask_approval([op.transfer_twin("tank", "maker")], ["member:maker"], "a"))
    either.run(op.put_rule("tank", op.rule("identity:maker/other", [Permission.READ])))
    either.run(op.put_fleet_rule("Pump", op.rule("identity:maker/other", [Permission.READ])))
    either.deliver(courier)
    assert (either.receiver.posted, courier.report.set_aside) == ([], 0)


def test_no_notice_comes_for_events_that_the_webhook_does_not_ask_for(scene):
    courier = erp(scene, twins=["open"])
    scene.run(op.raise_event("secret", "leak"), op.update_twin("open", set={"flow": 1}))
    scene.run(*restricted("secret", "erp"), *restricted("open", "erp"))
    scene.deliver(courier)
    assert (scene.receiver.posted, courier.report.set_aside) == ([], 0)


@pytest.mark.parametrize("end", ["expiry", "fleet expiry", "deletion", "fleet deletion"])
def test_every_end_of_another_members_grant_is_noticed_and_stops_nothing(either, end):
    either.run(op.create_twin("pump", model="Pump"))
    expires_us = either.now_us() + 60 * SECOND_US
    grant = op.rule(METER, [Permission.READ], expires_at=Timestamp(expires_us))
    either.run(op.put_fleet_rule("Pump", grant) if "fleet" in end else op.put_rule("pump", grant))
    either.create("other")
    clock = {"now_us": lambda: expires_us + 1} if "expiry" in end else {}
    courier = either.courier(
        identity="maker/meter",
        events=["alarms"],
        after=either.height,
        mirror=clock,
    )
    either.run(op.raise_event("pump", "leak"))
    if end == "deletion":
        either.run(op.delete_rule("pump", METER))
    elif end == "fleet deletion":
        either.run(op.delete_fleet_rule("Pump", METER))
    either.deliver(courier)
    assert names(either) == ["events.skipped"]


@pytest.mark.parametrize(("order", "expected"), [(1, ["events.skipped"]), (-1, [])])
def test_within_a_block_only_an_event_before_the_revocation_counts(either, order, expected):
    courier, sign = erp(either), either.chain.sign
    transactions = [sign(op.raise_event("secret", "leak")), sign(*restricted("secret", "erp"))]
    either.mirrored.append(*transactions[::order])
    either.deliver(courier)
    assert (names(either), courier.report.set_aside) == (expected, len(expected))


def test_an_event_that_has_lost_a_part_comes_whole_under_another_id(scene):
    courier = erp(scene, events=["updates"])
    scene.run(op.update_twin("secret", set={"flow": 1, "price": 2}))
    rule = op.rule(
        "identity:utility/erp", [Permission.READ], path="reported/price", effect=Effect.REVOKE
    )
    scene.run(op.put_rule("secret", rule))
    scene.deliver(courier)
    assert names(scene)[:2] == ["twins.updated", "events.skipped"]
    scene.stop(courier)
    scene.run(op.delete_rule("secret", rule.subject, path=rule.path, effect=Effect.REVOKE))
    scene.deliver(courier)
    scene.command("resend", "erp")
    scene.deliver(courier)
    partial, *_, whole = (json.dumps(each) for each in scene.receiver.first_copies())
    assert ("flow" in partial, "price" in partial, "price" in whole) == (True, False, True)
    assert "flow" in whole


def refuse_both(scene, twins=("secret", "open")):
    """Sets aside one event with an update of each twin."""
    scene.receiver.decide = lambda it: 400 if "poison" in json.dumps(it.event) else 204
    scene.run(*(op.update_twin(each, set={"note": "poison"}) for each in twins))
    scene.run(op.update_twin("open", set={"note": "fine"}))


def resend(scene, courier):
    """Returns the twins or types that arrive, and what is left on the list."""
    scene.receiver.decide = lambda _: 204
    scene.stop(courier)
    scene.receiver.accepted.clear()
    scene.command("resend", "erp")
    scene.deliver(courier)
    events = [each.event for each in scene.receiver.accepted]
    parts = [it for each in events for it in each["data"].get("updates", [each["data"] | each])]
    return [it.get("twin") or it["type"] for it in parts], reasons(scene, courier)


@pytest.mark.parametrize("twins", [("secret", "open"), ("open", "secret")])
def test_a_refused_event_that_has_lost_a_part_since_stays_on_the_list(either, twins):
    courier = erp(either, events=["updates"])
    refuse_both(either, twins)
    either.insist(courier)
    either.run(*restricted("secret", "erp"))
    either.deliver(courier)
    arrived, left = resend(either, courier)
    assert (arrived, left[0]) == (["open", "events.skipped"], ("no longer readable", 1))
    either.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    either.deliver(courier)
    arrived, left = resend(either, courier)
    assert (arrived[:2], left) == ([*twins], [])


def test_a_part_that_was_readable_only_when_it_was_refused_is_missed_too(scene):
    courier = erp(scene, events=["updates"])
    scene.run(*restricted("secret", "erp"))
    scene.deliver(courier)
    refuse_both(scene)
    scene.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    scene.insist(courier)
    scene.run(*restricted("secret", "erp"))
    scene.deliver(courier)
    assert resend(scene, courier) == (["open", "events.skipped"], [("no longer readable", 1)])


def test_such_a_part_is_missed_also_in_the_last_entry_of_a_full_list(scene, monkeypatch):
    monkeypatch.setattr(cursors, "ENTRIES_MAX", 1)
    courier = erp(scene, events=["updates"])
    scene.run(*restricted("secret", "erp"))
    scene.deliver(courier)
    refuse_both(scene, ["open"])
    scene.insist(courier)
    refuse_both(scene)
    scene.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    scene.insist(courier)
    scene.run(*restricted("secret", "erp"))
    scene.deliver(courier)
    arrived, left = resend(scene, courier)
    assert "secret" not in arrived
    assert [reason for reason, _ in left] == ["perhaps no longer readable"]


def test_a_refused_alarm_leaves_the_list_whatever_else_its_transaction_has_lost(scene):
    courier = erp(scene)
    scene.receiver.decide = lambda it: 400 if "poison" in json.dumps(it.event) else 204
    scene.run(op.raise_event("open", "poison"), op.raise_event("secret", "leak"))
    scene.insist(courier)
    scene.run(*restricted("secret", "erp"))
    assert resend(scene, courier) == (["open"], [])


def test_an_entry_stays_under_another_identity_until_one_can_read_it(either):
    courier = erp(either)
    either.run(op.raise_event("secret", "leak"))
    either.run(*restricted("secret", "erp"))
    either.deliver(courier)
    either.stop(courier)
    other = either.courier(identity="maker/meter", events=["alarms"])
    assert resend(either, other) == (["events.skipped"], [("its owner withdrew the right", 1)])
    assert resend(either, either.courier(events=["alarms"])) == (["secret"], [])


def test_an_event_that_was_passed_over_is_listed_even_if_the_right_returns_at_once(scene):
    courier = erp(scene)
    scene.receiver.decide = lambda it: 503 if it.event["data"].get("name") == "last" else 204
    alarms = (("secret", "leak"), ("open", "first"), ("open", "last"))
    scene.run(*(op.raise_event(*each) for each in alarms))
    scene.run(*restricted("secret", "erp"))
    assert scene.deliver(courier)
    scene.stop(courier)
    scene.run(op.delete_rule("secret", "identity:utility/erp", effect=Effect.REVOKE))
    scene.receiver.decide = lambda _: 204
    courier = scene.courier(identity="utility/erp", events=["alarms"], skip_unreadable=True)
    scene.deliver(courier)
    assert names(scene) == ["first", "last", "events.skipped"]
    assert resend(scene, courier) == (["secret", "open", "open"], [])


def test_a_lost_approval_is_noticed(either):
    courier = erp(either, events=["approvals"])
    either.run(op.ask_approval([op.update_twin("secret", set={"a": 1})], ["member:maker"], "a"))
    either.run(*restricted("secret", "erp"))
    either.deliver(courier)
    assert names(either) == ["events.skipped"]


def test_a_receiver_that_fails_on_the_notice_still_gets_the_next_alarm(scene):
    courier = erp(scene)
    scene.receiver.decide = lambda it: 500 if it.event["type"] == "events.skipped" else 204
    scene.run(op.raise_event("secret", "leak"))
    scene.run(*restricted("secret", "erp"), op.raise_event("open", "last"))
    assert scene.insist(courier) is None
    assert (names(scene), reasons(scene, courier)) == (["last"], [("no longer readable", 1)])


def test_without_the_past_rights_only_the_operator_is_told(scene):
    courier = erp(scene)
    scene.run(op.raise_event("secret", "leak"))
    scene.run(*restricted("secret", "erp"), op.raise_event("open", "last"))
    with scene.mirrored.writer._transaction() as connection:
        connection.execute(version_ranges.update().values(first_height=scene.height))
    scene.deliver(courier)
    assert names(scene) == ["last"]
    assert reasons(scene, courier) == [("perhaps no longer readable", 1)]


def test_a_transaction_that_takes_too_long_to_judge_holds_up_nothing(scene, monkeypatch):
    monkeypatch.setattr(lost_rights, "TRANSACTION_S_MAX", -1)
    courier = erp(scene)
    scene.run(op.raise_event("secret", "leak"))
    scene.run(*restricted("secret", "erp"))
    scene.run(op.raise_event("open", "last"))
    scene.deliver(courier)
    assert (names(scene), courier.report.set_aside) == (["last"], 1)


@pytest.mark.parametrize(("limit", "value"), [("UPDATES_EXAMINED", 1), ("BATCH_S_MAX", -1)])
def test_a_batch_examines_few_hidden_updates_and_misses_none(scene, monkeypatch, limit, value):
    monkeypatch.setattr(lost_rights, limit, value)
    courier, sign = erp(scene), scene.chain.sign
    twins = ["secret", "secret", "open"] * 2
    scene.mirrored.append(*(sign(op.raise_event(it, f"e{n}")) for n, it in enumerate(twins)))
    scene.run(*restricted("secret", "erp"))
    assert scene.runner.run(courier.step()) == 0
    assert courier.report.set_aside == 1
    scene.deliver(courier)
    assert names(scene) == ["events.skipped", "e2", "e5"]
    assert reasons(scene, courier) == [("no longer readable", 4)]
