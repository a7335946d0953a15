"""Evidence for an alarm says who had the twin, and no part of it can be left out unnoticed."""

import random
import re
import subprocess
import sys
from contextlib import closing
from dataclasses import replace

import pytest

from tests.support.execution.chain import signer
from tests.support.execution.protocol_2 import admitted, correcting
from tests.support.mirror.evidence import facts
from tests.support.mirror.trips import Trips, admin, altered, at, disputes
from tests.support.proofs.files import FORMATS
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp, decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.proofs.claims import StatedEpisode
from twinledger.core.proofs.wording.catalogue import SOURCES
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.cases import dispute, excursions
from twinledger.mirror.episodes.sources import inputs_of
from twinledger.mirror.episodes.tracks import condition_of

pytestmark = pytest.mark.slow

WARM = "above 8 from 09:40 UTC on 2 November 2026 until 10:30: 50 minutes, peak 14.2."
TWO_LEGS = "It began with polar: 20 minutes. swift took over at 10:00: 30 minutes."
ENDINGS = {
    "goes-on": f"goes-on's temperature was {WARM} {TWO_LEGS}",
    "second-leg": "55 minutes, peak 14.2. swift had it the whole time.",
    "before-pickup": "45 minutes, peak 14.2. utility (the owner) had it the whole time.",
    "corrected-away": f"{WARM} {TWO_LEGS} utility CORRECTED 10 readings, leaving no excursion.",
    "twice": "with polar: 40 minutes. It began again at 13:00 with swift: 60 minutes.",
    "gap": "swift took over at 10:00: 70 minutes. No readings for 70 minutes of it.",
    "unseen-start": "had it the whole time. The last good reading was at 09:00, with polar.",
    "taken-over": f"{TWO_LEGS} polar did NOT sign the take-over.",
}


@pytest.fixture(scope="module")
def cases(trips):
    return disputes(trips)


def without_values(claim, *keys):
    return tuple(
        replace(state, values=tuple(it for it in state.values if not it.key.startswith(keys)))
        for state in claim.states
    )


@pytest.mark.parametrize("box", ENDINGS)
def test_the_answer_names_who_had_the_box_and_casts_no_other_doubt(cases, answer, box):
    assert answer(cases[box]).endswith(ENDINGS[box])


def test_it_has_only_the_hours_around_the_excursion_and_the_device(trips, answer):
    logger = admitted(trips, "utility/logger-5", Role.DEVICE)
    box = trips.carried("discreet", price=7777777)
    trips.run(op.put_rule(box, op.rule(f"identity:{logger.identity}", [Permission.WRITE])))
    readings = [(at("05:00"), 1.25), (at("09:00"), 5), (at("09:40"), 12), (at("10:30"), 5)]
    trips.record(box, [*readings, (at("15:00"), 1.25), (at("16:00"), 5)], by=logger)
    case = trips.evidence(box)
    assert "It began with polar" in answer(case)
    assert "The readings were recorded by utility/logger-5." in case.proof.proven.summary
    assert not any(it in case.proof.raw for it in (b"price", encode(1.25)))


@pytest.mark.parametrize("is_live", [False, True])
def test_a_good_reading_that_another_author_inserted_is_named(trips, answer, monkeypatch, is_live):
    box = trips.carried(f"inserted-{is_live:d}")
    times_us = range(at("07:00"), at("14:00"), 5 * MINUTE_US)
    samples = [(us, 12 if at("09:10") <= us < at("10:40") else 5) for us in times_us]
    size = 6 if is_live else len(samples)
    for first in range(0, len(samples), size):
        trips.record(box, samples[first : first + size])
    period = at("07:00"), at("14:00")
    assert answer(trips.evidence(box, *period)).endswith("40 minutes.")
    trips.run(op.put_rule(box, op.rule("member:polar", [Permission.WRITE], path="telemetry")))
    trips.record(box, [(at("09:59"), 5)], by=admin("polar"))
    assert "polar/admin" in (text := answer(trips.evidence(box, *period)))
    assert re.search("reading at 09:59 is by ANOTHER author|SEVERAL authors", text)
    monkeypatch.setattr(excursions._ClaimBuilder, "_add_recordings", lambda _: None)
    assert "ADDED LATER" in answer(trips.evidence(box, *period))


