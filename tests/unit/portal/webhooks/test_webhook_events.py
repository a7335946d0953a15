"""Which events a webhook gets, in which order, and what they hold."""

import json

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.mirror.carried import handing, reporting
from tests.support.mirror.receiving import status
from tests.support.mirror.rig import restricted
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.approvals import find_approval
from twinledger.portal.access_log import AccessLog
from twinledger.portal.webhooks import delivery, events

pytestmark = pytest.mark.slow


def sell(scene, twin_id):
    judged = scene.run(op.ask_approval([op.transfer_twin(twin_id, "maker")], ["member:maker"], "a"))
    return find_approval(scene.chain.state, int(judged.events[0].subject))


def test_every_kind_of_event_comes_in_the_order_of_the_chain_over_one_connection(either):
    courier = either.courier(after=0)
    either.run(op.create_twin("pack", set={"soh": 80}), op.raise_event("pack", "hot", 71.5))
    either.run(op.close_alarm("pack", "hot", 2, "cooled"))
    either.run(op.approve(1, sell(either, "pack").hash), by=[MAKER])
    assert either.deliver(courier) is None
    assert either.receiver.types == [
        *("proposal.made", "proposal.passed", "twins.updated", "alarm.raised", "twins.updated"),
        *("alarm.closed", "approval.asked", "twins.updated", "approval.answered"),
        *("approval.executed", "twin.transferred"),
    ]
    data = [each.event["data"] for each in either.receiver.posted]
    assert (data[0]["proposal"]["number"], data[0]["status"]) == (1, "passed")
    assert [each["operation"]["operation"] for each in data[2]["updates"]] == [
        "create",
        "raise_event",
    ]
    assert (data[3]["twin"], data[3]["name"], data[3]["value"]) == ("pack", "hot", 71.5)
    assert (data[5]["name"], data[5]["through_version"], data[5]["reason"]) == ("hot", 2, "cooled")
    assert data[6]["sentences"] == ["transfer the twin pack to maker"]
    assert len({each.id for each in either.receiver.posted}) == 11
    assert len({each.port for each in either.receiver.posted}) == 1
    assert (courier.report.height, courier.report.lag) == (either.height, 0)


def test_a_webhook_gets_only_what_its_identity_may_read(either):
    either.run(op.admit_identity("utility/erp", bytes(MAKER.key.public_key), Role.DEVICE))
    either.run(op.create_twin("pack"), *restricted("pack", "erp", "reported/soh", "event/low"))
    either.run(op.create_twin("hidden"), *restricted("hidden", "erp"))
    courier = either.courier(identity="utility/erp")
    either.run(op.update_twin("pack", set={"soh": 79, "price": "classified"}))
    either.run(op.raise_event("pack", "theft", "classified"), op.raise_event("hidden", "low"))
    either.run(op.close_alarm("hidden", "low", 3, "classified"))
    sell(either, "hidden")
    either.run(op.raise_event("pack", "low"))
    either.deliver(courier)
    assert either.receiver.types == ["twins.updated", "twins.updated", "alarm.raised"]
    text = json.dumps([each.event for each in either.receiver.posted])
    assert '"soh"' in text
    assert not any(word in text for word in ("classified", "hidden", "theft", "price"))


def test_kinds_and_twins_filter_updates_alarms_and_approvals(either):
    either.create("pump-1", "pump-2", "valve", "tank")
    filtered = either.courier(events=["alarms", "approvals"], twins=["valve"], prefix="pump-1")
    for twin_id in ("pump-1", "pump-2", "valve", "tank"):
        either.run(op.raise_event(twin_id, "hot"))
        sell(either, twin_id)
    either.deliver(filtered)
    assert either.receiver.types == ["alarm.raised", "approval.asked"] * 2
    data = [each.event["data"] for each in either.receiver.posted]
    assert [it.get("twin") or it["twins"][0] for it in data] == ["pump-1"] * 2 + ["valve"] * 2


def test_the_events_and_their_ids_are_the_same_however_they_are_batched(either, monkeypatch):
    either.create("pack")
    alarms = [op.raise_event("pack", f"hot{number}") for number in range(3)]
    either.mirrored.append(*(either.chain.sign(*alarms[:count]) for count in (3, 1, 2)))
    either.run(op.approve(1, sell(either, "pack").hash), by=[MAKER])
    either.deliver(either.courier(after=0))
    whole = [(each.id, each.event) for each in either.receiver.posted]
    assert len(whole) == 17
    for events_max, examined in ((1, 500), (2, 1), (200, 1)):
        monkeypatch.setattr(delivery, "BATCH_EVENTS_MAX", events_max)
        monkeypatch.setattr(events, "TRANSACTIONS_EXAMINED", examined)
        either.receiver.posted.clear()
        (either.folder / "webhooks" / "erp.json").unlink()
        either.deliver(either.courier(after=0))
        assert [(each.id, each.event) for each in either.receiver.posted] == whole


def test_two_webhooks_give_one_event_different_ids(scene):
    couriers = [scene.courier(name=name) for name in ("one", "two")]
    scene.create("pack")
    for each in couriers:
        scene.deliver(each)
    assert len(scene.receiver.first_copies()) == 2


def erp(scene):
    scene.run(op.admit_identity("utility/erp", bytes(MAKER.key.public_key), Role.OPERATOR))
    return scene.courier(identity="utility/erp")


