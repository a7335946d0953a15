"""Receivers that refuse an event, or all of them, and the operator's commands for what is left."""

import json
from dataclasses import replace

import pytest

from tests.support.cli.commands import invoke
from tests.support.cli.user import User
from tests.support.mirror.receiving import status
from twinledger.client import operations as op
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.portal.webhooks import cursors, delivery, orders

pytestmark = pytest.mark.slow


def refusing(scene, number, *words):
    """Lets the receiver answer `number` to each event with one of these words, or to all."""
    scene.receiver.decide = lambda it: (
        number if not words or any(word in json.dumps(it.event) for word in words) else 204
    )


def taking_up_to(scene, size):
    scene.receiver.decide = lambda it: 413 if int(it.headers["content-length"]) > size else 204


def mend(scene):
    scene.receiver.decide = lambda _: 204


def accepted(scene):
    events = (each.event for each in scene.receiver.accepted)
    return [it["data"].get("name") or it["data"]["updates"][0]["twin"] for it in events]


@pytest.mark.parametrize("number", [400, 409, 422])
def test_an_event_that_is_refused_for_good_is_set_aside_and_can_be_sent_again(
    scene, number, caplog
):
    courier = scene.courier()
    refusing(scene, number, "poison")
    scene.create("a", "poison", "b", "c")
    assert scene.insist(courier) is None
    assert accepted(scene) == ["a", "b", "c"]
    assert (courier.report.set_aside, courier.report.lag, courier.report.problem) == (1, 0, None)
    assert f"erp sets aside entry 1, of block {scene.height - 2}: answered {number}" in caplog.text
    scene.stop(courier)
    scene.deliver(courier := scene.courier())
    (entry,) = scene.command("list")
    assert (entry["number"], entry["type"], entry["twin"]) == (1, "twins.updated", "poison")
    assert scene.command("resend", "erp") == {"webhook": "erp", "entries": [1]}
    assert scene.deliver(courier) is None
    scene.stop(courier)
    assert scene.command("list") == [entry]
    mend(scene)
    scene.command("resend", "erp", "1")
    scene.deliver(courier := scene.courier())
    assert (accepted(scene), courier.report.set_aside) == (["a", "b", "c", "poison"], 0)
    assert len(scene.receiver.first_copies()) == 4


@pytest.mark.parametrize("number", [401, 403, 404, 408, 429, 500, 503])
def test_a_status_about_the_receiver_lets_no_event_pass_another(scene, number):
    courier = scene.courier()
    refusing(scene, number, "first")
    scene.create("first", "second")
    assert scene.insist(courier)
    assert ({*scene.twins()}, courier.report.set_aside) == ({"first"}, 0)


@pytest.mark.parametrize("number", [400, 413])
def test_a_receiver_that_refuses_everything_gets_it_all_in_order_once_it_is_mended(scene, number):
    courier, names = scene.courier(), [f"pump-{each}" for each in range(12)]
    refusing(scene, number)
    scene.create(*names)
    assert 0 < scene.insist(courier, rounds=10) <= delivery.OFFER_S_MAX
    assert names[-1] in scene.twins()
    assert f"answered {number}" in courier.report.problem
    mend(scene)
    assert scene.deliver(courier) is None
    assert (accepted(scene), courier.report.set_aside) == (names, 0)


def levels(scene):
    """Returns the versions in the order in which a receiver that skips repeats processes them."""
    events = {each.id: each.event for each in scene.receiver.accepted}.values()
    return [it["version"] for each in events for it in each["data"]["updates"]]


def backlog(scene):
    scene.create("tank")
    courier = scene.courier(events=["updates"])
    for level in range(6):
        scene.run(op.update_twin("tank", set={"level": level}))
    return courier


@pytest.mark.parametrize("rounds", [3, 4, 7, 12])
def test_a_broken_receiver_is_offered_one_event_a_pause_and_so_keeps_the_order(scene, rounds):
    courier = backlog(scene)
    refusing(scene, 400)
    for _ in range(rounds):
        before = len(scene.receiver.posted)
        assert scene.runner.run(courier.step()) > 0
        assert len(scene.receiver.posted) - before <= 2
    mend(scene)
    assert (scene.deliver(courier), levels(scene)) == (None, [2, 3, 4, 5, 6, 7])