def shared(trips, box, start, end):
    """Returns the readings of a box whose series polar may write too."""
    trips.carried(box)
    trips.run(op.put_rule(box, op.rule("member:polar", [Permission.WRITE], path="telemetry")))
    times_us = range(at("07:00"), at("14:00"), 5 * MINUTE_US)
    return [(us, 12 if at(start) <= us < at(end) else 5) for us in times_us]


def test_a_late_reading_of_the_logger_does_not_hide_an_inserted_one(trips, answer):
    samples = shared(trips, "covered", "09:35", "10:20")
    trips.record("covered", [it for it in samples if it[0] != at("09:05")])
    trips.record("covered", [(at("09:59"), 5)], by=admin("polar"))
    trips.record("covered", [(at("09:05"), 5)])
    text = answer(trips.evidence("covered", at("07:00"), at("14:00")))
    assert "2 spells: polar 24 minutes and swift 20 minutes, peak 12.0." in text
    assert "ADDED LATER" in text


def test_an_end_in_the_last_hour_is_in_doubt_without_its_author(trips, answer, monkeypatch):
    trips.record("last", shared(trips, "last", "09:35", "10:25"))
    trips.record("last", [(at("09:59"), 5)], by=admin("polar"))
    leg = at("08:00"), at("10:00")
    assert "polar/admin" in answer(trips.evidence("last", *leg))
    monkeypatch.setattr(excursions._ClaimBuilder, "_add_recordings", lambda _: None)
    assert re.search(
        "Authors NOT shown|NOT shown to have one", answer(trips.evidence("last", *leg))
    )


@pytest.mark.parametrize(
    ("after", "inserted", "doubt"),
    [("10:30", "10:22", "ADDED LATER"), ("10:55", "10:59", "polar/admin")],
)
def test_a_reading_that_is_inserted_while_the_logger_sends_is_in_doubt(
    trips, answer, after, inserted, doubt
):
    for each in shared(trips, box := f"live-{inserted[-2:]}", "10:10", "11:40")[24:72]:
        trips.record(box, [each])
        if each[0] == at(after):
            trips.record(box, [(at(inserted), 5)], by=admin("polar"))
    assert doubt in answer(trips.evidence(box, at("09:00"), at("13:00")))


def test_a_spell_with_a_late_hour_needs_the_author_of_its_end(trips, answer, monkeypatch):
    samples = shared(trips, "ended", "09:10", "10:00")
    for batch in (samples[:36:2], samples[1:36:2]):
        trips.record("ended", batch)
    trips.record("ended", samples[36:48], by=admin("polar"))
    trips.record("ended", samples[48:])
    update = excursions._ClaimBuilder._update

    def without_polar(building, version):
        is_polars = building._hours and version == building._hours[at("10:00")].last_version
        return None if is_polars else update(building, version)

    monkeypatch.setattr(excursions._ClaimBuilder, "_update", without_polar)
    assert "ADDED LATER" in answer(trips.evidence("ended", at("08:00"), at("13:00")))


def test_uploads_in_one_block_cast_no_doubt_on_the_last_hour(trips, answer):
    timed = [(Timestamp(us), it) for us, it in shared(trips, "batches", "10:10", "10:50")[:48]]
    uploads = (op.record("batches", {"temperature": it}) for it in (timed[:42], timed[42:]))
    trips.append(*map(trips.sign, uploads))
    trips.run(op.create_twin("later"))
    assert answer(trips.evidence("batches")).endswith("swift had it the whole time.")


def test_the_worst_of_several_shorter_spells_names_its_custodian(trips, answer):
    trips.log(trips.carried("both"), ("09:00", "09:05"), ("10:30", "10:45"))
    text = answer(trips.evidence("both", at("08:00"), at("12:00")))
    assert text.endswith("polar 5 minutes and swift 15 minutes, peak 13.0 with swift.")


def test_warm_readings_that_join_two_spells_are_in_doubt(trips, answer):
    samples = shared(trips, "joined", "10:40", "12:20")
    between_us = range(at("11:00"), at("12:00"), 5 * MINUTE_US)
    trips.record("joined", [(us, 5 if us in between_us else it) for us, it in samples])
    trips.record("joined", [(us, 12) for us in between_us], by=admin("polar"))
    assert "Readings of the 11:00 hour were ADDED LATER" in answer(trips.evidence("joined"))


