"""Advancing a test ledger: all that is due happens, at its time, and the SDK follows."""

import asyncio
import logging
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

from tests.support.twins.dtdl import content, interface, prop
from twinledger.client import (
    ApprovalStatus,
    Code,
    CommandStatus,
    Identity,
    LedgerError,
    LedgerWarning,
    Rejected,
    Role,
    SyncLedger,
    connect_sync,
    operations,
)
from twinledger.client.sending.sender import Sender
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.testing import TestLedger, triggers

SLACK_US = MINUTE_US
"""The clock also runs by itself, for as long as a busy machine takes."""


@pytest.fixture(scope="module")
def alone() -> Iterator[TestLedger]:
    """Shared to save time; each test has its own twins."""
    with TestLedger(["maker"]) as ledger:
        yield ledger


def add_rule(client: SyncLedger, twin_id: str, text: str) -> None:
    client.rules.add(f'rule {twin_id}-{len(text)} for twin "{twin_id}" {text}', accept=True)


def effect_times_us(client: SyncLedger, twin_id: str) -> list[int]:
    return [each.origin.block_time_us for each in client.twins.history(twin_id) if each.effect_id]


def test_rules_that_wait_for_each_other_fire_each_at_its_time_within_one_year(alone):
    maker, due_us = alone.client(), microseconds(alone.now) + 100 * DAY_US
    maker.twins.create("order", set={"state": "open", "due": alone.now + timedelta(days=100)})
    add_rule(maker, "order", 'when state == "open" && now > due then set state = "late"')
    add_rule(maker, "order", 'when state == "late" for 2h then set state = "void"')
    alone.advance(timedelta(days=99))
    assert effect_times_us(maker, "order") == []
    alone.advance(days=365)
    expected_us = [due_us, due_us + 2 * HOUR_US]
    assert effect_times_us(maker, "order") == pytest.approx(expected_us, abs=SLACK_US)
    assert maker.twins.get("order").reported["state"] == "void"


def test_a_rule_follows_what_a_trigger_did_to_a_related_twin(alone):
    maker, start_us = alone.client(), microseconds(alone.now)
    maker.twins.create("tank", set={"empty": False})
    maker.twins.create("pump", set={"on": True})
    maker.twins.relate("pump", "feeds", "tank")
    add_rule(maker, "tank", "when !empty for 1h then set empty = true")
    add_rule(maker, "pump", "when related(feeds).reported.empty for 3h then set on = false")
    alone.advance(days=1)
    assert effect_times_us(maker, "pump") == pytest.approx([start_us + 4 * HOUR_US], abs=SLACK_US)


def test_a_sample_is_dated_by_the_ledgers_clock_and_silence_counts_from_it(alone):
    maker = alone.client()
    maker.twins.create("box", set={"lost": False})
    add_rule(maker, "box", "when silent(telemetry.heat) for 1h then set lost = true")
    alone.advance(minutes=40)
    with maker.twins.batcher() as batcher:
        batcher.add("box", "heat", 5.0)
    sent_us = microseconds(alone.now)
    assert maker.twins.get("box").series[0].latest_us == pytest.approx(sent_us, abs=SLACK_US)
    alone.advance(days=1)
    assert effect_times_us(maker, "box") == pytest.approx([sent_us + HOUR_US], abs=SLACK_US)


@pytest.mark.full
def test_advancing_by_nothing_finishes_an_action_on_each_related_twin(alone):
    maker, parts = alone.client(), [f"part-{number:03}" for number in range(600)]
    maker.twins.create("lot", set={"bad": False})
    for start in range(0, len(parts), 100):
        maker.submit(*(operations.create_twin(each) for each in parts[start : start + 100]))
        maker.submit(*(operations.relate("lot", "holds", it) for it in parts[start : start + 100]))
    add_rule(maker, "lot", "when bad then set bad = true on each holds")
    with pytest.warns(LedgerWarning, match="is not finished"):
        maker.twins.update("lot", set={"bad": True})
    assert maker.twins.get(parts[-1]).reported == {}
    alone.advance()
    assert [each.reported for each in maker.twins.list(prefix="part-")] == [{"bad": True}] * 600