def test_a_receiver_that_is_mended_just_before_an_offer_ends_on_no_stale_value(scene):
    courier = backlog(scene)
    scene.receiver.replies += [status(400)] * 11
    assert scene.insist(courier) is None
    assert (levels(scene), courier.report.set_aside) == ([7, 2, 3, 4, 5, 6, 7], 0)


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("taken", [1, 2, 6])
def test_a_restart_after_an_early_event_ends_on_no_stale_value(scene, taken, is_killed):
    courier = backlog(scene)
    scene.receiver.replies += [status(400)] * 11
    scene.receiver.decide = lambda _: 204 if len(scene.receiver.accepted) < taken else 503
    scene.insist(courier)
    assert levels(scene) == [7, 2, 3, 4, 5, 6][:taken]
    if not is_killed:
        scene.stop(courier)
    mend(scene)
    assert scene.deliver(scene.courier(events=["updates"])) is None
    assert levels(scene) == [7, 2, 3, 4, 5, 6, 7]


def test_an_offer_that_was_refused_keeps_its_id(scene):
    courier = backlog(scene)
    scene.receiver.replies += [status(400)] * 4
    assert scene.insist(courier) is None
    assert len(scene.receiver.first_copies()) == 6


def test_an_early_event_is_stored_in_a_format_that_release_1_1_0_refuses(scene):
    courier = backlog(scene)
    scene.receiver.replies += [*[status(400)] * 3, status(504)]
    scene.insist(courier, rounds=3)
    assert cursors.load(scene.folder / "webhooks" / "erp.json").format >= 2


def test_an_early_update_comes_again_although_an_alarm_came_early_too(scene):
    courier = scene.courier()
    scene.create("pump")
    scene.run(op.raise_event("pump", "leak"))
    scene.receiver.replies += [status(each) for each in (400, 400, 400, 504, 400, 204)]
    assert scene.insist(courier) is None
    early, again = scene.receiver.posted[3], scene.receiver.posted[-1]
    assert (again.event, again.id == early.id) == (early.event, False)


def test_a_kill_during_an_offer_ends_on_no_stale_value(scene):
    courier, file, stored = backlog(scene), scene.folder / "webhooks" / "erp.json", []
    scene.receiver.replies += [status(400)] * 11
    scene.receiver.decide = lambda _: stored.append(file.read_bytes()) or 204
    while not stored:
        scene.runner.run(courier.step())
    file.write_bytes(stored[0])
    assert scene.deliver(scene.courier(events=["updates"])) is None
    assert levels(scene) == [7, 2, 3, 4, 5, 6, 7]


def test_an_offer_that_is_processed_behind_a_proxy_s_timeout_ends_on_no_stale_value(scene):
    def process_too_slowly(handler):
        scene.receiver.accepted.append(scene.receiver.posted[-1])
        status(504)(handler)

    courier = backlog(scene)
    scene.receiver.replies += [*[status(400)] * 11, process_too_slowly]
    assert scene.insist(courier) is None
    assert levels(scene) == [7, 2, 3, 4, 5, 6, 7]


def test_a_repeat_that_is_refused_is_set_aside_and_keeps_its_new_id(scene):
    courier = backlog(scene)
    scene.receiver.replies += [status(400)] * 11
    scene.receiver.decide = lambda it: (
        400 if len(scene.receiver.accepted) >= 6 and "tank" in json.dumps(it.event) else 204
    )
    assert scene.insist(courier)
    scene.create("other")
    assert (scene.insist(courier), courier.report.set_aside) == (None, 1)
    scene.stop(courier)
    mend(scene)
    scene.command("resend", "erp")
    scene.deliver(scene.courier(events=["updates"]))
    assert levels(scene) == [7, 2, 3, 4, 5, 6, 1, 7]


def test_a_kill_sends_no_event_that_was_set_aside_after_its_successors(scene):
    scene.create("tank")
    courier = scene.courier()
    taking_up_to(scene, 5_000)
    for note in ("x" * 6_000, "small"):
        scene.run(op.update_twin("tank", set={"note": note}))
    scene.deliver(courier)
    mend(scene)
    scene.receiver.accepted.clear()
    scene.deliver(courier := scene.courier())
    assert (levels(scene), courier.report.set_aside) == ([3], 1)


def test_an_early_event_among_those_that_a_kill_repeats_ends_on_no_stale_value(scene):
    scene.deliver(backlog(scene))
    scene.receiver.replies += [status(400)] * 3
    assert scene.insist(scene.courier(events=["updates"])) is None
    assert levels(scene) == [2, 3, 4, 5, 6, 7, 3, 4, 5, 6, 7]