def test_a_spell_that_another_author_put_into_a_silent_hour_names_both(trips, answer):
    samples = shared(trips, "filled", "10:05", "10:55")
    hour = [it for it in samples if at("10:00") <= it[0] < at("11:00")]
    trips.record("filled", [it for it in samples if it not in hour])
    trips.record("filled", hour, by=admin("polar"))
    assert "SEVERAL authors: utility/admin and polar/admin." in answer(trips.evidence("filled"))


def test_withdrawing_inserted_readings_keeps_the_doubt_about_them(trips, answer):
    trips.record("undone", shared(trips, "undone", "10:00", "10:45"))
    warm_us = range(at("09:21"), at("10:00"), 5 * MINUTE_US)
    trips.record("undone", [(us - MINUTE_US, 12) for us in warm_us], by=admin("polar"))
    own = [it for it in trips.samples["undone"] if at("09:00") <= it[0] < at("10:00")]
    changes = [SampleChange(us, 12, None, True) for us, it in own if it == 12]
    trips.run(*correcting("undone", "temperature", own, *changes))
    assert "ADDED LATER" in answer(trips.evidence("undone"))


def test_another_series_casts_no_doubt_and_newer_readings_are_listed(trips, answer):
    samples = shared(trips, "damp", "10:10", "10:50")
    late = samples.pop(40)
    trips.record("damp", samples)
    for hour in (15, 16):
        trips.run(op.record("damp", {"humidity": [(Timestamp(at(f"{hour}:00")), 50)]}))
        trips.record("damp", [(at(f"{hour}:00"), 5)])
    trips.record("damp", [late])
    assert answer(case := trips.evidence("damp")).endswith("swift had it the whole time.")
    outside = "3 readings from OUTSIDE the period, up to 2 November 2026 at 16:00:00 UTC."
    assert outside in " ".join(facts(case)["discloses"])


@pytest.mark.parametrize("order", ["interleaved", "newest first", "live, with one late"])
def test_a_logger_that_sends_its_readings_out_of_order_casts_no_doubt(trips, answer, order):
    box = f"backlog-{order[0]}"
    samples = shared(trips, box, "10:40", "11:15")[36:72]
    for batch in {
        "interleaved": [samples[first::3] for first in range(3)],
        "newest first": [samples[first : first + 6] for first in range(30, -1, -6)],
        "live, with one late": [[samples[it]] for it in (*range(9), *range(10, 15), 9, 15, 16)],
    }[order]:
        trips.record(box, batch)
    assert answer(trips.evidence(box)).endswith("swift had it the whole time.")


@pytest.mark.parametrize(
    ("spells", "ending"),
    [
        ([("08:30", "08:35")], "whole time. Also 1 shorter spell: polar 5 minutes."),
        ([("08:10", "08:30"), ("09:00", "09:20")], "Also 2 shorter spells: polar 40 minutes."),
    ],
)
def test_shorter_spells_are_named_beside_an_excursion(trips, answer, spells, ending):
    trips.log(box := trips.carried(f"short-{len(ending)}"), *spells, ("10:00", "11:00"))
    assert answer(trips.evidence(box, at("08:00"), at("13:00"))).endswith(ending)


def test_a_shorter_spell_is_named_if_it_has_the_worst_value(trips, answer):
    trips.log(trips.carried("spike"), ("10:40", "11:30"))
    trips.record("spike", [(at("09:01"), 60)])
    spell = "spell: polar 4 minutes, peak 60.0."
    whole = answer(trips.evidence("spike", at("08:00"), at("13:00")))
    assert whole.endswith(f"peak 14.2. swift had it the whole time. Also 1 shorter {spell}")
    leg = answer(trips.evidence("spike", at("08:00"), at("10:00")))
    assert leg.endswith(f"in 25 readings. Too short for the rule, 1 {spell}")