def test_a_command_expires_for_a_caller_that_waits_in_another_thread(alone):
    maker = alone.client()
    maker.twins.create("valve")
    sent = maker.twins.command("valve", "close", within_seconds=3600, wait=False)
    with ThreadPoolExecutor(1) as thread:
        outcome = thread.submit(maker.twins.outcome, "valve", sent.number)
        alone.advance(hours=2)
        assert outcome.result(120).status is CommandStatus.EXPIRED


def test_a_command_expires_though_the_clock_jumps_while_its_caller_causes_a_block(
    alone, monkeypatch
):
    maker, submit, jumps = alone.client(), Sender.submit, []
    maker.twins.create("sluice")
    sent = maker.twins.command("sluice", "close", within_seconds=3600, wait=False)

    def jump(hours: int) -> None:
        alone._thread.run(alone._nodes.skip_to(microseconds(alone.now) + hours * HOUR_US))

    async def submit_after_a_jump(self, transaction, **options):
        if not jumps:
            jumps.append(await asyncio.to_thread(jump, 1))
        return await submit(self, transaction, **options)

    jump(2)  # as in the middle of `advance`, without a block
    monkeypatch.setattr(Sender, "submit", submit_after_a_jump)
    assert maker.twins.outcome("sluice", sent.number).status is CommandStatus.EXPIRED
    assert len(jumps) == 1


def test_an_identity_ends_at_its_time(alone):
    guest, until = Identity.generate("maker/guest"), alone.now + timedelta(days=1)
    alone.client().identities.admit(guest.name, guest.public_key, Role.OPERATOR, valid_until=until)
    with connect_sync(profile=alone.profile_file(), identity=guest) as client:
        client.twins.create("desk")
        alone.advance_to(until)
        with pytest.raises(LedgerError) as refusal:
            client.twins.create("chair")
    assert refusal.value.code is Code.IDENTITY_NOT_VALID


def test_a_year_later_old_and_new_clients_work_and_nothing_is_logged(caplog):
    caplog.set_level(logging.WARNING)
    with TestLedger(["maker", "carrier"]) as ledger:
        maker, carrier, before = ledger.client("maker"), ledger.client("carrier"), ledger.now
        maker.twins.create("pack")
        asked = maker.approvals.ask(*maker.prepare.transfer("pack", "carrier"), reason="sold")
        assert carrier.approvals.get(asked.number).status is ApprovalStatus.OPEN
        ledger.advance(days=365)
        assert (ledger.now - before).days == 365
        assert carrier.approvals.get(asked.number).status is ApprovalStatus.EXPIRED
        receipt = maker.twins.update("pack", set={"age": 1}, observed_at=ledger.now)
        assert receipt.block_time_us == pytest.approx(microseconds(ledger.now), abs=SLACK_US)
        identity = Identity.load(ledger.key_file("carrier"))
        with connect_sync(profile=ledger.profile_file("carrier"), identity=identity) as own:
            assert own.now_us == pytest.approx(microseconds(ledger.now), abs=SLACK_US)
            assert own.twins.create("truck").height == receipt.height + 1
        assert [maker.status().warnings, carrier.status().warnings] == [(), ()]
    assert caplog.messages == []


def test_the_clock_advances_after_the_first_admin_has_changed_its_key():
    with TestLedger(["maker"], protocol=1) as ledger:
        new = Identity.generate("maker/admin")
        ledger.admit("maker/second", Role.ADMIN)
        ledger.client().identities.rotate(new.name, new.public_key, key_proof=new.key_proof)
        ledger.advance(days=1)
        time_us = ledger.client("maker/second").head().header.time_us
        assert time_us == pytest.approx(microseconds(ledger.now), abs=SLACK_US)


def test_rules_that_undo_each_other_are_slowed_as_by_a_mirror_also_across_advances():
    with TestLedger(["maker"]) as ledger:
        maker = ledger.client()
        maker.twins.create("lamp", set={"on": True})
        add_rule(maker, "lamp", "when on for 2s then set on = false")
        add_rule(maker, "lamp", "when !on for 2s then set on = true ")
        for _ in range(10):
            ledger.advance(seconds=6)
        times_us = effect_times_us(maker, "lamp")[::2]
    # Without the limit of one trigger in ten seconds, these would be eight seconds apart.
    assert len(times_us) >= 3
    assert times_us[2] - times_us[0] >= 20 * SECOND_US