def test_a_seller_learns_of_the_sale_and_that_events_may_be_missing(either):
    either.create("pack")
    seller = erp(either)
    stranger = either.courier(name="meter", identity="maker/meter", events=["alarms"])
    either.run(op.update_twin("pack", set={"soh": 70}))
    either.run(op.approve(1, sell(either, "pack").hash), by=[MAKER])
    sold_at = either.height
    either.run(op.transfer_twin("pack", "utility"), by=[MAKER, UTILITY])
    either.run(op.create_twin("other"))
    either.deliver(stranger)
    assert [each.event["data"]["new_owner"] for each in either.receiver.posted] == ["utility"]
    either.run(op.transfer_twin("pack", "maker"), by=[UTILITY, MAKER])
    either.receiver.posted.clear()
    either.deliver(seller)
    assert either.receiver.types == ["twin.transferred", "twins.updated", "twin.transferred"]
    assert either.receiver.posted[0].event["data"] == {
        "twin": "pack",
        "new_owner": "maker",
        "version": 3,
        "cursor": f"{sold_at}:0",
        "approval": 1,
        "events_may_be_missing": True,
    }
    either.stop(seller)
    assert [each["reason"] for each in either.command("list")] == ["its twin was transferred"]


def test_a_carrier_learns_of_the_hand_over_that_ends_its_right_to_read(scene):
    scene.mirrored.upgrade(3)
    scene.run(op.create_twin("box"), op.create_twin("hidden"), by=[MAKER])
    blind = op.rule("custodian:operator", [Permission.READ], effect=Effect.REVOKE)
    scene.run(op.put_rule("hidden", blind), by=[MAKER])
    carrier, both = erp(scene), [MAKER, UTILITY]
    scene.run(*(handing(it, "maker", "utility") for it in ("box", "hidden")), by=both)
    scene.run(reporting("box", "utility"), by=[MAKER])
    scene.deliver(carrier)
    assert scene.receiver.types == [
        *("twins.updated", "twin.handed_over", "twins.updated", "twin.custody_reported")
    ]
    scene.receiver.posted.clear()
    scene.run(op.update_twin("box", set={"heat": 9}), by=[MAKER])
    scene.run(*(handing(it, "utility", "maker", note="dry") for it in ("box", "hidden")), by=both)
    scene.deliver(carrier)
    (event,) = (each.event for each in scene.receiver.posted)
    assert event["type"] == "twin.handed_over"
    wanted = {"twin": "box", "receiver": "maker", "note": "dry", "events_may_be_missing": True}
    assert wanted.items() <= event["data"].items()
    scene.stop(carrier)
    assert [each["reason"] for each in scene.command("list")] == ["its twin was transferred"]


def test_a_buyer_can_neither_hide_a_sale_nor_show_one_that_was_hidden(either):
    either.create("pack", "hidden", "still-hidden")
    either.run(*restricted("hidden", "erp"), *restricted("still-hidden", "erp"))
    seller = erp(either)
    transfers = [op.transfer_twin(each, "maker") for each in ("pack", "hidden", "still-hidden")]
    either.run(*transfers, by=[UTILITY, MAKER])
    either.run(
        op.put_rule("pack", op.rule("member:utility", [Permission.READ], effect=Effect.REVOKE)),
        op.delete_rule("hidden", "identity:utility/erp", effect=Effect.REVOKE),
        by=[MAKER],
    )
    either.deliver(seller)
    assert [each.event["data"]["twin"] for each in either.receiver.posted] == ["pack"]


def test_a_large_transaction_comes_in_pieces_whose_ids_outlast_a_restart(scene, monkeypatch):
    monkeypatch.setattr(events, "EVENT_BYTES_MAX", 10_000)
    scene.create("pack")
    courier, start = scene.courier(), scene.height
    sizes = (500, 500, 500, 2000, 500)
    scene.run(*(op.update_twin("pack", set={"note": "\x01" * size}) for size in sizes))
    scene.receiver.replies += [status(204), status(503)]
    scene.deliver(courier)
    scene.stop(courier)
    scene.deliver(scene.courier())
    first, refused, again, too_large, last = scene.receiver.posted
    assert (refused.id, len(scene.receiver.first_copies())) == (again.id, 4)
    pieces = [each.event["data"] for each in (first, again, last)]
    assert [[it["version"] for it in each["updates"]] for each in pieces] == [[2, 3], [4], [6]]
    assert (pieces[0]["cursor"], pieces[2]["cursor"]) == (f"{start}:4294967295", f"{start + 1}:0")
    assert too_large.event["type"] == "too_large"
    assert too_large.event["data"] == {"type": "twins.updated", "twin": "pack", "version": 5}
    assert max(int(each.headers["content-length"]) for each in scene.receiver.posted) <= 10_000


def test_an_event_that_the_receiver_did_not_accept_is_in_the_log_of_access(scene, tmp_path):
    with AccessLog(tmp_path / "access.jsonl"):
        courier = scene.courier()
        scene.create("pack")
        scene.receiver.replies.append(status(500))
        scene.deliver(courier)
        scene.stop(courier)
    line = json.loads((tmp_path / "access.jsonl").read_text())
    assert (line["events"], line["unaccepted"], line["height"]) == (0, 1, scene.height)