@pytest.mark.parametrize("left", ["telemetry.temperature", "abs(telemetry.temperature)"])
def test_a_retirement_does_not_end_an_excursion(tmp_path, left):
    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        box = trips.box("box", f"{left} > reported.limit for 30m", limit=8)
        from_us = trips.now_us - trips.now_us % HOUR_US + HOUR_US
        trips.wait_until(from_us + 65 * MINUTE_US)
        trips.record(box, [(from_us + n * 10 * MINUTE_US, 5 if n < 2 else 14) for n in range(7)])
        trips.wait_until(from_us + 100 * MINUTE_US)
        trips.run(op.retire_twin(box))
        found = facts(trips.evidence(box))
    assert "at least 40 minutes" in found["answer"]
    assert found["computed"] == ("abs" not in left)


def test_a_correction_that_changes_only_the_peak_says_so(trips, answer):
    trips.log(trips.carried("lower"), ("09:40", "10:30"))
    trips.correct("lower", {at("10:05"): 12.0})
    assert answer(trips.evidence("lower")).endswith("utility CORRECTED the peak to 13.0.")


def test_an_alarm_that_the_readings_lack_is_explained_with_what_to_type(tmp_path):
    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        box = trips.box("box", "telemetry.temperature > reported.limit for 30m", limit=20)
        from_us = trips.now_us + HOUR_US
        trips.wait_until(from_us + 3 * HOUR_US)
        trips.run(op.update_twin(box, set={"limit": 8}))
        values = [5, 14, 14, 14, 14, 14, 5]
        trips.record(box, [(from_us + n * 600_000_000, it) for n, it in enumerate(values)])
        with pytest.raises(LedgerError, match="a limit may have changed") as caught:
            trips.evidence(box)
    assert "`twinledger twin evidence box --from 2026-11-22T00:00Z " in caught.value.next_step


def test_a_period_that_cuts_the_excursion_says_so(trips, cases, answer):
    late = answer(trips.evidence("goes-on", at("10:00"), at("12:00")))
    assert late.endswith(
        "shows it with swift: 30 minutes. It may have begun EARLIER than this file shows."
    )
    early = answer(trips.evidence("goes-on", at("08:00"), at("10:00")))
    assert "at least 15 minutes" in early
    assert early.endswith("It was still above 8 at the last reading: NO END is shown.")
    assert "had no excursion from 12:00" in answer(
        trips.evidence("goes-on", at("12:00"), at("14:00"))
    )


def test_a_period_without_an_excursion_says_how_long_the_logger_was_silent(trips, cases, answer):
    silent = answer(trips.evidence("unseen-start", at("08:00"), at("10:00")))
    assert silent.endswith("in 13 readings. No readings for 60 minutes of it.")


def test_the_first_reading_of_a_series_is_no_cut(trips, answer):
    trips.log(trips.carried("always"), ("05:00", "18:00"))
    assert "may have" not in answer(trips.evidence("always"))


def test_an_episode_without_an_end_is_never_too_short(trips, answer):
    times_us = range(at("08:00"), at("09:56"), 5 * MINUTE_US)
    trips.record(trips.carried("dead"), [(us, 5 if us < at("09:40") else 12) for us in times_us])
    for period in ((at("08:00"), at("10:00")), ()):
        assert answer(trips.evidence("dead", *period)).endswith(
            "at least 15 minutes, peak 12.0. polar had it the whole time."
            " It was still above 8 at the last reading: NO END is shown."
        )


def test_no_excursion_is_claimed_only_from_the_first_reading(trips, answer):
    times_us = range(at("07:14"), at("13:00"), 15 * MINUTE_US)
    warm_us = range(at("09:14"), at("10:14"))
    trips.record(trips.carried("sparse"), [(us, 12 if us in warm_us else 5) for us in times_us])
    text = answer(trips.evidence("sparse", at("10:00"), at("12:00")))
    assert "had no excursion from 10:14 to 12:00 UTC on 2 November 2026, in" in text
    assert text.endswith("NOT shown: the 14 minutes before the first reading.")
    assert answer(trips.evidence("sparse", at("15:00"), at("16:00"))).startswith(
        "The file has NO reading of sparse's temperature from 15:00"
    )


def test_the_default_period_cuts_no_harmless_spell(trips, answer):
    trips.hand_over(trips.box("edge"), "polar", at("08:00"))
    trips.hand_over("edge", "swift", at("10:15"))
    trips.log("edge", ("09:55", "10:05"), ("10:40", "11:30"), ("11:55", "12:05"))
    case = trips.evidence("edge")
    assert "50 minutes, peak 14.2. swift had it the whole time. Also 2 shorter" in answer(case)
    assert (facts(case)["from_us"], facts(case)["to_us"]) == (at("09:00"), at("13:00"))


