"""The evidence for a case: what is derived from it, and what a sender cannot make it say."""

from dataclasses import replace

import pytest

from tests.support.proofs.disputes import PACK, dispute, dispute_files, fair_case
from tests.support.proofs.machine import machine_files
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.proofs.building.reads import state_claim
from twinledger.core.proofs.verify import verify

SOH = {"pack-7": ["reported/soh"]}


def proven(claim):
    file = dispute().file("", claim)
    return verify(file.raw, file.chain_id)


def facts(claim):
    return proven(claim).claim.facts


def refusal(claim):
    with pytest.raises(LedgerError) as caught:
        proven(claim)
    return caught.value.code


def entries(claim, kind):
    return [each for each in facts(claim)["timeline"] if each["kind"] == kind]


def test_the_summary_says_that_a_warning_came_before_the_failure_and_who_says_so():
    headline, signed, alarm, fire, *_ = proven(fair_case()).summary

    assert "They include 1 alarm: hot." in headline
    assert signed.endswith("They vouch for the recording, not for what an entry's author says.")
    assert alarm.startswith(
        "Dated 2 March 2026 at 01:00:00 UTC: the rule utility/rule@1 of the company utility raised"
        " the event hot on pack-7."
    )
    assert "That is 10 hours and 12 minutes after the alarm hot, which was recorded first." in fire


def test_a_warning_that_was_dated_back_is_told_from_one_that_came_in_time():
    ledger = dispute()
    claim = ledger.case({ledger.size - 1: SOH}, signed=["fire", "dated back"])

    _, _, alarm, fire, *_ = proven(claim).summary

    assert "It was recorded LATER than a change of pack-7's soh, which is dated 272 days" in alarm
    assert "after the alarm smoke, which was recorded LATER." in fire


def test_a_file_without_alarms_does_not_pass_for_proof_that_there_were_none():
    ledger = dispute()
    result = proven(ledger.case({ledger.size - 1: SOH}, signed=["fire"]))

    assert "no alarm, which does not prove that there was none" in result.summary[0]
    assert result.not_proven[0].startswith("That nothing else happened.")


def test_a_rules_alarm_is_shown_without_the_transaction_that_caused_it():
    file = dispute().file("", fair_case())

    assert [each["name"] for each in entries(fair_case(), "alarm")] == ["hot"]
    assert b"tabasco" not in file.raw


@pytest.mark.parametrize(
    ("before", "values", "complete"),
    [(["worn", "burnt"], [100.0, 91.0, 83.0], True), (["worn"], [100.0, 83.0], False)],
)
def test_a_course_is_complete_only_if_no_value_can_be_missing(before, values, complete):
    ledger = dispute()
    heights = [*(ledger.heights[each] - 1 for each in before), ledger.size - 1]
    claim = ledger.case(dict.fromkeys(heights, SOH))

    (course,) = facts(claim)["values"]

    assert [each["value"] for each in course["points"]] == values
    assert course["complete"] is complete
    assert ("Others may lie between" in proven(claim).summary[3]) is not complete


def test_a_value_held_until_the_next_block_only_if_the_file_has_that_block():
    ledger = dispute()
    made = ledger.heights["made"]

    def held_us(*headers):
        (course,) = facts(ledger.case({made: SOH}, headers=headers))["values"]
        (point,) = course["points"]
        return point["until_us"] - point["origin"]["block_time_us"]

    assert (held_us(), held_us(made + 2)) == (0, 0)
    assert held_us(made + 1) // DAY_US == 1


def test_names_and_units_come_only_from_a_model_in_the_file():
    ledger = dispute()
    with_model = facts(ledger.case({ledger.size - 1: SOH}, [f"model/{PACK}".encode()]))
    without = facts(ledger.case({ledger.size - 1: SOH}))

    meanings = [
        (it["values"][0]["label"], it["values"][0]["points"][0]["unit"])
        for it in (with_model, without)
    ]
    assert meanings == [("State of health", "percent"), ("", "")]


def test_totals_count_the_corrected_samples_and_the_timeline_has_the_correction():
    heat, incident = facts(fair_case())["series"]
    (correction,) = entries(fair_case(), "correction")

    assert (heat["count"], heat["max"], heat["corrections"], incident["count"]) == (25, 71.5, 1, 1)
    assert "from 2100.0 to 21.0" in correction["text"]


def test_a_sample_says_when_the_file_cannot_show_that_it_still_stands():
    ledger = dispute()
    fire, newest = ledger.heights["fire"], ledger.size - 1

    def corrected(height, values, block):
        claim = ledger.case({height: SOH}, values, signed=[block])
        return [each["corrected"] for each in entries(claim, "sample")]

    assert corrected(newest, ledger.totals("incident"), "fire") == [False]
    assert corrected(newest, [], "fire") == [None]
    assert corrected(fire - 1, ledger.totals("incident"), "fire") == [None]