def test_an_alarm_gets_past_a_long_backlog_of_refused_updates_in_a_few_rounds(scene):
    scene.create("pump")
    courier = scene.courier()
    refusing(scene, 400, "twins.updated")
    scene.create(*(f"valve-{each}" for each in range(20)))
    scene.run(op.raise_event("pump", "leak"))
    assert (scene.insist(courier), accepted(scene)) == (None, ["leak"])


@pytest.mark.parametrize("hindrance", ["refused alarms", "many of them", "an outage", "a 503"])
def test_an_alarm_gets_past_a_backlog_also_if_the_first_leap_fails(scene, hindrance):
    scene.create("pump")
    courier = scene.courier()
    scene.create(*(f"valve-{each}" for each in range(20)))
    names = {"refused alarms": ["bad", "fire", "bad"], "many of them": ["bad"] * 9 + ["fire"]}
    scene.run(*(op.raise_event("pump", each) for each in names.get(hindrance, ["fire"])))
    statuses = {"an outage": [400, 400], "a 503": [503]}.get(hindrance, [])
    scene.receiver.decide = lambda it: (
        400 if it.event["data"].get("name") != "fire" else statuses.pop() if statuses else 204
    )
    pauses_s = [scene.deliver(courier) or 0 for _ in range(15)]
    assert accepted(scene) == ["fire"]
    assert max(pauses_s) <= delivery.OFFER_S_MAX


def test_alarms_behind_a_long_backlog_come_once_and_in_order(scene):
    scene.create("pump")
    courier = scene.courier()
    refusing(scene, 400, "twins.updated")
    scene.create(*(f"valve-{each}" for each in range(8)))
    for name in ("leak", "fire"):
        scene.run(op.raise_event("pump", name))
    assert (scene.insist(courier), accepted(scene)) == (None, ["leak", "fire"])


@pytest.mark.parametrize(("size", "types"), [(900, {"twins.updated"}), (4_000, {"too_large"})])
def test_a_refused_event_holds_up_no_later_ones_that_are_too_large(scene, size, types):
    scene.create("a", "b", "c")
    courier = scene.courier(events=["updates"])
    scene.receiver.decide = lambda it: (
        413
        if int(it.headers["content-length"]) > 3_000
        else 400
        if "poison" in json.dumps(it.event)
        else 204
    )
    scene.run(op.update_twin("a", set={"note": "poison"}))
    scene.run(*(op.update_twin(each, set={"note": "x" * size}) for each in "abc"))
    assert scene.insist(courier) is None
    events = {each.id: each.event for each in scene.receiver.accepted}.values()
    assert {each["type"] for each in events} == types
    named = [it["twin"] for each in events for it in each["data"].get("updates", [each["data"]])]
    assert (named, courier.report.set_aside) == (["a", "b", "c"], 1 if size == 900 else 4)


def test_a_refusal_that_passes_changes_no_order(scene):
    courier = scene.courier()
    scene.create("a", "b")
    scene.receiver.replies += [status(400), status(503), status(400)]
    scene.insist(courier)
    assert scene.twins() == ["a", "a", "a", "a", "b"]


def test_events_that_a_broken_receiver_refused_behind_a_bad_one_are_offered_again(scene):
    courier = scene.courier()
    refusing(scene, 400)
    scene.create("poison", "a", "b")
    scene.insist(courier, rounds=4)
    refusing(scene, 400, "poison")
    assert scene.insist(courier) is None
    assert (accepted(scene), courier.report.set_aside) == (["a", "b"], 1)


def test_a_full_list_neither_grows_nor_holds_up_an_alarm_nor_loses_an_event(scene, monkeypatch):
    monkeypatch.setattr(cursors, "ENTRIES_MAX", 3)
    monkeypatch.setattr(delivery, "BATCH_EVENTS_MAX", 2)
    scene.create("pump")
    courier, names = scene.courier(), [f"valve-{each}" for each in range(5)]
    refusing(scene, 400, "twins.updated")
    scene.create(*names)
    for name in ("leak", "fire"):
        scene.run(op.raise_event("pump", name))
    assert scene.insist(courier) is None
    assert accepted(scene) == ["leak", "fire"]
    scene.stop(courier)
    assert [each["events"] for each in scene.command("list", "erp")] == [1, 1, 5]
    mend(scene)
    scene.command("resend", "erp")
    scene.deliver(courier := scene.courier())
    assert accepted(scene)[2:] == [*names, "pump", "leak", "pump"]
    assert (len(scene.receiver.first_copies()), courier.report.set_aside) == (9, 0)