def test_imported_history_says_calmly_that_the_rule_is_newer_and_has_its_date(cases):
    assert facts(cases["goes-on"])["answer"].endswith(
        f"{TWO_LEGS} The rule was set after the readings."
        " Readings recorded by utility/admin. As of 22 November 2026."
    )


def test_a_limit_or_a_version_from_between_the_trip_and_the_upload_is_named(tmp_path, answer):
    by_property = "telemetry.temperature > reported.limit for 30m"
    with closing(Trips(tmp_path / "mirror.sqlite")) as trips:
        boxes = [trips.box("kept"), trips.box("raised", by_property, limit=8), trips.box("new")]
        from_us = trips.now_us - trips.now_us % HOUR_US + HOUR_US
        trips.wait_until(from_us + 3 * HOUR_US)
        trips.run(op.update_twin("raised", set={"limit": 12}))
        trips.adopt("new", "telemetry.temperature > 12 for 30m", version=2)
        for box in boxes:
            trips.record(
                box, [(from_us + n * 600_000_000, 14 if 2 < n < 9 else 5) for n in range(12)]
            )
        with pytest.MonkeyPatch.context() as patch:  # the sender picks the newest limit
            patch.setattr(
                excursions._ClaimBuilder, "_last_height_of", lambda it, _: it._scope.newest
            )
            patch.setattr(dispute, "_alarms", lambda _: [])
            patch.setattr(dispute, "height_at", lambda view, _: view.height)
            kept, raised, new = (trips.evidence(it, from_us, from_us + 2 * HOUR_US) for it in boxes)
    answer(kept, trips)
    assert facts(kept)["answer"].endswith(
        "time. Readings recorded by utility/admin. As of 04:00 that day."
    )
    assert answer(raised, trips).endswith("reported.limit was set AFTER the readings.")
    assert "takes reported.limit as 12 (set on 22 November 2026 at 04:00" in str(
        raised.proof.proven.summary
    )
    assert answer(new, trips).endswith("This rule version was set AFTER the readings.")


def test_the_largest_share_is_always_named(trips, answer):
    trips.log(trips.box("relay"), ("08:00", "14:00"))
    for receiver, clock in (("maker", "08:05"), ("polar", "08:15"), ("swift", "08:30")):
        trips.hand_over("relay", receiver, at(clock))
    assert "It began with utility. swift 330 minutes, polar 15 minutes" in answer(
        trips.evidence("relay")
    )


def test_warnings_that_do_not_fit_are_counted_and_follow_the_answer(trips, cases, monkeypatch):
    parameters, text = SOURCES["answer"]
    monkeypatch.setitem(SOURCES, "answer", (parameters, text.replace("<= 53", "<= 20")))
    first, *rest = trips.evidence("taken-over").proof.proven.claim.summary
    assert first.endswith("See 2 WARNINGS below. As of 22 November 2026.")
    assert rest[0] == "WARNING: polar did NOT sign the take-over."


def test_a_version_that_came_after_the_readings_is_marked(trips, answer):
    trips.log(trips.carried("tightened", "telemetry.temperature > 20 for 30m"), ("09:40", "10:30"))
    trips.adopt("tightened", "telemetry.temperature > 8 for 30m", version=2)
    assert answer(trips.evidence("tightened")).endswith("NOT shown to have applied then.")


def test_a_later_owners_correction_comes_with_both_values(trips, answer):
    trips.log(trips.carried("resold"), ("09:40", "10:30"))
    trips.sell("resold", "utility", "maker")
    trips.correct("resold", {at("09:40"): 6.0, at("10:05"): None}, by="maker")
    case = trips.evidence("resold")
    assert answer(case).endswith("leaving polar 15 minutes and swift 30 minutes. Rule set later.")
    assert "from 9.5 to 6.0" in " ".join(case.proof.proven.summary)


