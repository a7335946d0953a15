"""A case says in which order things were recorded, which parts are in, and all that it holds."""

import pytest

from tests.support.proofs.repairs import repair_files
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import sentences as template
from twinledger.v1.operation_pb2 import Operation


def proven(name):
    file = repair_files()[name]
    return verify(file.raw, file.chain_id)


def remarks(name):
    timeline = proven(name).claim.facts["timeline"]
    return [(each["name"], *each["remarks"]) for each in timeline if each["remarks"]]


def sentence(name, words):
    (only,) = [each for each in proven(name).summary if words in each]
    return only


def test_an_honest_alarm_before_a_failed_state_was_recorded_first():
    assert remarks("in time") == [
        ("hot", "It was recorded first, before every later-dated entry of the timeline."),
        ("state", "That is 10 hours after the alarm hot, which was recorded first."),
    ]
    assert "NOT" not in proven("in time").summary[0]


def test_an_alarm_that_is_dated_a_microsecond_before_a_failed_state_is_marked_in_the_summary():
    headline, _, alarm, failure, *_ = proven("just before").summary

    assert "1 alarm was NOT recorded in the order of the dates." in headline
    assert alarm.endswith(
        "It was recorded LATER than a change of pack-7's state, which is dated less than a minute"
        " after it."
    )
    assert failure.endswith("after the alarm smoke, which was recorded LATER.")


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("before the cell", "LATER than a change of cell-z's state"),
        ("together", "only TOGETHER with a change of pack-7's state"),
    ],
)
def test_an_alarm_is_compared_with_a_parts_failure_and_with_its_own_block(name, words):
    assert remarks(name)[0][1:] == (f"It was recorded {words}, which is dated 1 hour after it.",)


def test_a_value_is_one_entry_even_beside_its_operation():
    timeline = proven("with the operation").claim.facts["timeline"]

    assert [each["name"] for each in timeline] == ["state", "hot", "smoke", "state"]
    assert timeline[-1]["remarks"] == [
        (
            "That is 10 hours after the alarm hot, which was recorded first, and less than a minute"
            " after the alarm smoke, which was recorded LATER."
        )
    ]


def test_the_repairs_do_not_push_the_failure_out_of_the_summary():
    assert 'state to "failed". That is 10 hours after' in proven("repairs").summary[3]


def test_that_everything_was_recorded_long_after_its_date_is_said_once():
    assert sentence("in time", "22 November 2026,") == (
        "The dated entries above were recorded only on 22 November 2026, 265 days and 4 hours after"
        " the last of their dates. Those dates are their authors' word."
    )
    assert "(recorded on" not in " ".join(proven("in time").summary)


def test_a_replaced_part_is_told_from_the_one_that_is_still_in():
    glance, old, new = proven("swap").summary[2:]

    assert glance == "Still linked to it at the end: cell-a; link REMOVED: cell-z."
    assert old == (
        "The link (contains) from pack-7 to cell-z was added by utility/admin, dated 1 March 2026"
        " at 01:00:00 UTC, and REMOVED by utility/admin, dated 2 March 2026 at 06:00:00 UTC."
    )
    assert "dated 2 March 2026 at 06:00:00 UTC. It still stood at the end, on 22 November" in new
    changes = [(it["target"], it["is_removal"]) for it in proven("swap").claim.facts["timeline"]]
    assert changes == [("cell-z", False), ("cell-z", True), ("cell-a", False)]


def test_a_link_without_its_removal_is_called_neither_removed_nor_standing():
    assert sentence("swap without its operations", "to cell-z").endswith(", and NOT at the end.")
    assert sentence("fitting alone", "to cell-z").endswith("does NOT show whether it stayed.")


def test_the_summary_has_changed_values_first_and_each_by_its_last_date():
    seal, soh, colour = proven("values").summary[2:]

    assert seal.endswith("does NOT show it at the end: it may have been changed or removed.")
    assert soh.startswith("The ledger held 40 as pack-7's soh")
    assert "last by date, but 88 dated 1 March 2026 at 05:00:00 UTC was recorded LATER." in soh
    assert colour.startswith('The ledger held "red"')


def test_the_disclosure_names_alarms_properties_of_links_and_what_a_request_holds():
    discloses = proven("secrets").claim.facts["discloses"]

    assert "Of those links, the FURTHER values of 1 property: price." in discloses
    assert "1 alarm in those operations: pack-7's leak." in discloses
    (contents,) = [each for each in discloses if each.startswith("FURTHER contents")]
    assert contents.partition(": ")[2].split("; ") == [
        "a request to transfer twin on pack-7, with new owner",
        "a request to update twin on pack-7, with changes (price)",
        "ask approval, with reason, lifetime, parties and required",
        "raise event leak on pack-7, with value (litres)",
        "relate near on pack-7, with target id and properties (rent).",
    ]


def test_the_disclosure_names_what_it_has_no_words_for():
    newer = Operation()
    newer.raise_event.MergeFromString(b"\xf8\x07\x01")
    correction = Operation(correct_samples={"changes": [{"old_value": {}, "new_value": {}}]})

    assert [
        it
        for each in (Operation(), newer, correction)
        for it in template("further_contents", each, set())
    ] == [
        "an operation that this version cannot read",
        "raise event, with fields that this version cannot read",
        "correct samples, with changes (new value and old value)",
    ]


def test_a_series_has_a_unit_only_if_one_model_is_shown_from_its_first_sample_to_its_last():
    names = ("one model", "one model since the creation", "only the later model", "two models")
    units = [proven(each).claim.facts["series"][0]["unit"] for each in names]

    assert units == ["degreeFahrenheit", "degreeFahrenheit", "", ""]


def test_the_summary_has_the_models_display_name_and_a_short_mean_but_no_sum():
    headline, _, series = proven("one model").summary

    assert 'or twin, of oven (model "Kiln").' in headline
    assert ": lowest 1.0, highest 2.0, mean about 1.33 (in degreeFahrenheit). No sample" in series