def test_a_transaction_that_is_too_large_is_split_and_a_kill_changes_no_id(scene):
    scene.create("pack")
    courier = scene.courier()
    taking_up_to(scene, 5_000)
    scene.run(*(op.update_twin("pack", set={"note": f"{each:900}"}) for each in range(12)))
    assert scene.deliver(courier) is None
    pieces = [(each.id, each.event) for each in scene.receiver.accepted]
    versions = [it["version"] for _, event in pieces for it in event["data"]["updates"]]
    assert (versions, courier.report.set_aside) == ([*range(2, 14)], 0)
    assert 2 < len(pieces) < 12
    refused = {each.id for each in scene.receiver.posted if each not in scene.receiver.accepted}
    assert refused.isdisjoint(dict(pieces))
    scene.receiver.accepted.clear()
    mend(scene)
    scene.deliver(scene.courier())  # the first has not stored its position
    assert [(each.id, each.event) for each in scene.receiver.accepted] == pieces


def test_one_update_that_is_too_large_is_named_and_set_aside(scene):
    scene.create("pack")
    courier = scene.courier()
    taking_up_to(scene, 5_000)
    notes = ("small", "x" * 6_000, "small again")
    scene.run(*(op.update_twin("pack", set={"note": each}) for each in notes))
    scene.run(op.raise_event("pack", "leak"))
    assert scene.deliver(courier) is None
    events = [each.event for each in scene.receiver.accepted]
    assert [each["type"] for each in events] == [
        *("twins.updated", "too_large", "twins.updated", "twins.updated", "alarm.raised")
    ]
    assert events[1]["data"] == {"type": "twins.updated", "twin": "pack", "version": 3}
    scene.stop(courier)
    mend(scene)
    scene.command("resend", "erp")
    scene.deliver(scene.courier())
    assert [it["version"] for it in scene.receiver.accepted[-1].event["data"]["updates"]] == [3]
    assert len({each.id for each in scene.receiver.accepted}) == 6


def test_410_stops_a_webhook_over_a_restart_until_it_is_resumed_or_moved(scene, caplog):
    scene.create("before")
    first = scene.courier()
    scene.create("a")
    scene.receiver.replies += [status(410), status(410)]
    for courier in (first, scene.courier()):  # the second is after a kill
        scene.insist(courier)
        assert courier.report.stopped
        assert courier.report.problem.startswith("410 Gone has stopped it")
    assert scene.twins() == ["a"]
    assert "resumes erp" in User().follow(Step.RESUME_WEBHOOK, caplog.text)
    scene.insist(courier)
    assert (scene.twins(), courier.report.stopped) == (["a", "a"], True)
    assert scene.deliver(moved := scene.courier(url=f"{scene.receiver.url}/new")) is None
    assert (accepted(scene), moved.report.stopped, moved.report.problem) == (["a"], False, None)
    assert not scene.command("resume", "erp")["resumed"]


@pytest.fixture
def listed(scene):
    """A scene whose stopped webhook has set aside two events."""
    courier = scene.courier()
    refusing(scene, 400, "poison")
    scene.create("poison-1", "poison-2", "a")
    scene.insist(courier)
    scene.stop(courier)
    mend(scene)
    return scene


def test_entries_outlast_a_new_after_and_a_receiver_that_is_down(listed):
    listed.command("resend", "erp")
    listed.receiver.replies.append(status(503))
    courier = listed.courier(after=listed.height)
    assert listed.deliver(courier) is None
    listed.stop(courier)
    assert [each["reason"] for each in listed.command("list")] == ["answered 503"] * 2
    assert accepted(listed) == ["a"]


def test_an_entry_that_has_nothing_to_send_stays_until_it_is_discarded(listed):
    listed.command("resend", "erp")
    listed.deliver(courier := listed.courier(events=["alarms"]))
    assert courier.report.set_aside == 2
    listed.command("discard", "erp", "2")
    listed.deliver(courier)
    assert [each["twin"] for each in listed.command("list")] == ["poison-1"]
    listed.command("discard", "erp", "--all")
    listed.deliver(courier)
    assert (listed.command("list"), accepted(listed)) == ([], ["a"])