def test_without_custody_the_owners_have_it_and_no_sale_can_be_dropped(tmp_path, answer, verifiers):
    with closing(Trips(tmp_path / "mirror.sqlite", protocol=2)) as trips:
        trips.log(trips.box("box"), ("09:40", "10:30"))
        trips.sell("box", "utility", "polar", at("08:00"))
        trips.sell("box", "polar", "swift", at("10:00"))
        case = trips.evidence("box")
    assert answer(case, trips).endswith(
        "polar (the owner): 20 minutes. swift bought it at 10:00: 30 minutes."
    )
    claim = case.proof.proven.disclosed
    for sale in (it for it in claim.blocks if any(each.effects for each in it.receipts)):
        blocks = tuple(it for it in claim.blocks if it is not sale)
        files = [altered(trips, case, blocks=blocks)]
        files += [
            altered(
                trips,
                case,
                blocks=blocks,
                states=tuple(it for it in claim.states if it is not state),
            )
            for state in claim.states
        ]
        assert "PROVEN" not in verifiers.agreed(files)


def test_a_limit_may_be_a_property_unless_it_changes_meanwhile(trips, answer, verifiers):
    clause = "telemetry.temperature > reported.limit for 30m"
    trips.log(trips.carried("limited", clause, limit=8), ("09:40", "10:30"))
    trips.run(op.update_twin("limited", set={"limit": 99}))
    case = trips.evidence("limited")
    assert answer(case).endswith(f"{WARM} {TWO_LEGS}")
    states = [
        replace(it, twins=(replace(it.twins[0], leaves=()),))
        for it in case.proof.proven.disclosed.states
    ]
    assert verifiers.agreed([altered(trips, case, states=tuple(states))]) == {"PROOF_STATE": 1}
    trips.run(op.update_twin("limited", set={"limit": 8}, observed_at=Timestamp(at("06:00"))))
    trips.run(op.update_twin("limited", set={"limit": 13}, observed_at=Timestamp(at("10:15"))))
    assert answer(trips.evidence("limited")).startswith("The SENDER'S WORD")


def test_only_figures_that_cannot_be_computed_are_the_senders_word(trips, cases, answer, verifiers):
    trips.log(
        trips.carried("odd", "abs(telemetry.temperature - 5.0) > 3.0 for 30m"), ("09:40", "10:30")
    )
    case = trips.evidence("odd")
    assert answer(case).startswith("The SENDER'S WORD, not computed: odd was in alarm from 09:40")
    assert not case.proof.proven.is_complete
    word = (StatedEpisode(at("10:00"), at("10:40"), False, 9.0, False),)
    files = [altered(trips, case, stated=()), altered(trips, cases["goes-on"], stated=word)]
    assert verifiers.agreed(files) == {"PROOF_STATE": 2}


@pytest.mark.parametrize("box", ["corrected-away", "taken-over", "before-pickup"])
def test_without_a_reading_a_correction_or_a_hand_over_it_is_not_proven(
    trips, cases, verifiers, box
):
    case, chance = cases[box], random.Random(box)
    claim = case.proof.proven.disclosed
    flat, files = decode(claim.readings), []
    for index in chance.sample(range(0, len(flat), 2), 4):
        middles = ([], [flat[index], flat[index + 1] + 0.1])
        others = (encode([*flat[:index], *it, *flat[index + 2 :]]) for it in middles)
        files += [altered(trips, case, readings=it) for it in others]
    needed = (b"correction/", b"custody/", b"custody-entry/", b"totals/", b"rule-version/")
    keys = [it.key for it in claim.states[-1].values if it.key.startswith(needed)]
    groups = [it for it in needed if any(key.startswith(it) for key in keys)]
    files += [altered(trips, case, states=without_values(claim, it)) for it in (*keys, *groups)]
    files.append(altered(trips, case, states=without_values(claim, b"custody")))
    files.append(
        altered(
            trips,
            case,
            states=without_values(claim, b"totals/", b"correction/"),
            readings=encode([]),
        )
    )
    files += [altered(trips, case, states=claim.states[:-1]), altered(trips, case, public=b"")]
    assert "PROVEN" not in verifiers.agreed(files)


CONDITIONS = [
    "telemetry.temperature > 8",
    "telemetry.temperature < 2 || 8 <= telemetry.temperature",
    "!(telemetry.temperature >= 2 && telemetry.temperature <= reported.limit)",
    "telemetry.temperature != null && telemetry.temperature < 3 && reported.armed",
    "telemetry.temperature == 9",
]


