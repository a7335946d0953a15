"""The client presents the hours in which the neighbours of a correction lie."""

from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from tests.support.cli.commands import invoke
from twinledger import testing
from twinledger.client import Code, LedgerError, LedgerWarning, SampleChange, Samples, operations
from twinledger.client.reading.series.recorded_samples import HourReading

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning"),
]

RISES = "require !has(before.telemetry.kwh) || telemetry.kwh > before.telemetry.kwh"
IN_STEPS = f"{RISES} && telemetry.kwh <= before.telemetry.kwh + 50"
NEVER_FALLS = RISES.replace(">", ">=")
NUMBERS = count()


@pytest.fixture(scope="module")
def site():
    with testing.TestLedger(["plant", "maker"], protocol=3) as made:
        yield made


def at(minute):
    return datetime(2020, 3, 2, tzinfo=UTC) + timedelta(minutes=minute)


def us(minute):
    return int(at(minute).timestamp()) * 1_000_000


def meter(site, readings, rule=RISES):
    ledger, name = site.client("plant"), f"m{next(NUMBERS)}"
    ledger.twins.create(name, model=name)
    ledger.rules.add(f'rule {name} for model "{name}" {rule}', accept=True)
    ledger.twins.record(name, {"kwh": [(at(minute), it) for minute, it in readings.items()]})
    return ledger, name


def values(ledger, name):
    return list(ledger.twins.samples(name, "kwh").values)


def approve_newest(site):
    approvals = site.client("maker").approvals
    approval = max(approvals.list(), key=lambda each: each.number)
    assert approvals.approve(approval.number, approval.hash).executed


def test_a_sample_is_judged_by_the_hours_before_and_after_it(site):
    ledger, name = meter(site, {0: 1, 10: 2, 70: 3, 130: 6, 140: 7})
    for wrong in (2, 6):
        with pytest.raises(LedgerError) as refusal:
            ledger.twins.correct(name, "kwh", at(70), wrong, reason="typo")
        assert refusal.value.code is Code.RULE_VIOLATED
    ledger.twins.correct(name, "kwh", at(70), 5, reason="typo")
    assert values(ledger, name) == [1, 2, 5, 6, 7]


def test_a_period_is_withdrawn_up_to_the_latest_sample(site):
    readings = {0: 0, 10: 40, 70: 80, 130: 120, 140: 160, 190: 200, 200: 240}
    ledger, name = meter(site, readings, IN_STEPS)
    for dry_run in (True, False):
        ledger.twins.withdraw(name, "kwh", at(120), until=at(240), reason="off", dry_run=dry_run)
    assert values(ledger, name) == [0, 40, 80]


def test_an_import_raises_a_counter_over_several_calls(site, tmp_path, monkeypatch):
    monkeypatch.setattr("twinledger.bulk.importing.corrections._HOURS_PER_CALL", 2)
    readings = {minute: minute for minute in range(0, 3 * 60, 30)}
    ledger, name = meter(site, readings)
    rows = [f"{at(minute).isoformat()},{minute + 9_000}\n" for minute in readings]
    (file := tmp_path / "kwh.csv").write_text("".join(rows))
    record = "twin", "record", name, "kwh", "--csv", file, "--correct", "--reason", "offset"
    invoke(*record, "--profile", site.profile_file("plant"))
    assert values(ledger, name) == [minute + 9_000 for minute in readings]


def test_a_pruned_neighbour_needs_a_copy(site, monkeypatch):
    ledger, name = meter(site, {0: 100, 10: 101, 70: 10_200})

    def pruned(*_):
        raise LedgerError(Code.PRUNED)

    monkeypatch.setattr(HourReading, "alone", pruned)
    with pytest.raises(LedgerError, match="needs recounts of the hours next to"):
        ledger.twins.correct(name, "kwh", at(70), 102, reason="typo")
    copy = Samples([us(0), us(10)], [100, 101])
    ledger.twins.correct(name, "kwh", at(70), 102, reason="typo", samples=copy)


def test_a_party_approves_the_mend_of_two_hours(site):
    readings = {0: 1, 10: 2, 70: 300, 80: 400, 130: 500}
    ledger, name = meter(site, readings, f"ends only with maker {RISES}")
    sent = [operations.recount_samples(name, "kwh", Samples([us(0), us(10)], [1, 2]))]
    for hour in ((70, 80), (130,)):
        changes = [SampleChange(us(it), readings[it], readings[it] // 100) for it in hour]
        own = Samples([*map(us, hour)], [readings[it] for it in hour])
        sent.append(operations.recount_samples(name, "kwh", own, changes))
        sent.append(operations.correct_samples(name, "kwh", changes, "unit"))
    ledger.approvals.ask(*sent, reason="unit")
    ledger.submit(operations.recount_samples(name, "kwh", own))  # so the approver must present all
    approve_newest(site)
    assert values(site.client("maker"), name) == [1, 2, 3, 4, 5]


def test_a_party_approves_after_a_late_sample_in_the_hour_before(site):
    ledger, name = meter(
        site, {0: 100, 10: 101, 70: 10_200}, f"ends only with maker protects nothing {NEVER_FALLS}"
    )
    correct = "twin", "correct", name, "kwh", at(70).isoformat(), 102, "--reason", "typo"
    invoke(*correct, "--ask", "--profile", site.profile_file("plant"))
    ledger.twins.record(name, {"kwh": [(at(20), 101)]})
    approve_newest(site)
    assert sorted(values(ledger, name)) == [100, 101, 101, 102]


def test_a_period_that_stops_for_the_parties_is_finished_by_asking_them(site):
    readings = {0: 100, 60: 101, 120: 102, 180: 103}
    ledger, name = meter(site, readings, f"ends only with maker protects nothing {NEVER_FALLS}")
    with pytest.warns(LedgerWarning, match="Only one hour was tried"):
        ledger.twins.withdraw(name, "kwh", at(60), until=at(240), reason="off", dry_run=True)
    done = "2 changes: done with the hours of 2020-03-02T01:00Z through 2020-03-02T02:00Z; repeat"
    with pytest.raises(LedgerError, match=done) as refusal:
        ledger.twins.withdraw(name, "kwh", at(60), until=at(240), reason="off")
    assert refusal.value.code is Code.PARTY_MISSING
    period = at(60).isoformat(), "--withdraw", "--until", at(240).isoformat(), "--reason", "off"
    invoke(
        "twin", "correct", name, "kwh", *period, "--ask", "--profile", site.profile_file("plant")
    )
    approve_newest(site)
    assert values(ledger, name) == [100]


def test_a_call_that_stops_between_both_ends_names_the_finished_hours(site):
    readings = {0: 10, 60: 20, 120: 30, 180: 40, 240: 50}
    ledger, name = meter(site, readings)
    wanted = {0: 11, 60: 500, 120: 31, 180: 41, 240: 51}
    changes = [SampleChange(us(it), readings[it], new) for it, new in wanted.items()]
    done = "the hour of 2020-03-02T00:00Z and the hours of 2020-03-02T02:00Z through 2020-03-02T04"
    with pytest.raises(LedgerError, match=f"after 4 changes: done with {done}"):
        ledger.twins.correct_many(name, "kwh", changes, reason="offset")
    assert values(ledger, name) == [11, 20, 31, 41, 51]