def test_an_entry_that_a_new_filter_would_cut_stays_whole(scene):
    scene.create("a", "b")
    courier = scene.courier()
    refusing(scene, 400, "poison")
    scene.run(*(op.update_twin(each, set={"note": "poison"}) for each in "ab"))
    scene.create("c")
    scene.insist(courier)
    scene.stop(courier)
    mend(scene)
    for twins, left in ((["a"], ["no longer asked for"]), (["a", "b"], [])):
        scene.command("resend", "erp")
        scene.deliver(courier := scene.courier(twins=twins))
        scene.stop(courier)
        assert [each["reason"] for each in scene.command("list")] == left
    assert (accepted(scene), scene.twins()[-2:]) == (["c", "a"], ["a", "b"])


def test_an_entry_whose_block_is_cut_off_holds_up_nothing(listed):
    file = listed.folder / "webhooks" / "erp.json"
    cursor = cursors.load(file)
    first, second = cursor.set_aside
    void = replace(first.span, through=replace(first.through, block="00" * 32))
    cursors.save(file, replace(cursor, set_aside=(replace(first, span=void), second)))
    listed.command("resend", "erp")
    listed.create("b")
    listed.deliver(courier := listed.courier())
    listed.stop(courier)
    assert accepted(listed) == ["a", "poison-2", "b"]
    assert [each["reason"] for each in listed.command("list")] == ["CURSOR_CUT_OFF"]


def test_the_commands_refuse_what_they_do_not_know_and_order_nothing(listed):
    for arguments, text in (
        (["resend", "../erp"], "only erp"),
        (["discard", "erp", "1", "7"], "erp has no entry 7"),
        (["discard", "erp"], "--all"),
    ):
        result = invoke("mirror", "webhook", *arguments, "--dir", listed.folder)
        assert (result.exit_code != 0, text in result.output) == (True, True)
    assert "--dir" in invoke("mirror", "webhook", "list", "--dir", listed.folder / "other").output
    assert orders.read_pending(listed.folder / "webhooks", "erp") == {}
    advice = User().fail(
        "no entry", "mirror", "webhook", "resend", "erp", 7, "--dir", listed.folder
    )
    table = User().follow(Step.LIST_SET_ASIDE, advice).splitlines()
    assert table[1].split() == [
        *("erp", "1", str(listed.height - 2), "1", "twins.updated", "poison-1", "answered", "400")
    ]
    result = invoke("mirror", "webhook", "resend", "erp", "--dir", listed.folder)
    assert result.output == "The mirror sends 2 entries again when it starts.\n"


def test_a_file_of_format_2_without_early_events_opens(listed):
    file = listed.folder / "webhooks" / "erp.json"
    cursor, stored = cursors.load(file), json.loads(file.read_text())
    for each in (stored, *(entry["span"] for entry in stored["set_aside"])):
        del each["early"]
    file.write_text(json.dumps(stored))
    assert cursors.load(file) == cursor


def test_a_position_file_of_release_1_1_0_goes_on(scene):
    scene.create("delivered")
    whole, file = 4294967295, scene.folder / "webhooks" / "erp.json"
    block = scene.chain.newest.header.hash().hex()
    position = dict.fromkeys(("index", "part", "operation"), whole)
    position |= {"height": scene.height, "block": block}
    stored = {"chain_id": scene.chain.genesis.chain_id.hex(), "after": None, "added_at_us": 1}
    file.parent.mkdir()
    file.write_text(json.dumps(stored | {"position": position, "format": 1}))
    scene.create("new")
    scene.deliver(courier := scene.courier())
    scene.stop(courier)
    assert (scene.twins(), json.loads(file.read_text())["format"]) == (["new"], cursors.FORMAT)


def test_an_alarm_between_refused_alarms_waits_for_no_backlog(scene):
    scene.create("pump")
    courier = scene.courier()
    scene.create(*(f"valve-{each}" for each in range(40)))
    for name in ("odd", "odd", "fire", "odd", "odd", "odd", "odd"):
        scene.run(op.raise_event("pump", name))
    scene.receiver.decide = lambda it: 204 if it.event["data"].get("name") == "fire" else 400
    for _ in range(35):
        scene.runner.run(courier.step())
    assert scene.receiver.accepted