def test_a_condition_that_a_mirror_compares_each_minute_needs_few_stops(monkeypatch):
    monkeypatch.setattr(triggers, "STOPS_MAX", 40)
    with TestLedger(["maker"]) as ledger:
        maker, due = ledger.client(), ledger.now + timedelta(days=10)
        maker.twins.create("bill", set={"late": False, "dues": [due]})
        add_rule(maker, "bill", "when dues.exists(d, now > d) then set late = true")
        with pytest.raises(LedgerError, match="a rule of bill must be compared each minute"):
            ledger.advance(days=500)
        assert ledger.now < due - timedelta(days=9)
        ledger.advance(days=14)
        assert effect_times_us(maker, "bill") == pytest.approx([microseconds(due)], abs=SLACK_US)


def test_under_protocol_1_a_model_and_a_rule_warn_and_time_alone_fires_nothing():
    with TestLedger(["maker"], protocol=1) as ledger:
        maker = ledger.client()
        maker.twins.create("bill", set={"late": False, "due": ledger.now + timedelta(days=1)})
        with pytest.raises(LedgerError, match="PROTOCOL_TOO_OLD"):
            add_rule(maker, "bill", "when !late for 1h then set late = true")
        feeds = content("Relationship", "feeds", properties=[prop("length")])
        with pytest.warns(LedgerWarning, match="stores only under protocol 2"):
            maker.models.add(interface(feeds, model_id="dtmi:maker:Pipe;1"))
        with pytest.warns(LedgerWarning, match="time alone fires no rule"):
            add_rule(maker, "bill", "when now > due then set late = true")
        ledger.advance(days=2)
        assert maker.twins.get("bill").reported["late"] is False


def test_a_rule_that_is_due_too_often_ends_the_advance_with_its_name(monkeypatch):
    monkeypatch.setattr(triggers, "STOPS_MAX", 5)
    with TestLedger(["maker"]) as ledger:
        ledger.client().twins.create("lamp", set={"on": True})
        add_rule(ledger.client(), "lamp", "when on for 1h then set on = false")
        add_rule(ledger.client(), "lamp", "when !on for 1h then set on = true ")
        with pytest.raises(LedgerError, match=r"more than 5 moments, lately maker/lamp-\d+ for"):
            ledger.advance(days=1)


def test_a_refused_trigger_is_raised(alone, monkeypatch):
    maker, submit = alone.client(), alone._submit
    for twin_id in ("door", "gate"):
        maker.twins.create(twin_id, set={"open": True, "due": alone.now + timedelta(days=1)})
        maker.twins.update(twin_id, set={"due": maker.twins.get("door").reported["due"]})
        add_rule(maker, twin_id, "when open && now > due then set open = false")

    def spoiling_the_gate(sent):
        spoilt = any(each.trigger_rule.twin_id == "gate" for each in sent)
        submit([*sent, operations.create_twin("gate")] if spoilt else sent)

    monkeypatch.setattr(alone, "_submit", spoiling_the_gate)
    with pytest.raises(Rejected, match=r"The test ledger triggered maker/gate-\d+ for gate"):
        alone.advance(days=2)
    assert maker.twins.get("door").reported["open"] is False


@pytest.mark.parametrize(
    ("call", "text"),
    [
        (lambda ledger: ledger.advance(seconds=-1), "cannot advance by -1 s"),
        (lambda ledger: ledger.advance(days=float("inf")), "cannot advance by inf s"),
        (lambda ledger: ledger.advance(days=40_000), "at most 36,500 days"),
        (lambda ledger: ledger.advance(days="1"), "days"),
        (lambda ledger: ledger.advance(60), "timedelta"),
        (lambda ledger: ledger.advance_to(ledger.now - timedelta(hours=1)), "cannot go back"),
        (lambda ledger: ledger.advance_to(ledger.now.replace(tzinfo=None)), "time zone"),
    ],
)
def test_a_bad_time_is_refused_and_moves_nothing(alone, call, text):
    before = alone.now
    with pytest.raises(LedgerError, match=text):
        call(alone)
    assert alone.now - before < timedelta(minutes=1)