@pytest.mark.parametrize("seed", range(len(CONDITIONS)))
def test_the_episodes_are_those_that_a_mirror_finds(trips, answer, seed):
    chance, samples, time_us = random.Random(seed), [], at("06:00")
    box = trips.carried(f"random-{seed}", f"{CONDITIONS[seed]} for 10m", limit=8, armed=True)
    for _ in range(60):
        time_us += chance.choice([0, 1, 5, 5, 5, 20]) * MINUTE_US
        samples.append((time_us, chance.choice([1.0, 1.5, 5, 8, 9, 9, 12.5, 14, None, "off"])))
    trips.record(box, samples[::2])
    trips.record(box, samples[1::2])
    alone = [us for us, it in samples if [each for each, _ in samples].count(us) == 1 and it]
    trips.correct(box, {us: chance.choice([None, 0.5, 20.0]) for us in chance.sample(alone, 6)})
    case = trips.evidence(box, at("05:00"), at("20:00"))
    answer(case)
    for key, as_recorded in (("figures", False), ("before_corrections", True)):
        with trips.view() as view:
            inputs = inputs_of(view, condition_of(view, f"utility/{box}", 1), box)
            found = dispute.scan(view, inputs, 0, dispute.END_US, as_recorded=as_recorded).episodes
        figures = facts(case)[key] or facts(case)["figures"]
        names = ("start_us", "end_us", "held_us", "peak", "gap_us")
        found = [it for it in found if it.lasted or it.end_us is None]
        expected = [tuple(getattr(it, name) for name in names) for it in found]
        assert [tuple(map(it.get, names)) for it in figures["excursions"]] == expected
        assert sum(figures["by_custodian"].values()) == figures["held_us"]


def test_plain_evidence_has_the_clause_and_the_hand_overs_of_its_period(trips, verifiers):
    trips.log(trips.carried("plain"), ("09:40", "10:30"))
    trips.hand_over("plain", "maker", at("17:30"), note="ward 9")
    case = trips.case("plain", at("09:00"), at("12:00"))
    assert [each["receiver"] for each in facts(case)["custody"]] == ["polar", "swift"]
    assert "temperature > 8 for 30 minutes" in " ".join(case.proof.proven.summary)
    assert b"ward 9" not in case.proof.raw
    whole = trips.case("plain")
    assert "NOT recorded in the order" not in str(whole.proof.proven.summary)
    holed = without_values(whole.proof.proven.disclosed, b"custody-entry/plain/#2")
    files = [trips.file(case), trips.file(whole), altered(trips, whole, states=holed)]
    assert verifiers.agreed(files) == {"PROVEN": 2, "PROOF_STATE": 1}


def test_a_reader_of_the_alarm_and_its_series_gets_it_and_nobody_else(trips, cases, answer):
    admitted(trips, "maker/insurer", Role.OPERATOR)
    for path, code in (("event", Code.ACCESS_DENIED), ("telemetry", None)):
        rule = op.rule("identity:maker/insurer", [Permission.READ], path=path)
        trips.run(op.put_rule("second-leg", rule), by=[signer("utility/admin")])
        if code:
            with pytest.raises(LedgerError, match=code.value):
                trips.evidence("second-leg", by="maker/insurer")
    assert answer(trips.evidence("second-leg", by="maker/insurer")).endswith(ENDINGS["second-leg"])


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"alarm": "excursoin"}, "no rule raises an alarm .* excursion"),
        ({"alarm": "excursion", "with_parts": True}, "no other values or parts"),
        ({"alarm": "excursion", "from_us": at("15:00")}, "have no alarm"),
    ],
)
def test_a_request_that_has_no_answer_says_why(trips, cases, options, words):
    with pytest.raises(LedgerError, match=words):
        trips.case("goes-on", **options)


def test_the_single_file_verifier_checks_hand_overs_and_gives_no_verdict_on_an_alarm(
    trips, cases, tmp_path
):
    verdicts = []
    for case in (trips.case("goes-on"), cases["goes-on"]):
        (path := tmp_path / "claim.proof").write_bytes(case.proof.raw)
        command = [sys.executable, FORMATS / "verify.py", path, trips.genesis.chain_id.hex()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        verdicts.append((done.returncode, done.stdout.partition(":")[0]))
    assert verdicts == [(0, "PROVEN"), (2, "NOT CHECKED")]