def test_a_file_names_the_values_that_came_along_in_a_transaction():
    ledger = dispute()
    discloses = facts(ledger.case({ledger.size - 1: SOH}, signed=["dated back"]))["discloses"]

    assert "1 FURTHER value in those operations: other's secret." in discloses
    assert "Of pack-7, with who wrote each value and when, 1 entry: soh." in discloses


def test_the_summary_of_a_large_case_stays_short_and_keeps_its_alarms():
    (file,) = [each for each in dispute_files() if each.name == "whole case"]
    summary = verify(file.raw, file.chain_id).summary

    assert sum(map(len, summary)) <= 2_400
    assert summary[-1] == "The details show that 1 sample was CORRECTED."
    assert sum(" raised the event " in each for each in summary) == 2
    assert "by approval 1, transferred the twin pack-7 to maker." in " ".join(summary)


def test_the_case_is_as_new_as_its_newest_block_so_that_a_recovery_cannot_hide_a_cut():
    ledger = dispute()
    claim = ledger.case({ledger.heights["made"]: SOH}, signed=["fire"])

    assert proven(claim).claim.header.height == ledger.heights["fire"]


def test_a_case_with_misplaced_records_is_refused():
    ledger, fair = dispute(), fair_case()
    *earlier, last = fair.states
    height = ledger.heights["burnt"] + 1

    def with_values(keys):
        values = state_claim(ledger.builder(), keys, height).values
        return replace(fair, states=(*earlier, replace(last, values=values)))

    days = ledger.totals("incident", 72)
    claims = [
        replace(fair, id="other"),
        replace(fair, states=()),
        replace(fair, states=(*earlier[::-1], last)),
        replace(fair, states=(replace(earlier[0], values=last.values), last)),
        with_values([b"twin/other"]),
        with_values([b"model/dtmi:utility:None;1"]),
        with_values([days[0], days[2]]),
        with_values(ledger.totals("heat")[-1:]),
    ]
    assert [refusal(each) for each in claims] == [Code.PROOF_STATE] * len(claims)


def test_a_case_with_misplaced_receipts_is_refused():
    fair = fair_case()
    hot, fire = fair.blocks
    (alarm,), (sample,) = hot.receipts, fire.receipts
    blocks = [
        (fire, hot),
        (replace(hot, receipts=(alarm, alarm)),),
        (replace(hot, receipts=(sample,)),),
        (replace(hot, receipts=(replace(alarm, transaction=sample.transaction),)),),
        (replace(hot, receipts=(replace(alarm, effects=()),)),),
        (replace(fire, receipts=(replace(sample, effects=alarm.effects),)),),
    ]
    codes = [refusal(replace(fair, blocks=each)) for each in blocks]
    assert codes == [Code.PROOF_TRANSACTION] * len(blocks)


def test_a_repeating_alarm_does_not_push_the_others_out_of_the_summary():
    file = machine_files()["crowded case"]
    summary = " ".join(verify(file.raw, file.chain_id).summary)

    assert [f"raised the event {each}" in summary for each in ("hot", "smoke", "noise")] == [
        True
    ] * 3


def test_a_series_gets_no_unit_from_a_model_that_is_shown_only_before_its_samples():
    ledger = dispute()
    values = [f"model/{PACK}".encode(), *ledger.totals("heat")]

    def unit(*blocks):
        states = {ledger.heights[each]: SOH for each in blocks}
        claim = ledger.case(states | {ledger.size - 1: {}}, values)
        return facts(claim)["series"][0]["unit"]

    assert (unit("made"), unit("made", "burnt")) == ("", "degreeCelsius")


def test_a_file_names_the_series_of_which_it_holds_single_samples():
    ledger = dispute()
    discloses = facts(ledger.case({ledger.size - 1: SOH}, signed=["hot"]))["discloses"]

    assert "Single samples in those operations, of pack-7's heat." in discloses
    assert "Of those operations, 1 is about OTHER twins or matters." in discloses


def test_totals_that_the_sender_altered_or_hid_are_refused():
    fair = fair_case()
    *earlier, last = fair.states
    (hot,) = [it for it in last.values if it.key == b"totals/pack-7/heat/2026-03-02"]
    cooler = hot.value.replace(encode(71.5), encode(21.5))

    def with_value(value):
        values = tuple(replace(it, value=value) if it is hot else it for it in last.values)
        return replace(fair, states=(*earlier, replace(last, values=values)))

    assert facts(with_value(hot.value))["series"][0]["max"] == 71.5
    assert [refusal(with_value(each)) for each in (cooler, None)] == [Code.PROOF_STATE] * 2
