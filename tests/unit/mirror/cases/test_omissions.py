"""A case tells nothing hidden or later, and is silent about nothing that it lacks."""

import re
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.execution.chain import MAKER, UTILITY, signer
from tests.support.execution.protocol_2 import correcting, upgraded
from tests.support.execution.ruling import adopt
from tests.support.mirror.evidence import (
    GUEST,
    Archive,
    admit_guest,
    courses,
    day,
    entries,
    facts,
    granting,
    old,
)
from tests.support.servers.postgres import empty_database
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror import cases
from twinledger.mirror.typed_names import split_names
from twinledger.v1.operation_pb2 import MigrateTwin, Operation


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def archive(request):
    with closing(Archive(empty_database(request, request.param))) as archive:
        upgraded(archive)
        yield archive


def at(number):
    return Timestamp(day(number))


def alarm_names(case):
    return [each["name"] for each in facts(case)["timeline"] if each["kind"] == "alarm"]


def test_only_the_module_that_applies_the_rights_names_a_table():
    unchecked = re.compile(r"mirror\.database|view\.(state|connection)|visibility\.state")
    files = Path(cases.__file__).parent.glob("*.py")
    assert [each.name for each in files if unchecked.search(each.read_text())] == ["readable.py"]


@pytest.mark.slow
def test_a_twin_of_ones_own_is_no_probe_for_hidden_properties(archive):
    admit_guest(archive)
    archive.run(op.create_twin("pack", set={"soh": 9}), *granting("pack", "reported/soh"))
    mine = op.create_twin("mine", set={"price": 0, "lawsuit": 0})
    archive.run(mine, op.relate("mine", "probes", "pack"), by=[signer(GUEST)])
    for price in (500, 1, 9_999, 600):
        archive.run(op.update_twin("pack", set={"price": price}))
    archive.run(op.update_twin("pack", delete=["price"]))
    had, lacked = (
        archive.case("pack", values=(each,), with_parts=True, by=GUEST)
        for each in ("price", "lawsuit")
    )
    assert (had.notes.left_out, courses(had)) == (lacked.notes.left_out, {"mine price": [0]})
    assert len(facts(had)["states"]) == 1


@pytest.mark.slow
def test_a_hidden_late_report_does_not_move_the_last_state(archive):
    admit_guest(archive)
    for each in ("pack", "cell"):
        archive.run(op.create_twin(each, set={"soh": 9}))
    archive.run(*granting("pack", "reported/soh"), *granting("cell", "relationship"))
    archive.run(op.relate("cell", "built_into", "pack"))
    last = archive.size - 1
    archive.wait_until(day(2))
    archive.run(op.update_twin("pack", set={"price": 1}, observed_at=at(0.5)))
    archive.run(op.update_twin("cell", set={"soh": 1}, observed_at=at(0.5)))
    case = archive.case("pack", to_us=day(1), with_parts=True, by=GUEST)
    assert facts(case)["states"][-1]["height"] == last


@pytest.mark.slow
def test_work_orders_count_whoever_made_them_until_they_are_finished(archive):
    adopt(archive, 'when hot then create "Order" related by concerns with status = "open"')
    archive.run(op.create_twin("a", model="Machine", set={"hot": True}))
    (by_rule,) = (key.split(b"/")[1].decode() for key, _ in archive.state.scan(b"relationship/"))
    archive.run(op.update_twin(by_rule, set={"status": "in progress"}))
    for twin_id, model, status in (
        ("manual", "Order", "open"),
        ("over", "Order", "Done"),
        ("scrapped", "Order", "open"),
        ("valve", "Valve", "open"),
    ):
        archive.run(op.create_twin(twin_id, model=model, set={"status": status}))
        archive.run(op.relate(twin_id, "concerns", "a"))
    archive.run(op.create_twin("job", model="Work_Order", set={"status": "planned"}))
    archive.run(op.relate("a", "has_job", "job"), op.retire_twin("scrapped"))
    archive.wait_until(day(3))
    case = archive.case("a", day(1), day(2), ("hot",))
    assert courses(case) == {
        "a hot": [True],
        f"{by_rule} status": ["in progress"],
        "job status": ["planned"],
        "manual status": ["open"],
    }
    assert [each.partition(". ")[0] for each in case.notes.left_out] == [
        "Work orders that were finished before the period: over and scrapped",
        "The status of related twins that may be work orders: valve",
    ]
    case = archive.case("a", day(1), day(2), ("status",), relationships=("concerns",))
    assert (courses(case)["valve status"], courses(case)["over status"]) == (["open"], ["Done"])
    assert case.notes.left_out == ()


def test_an_alarm_counts_if_it_was_open_when_the_period_began(archive):
    archive.run(op.create_twin("a"))
    archive.run(*(op.raise_event("a", each) for each in ("crack", "door", "leak")))
    archive.run(op.close_alarm("a", "door", 4, "shut"))
    archive.wait_until(day(3))
    archive.run(op.close_alarm("a", "leak", 4, "sealed"))
    case = archive.case("a", day(1), day(2))
    assert case.notes.choices == ("It has 2 earlier alarms, still open when the period began.",)
    assert (alarm_names(case)[0], b"sealed" in case.proof.raw) == ("crack", False)


@pytest.mark.slow
def test_alarms_that_nobody_ever_closed_do_not_bury_the_period(archive):
    archive.run(op.create_twin("a"))
    for each in ("crack", "noise", "crack", "noise"):
        archive.run(op.raise_event("a", each))
    archive.wait_until(day(1.5))
    archive.run(op.raise_event("a", "noise"))
    archive.wait_until(day(3))
    case = archive.case("a", day(1), day(2))
    assert alarm_names(case) == ["crack", "noise"]
    (note,) = case.notes.left_out
    assert note == (
        "3 open alarms from before the period, older than another of the same name."
        " An earlier beginning includes them."
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "later",
    [
        [op.raise_event("a", "fire")],
        [op.retire_twin("a")],
        correcting("a", "heat", [(day(1.5), 42.5)], SampleChange(day(1.5), 42.5, 17.0)),
    ],
)
def test_nothing_dated_after_the_end_comes_along_with_an_alarm(archive, later):
    archive.run(op.create_twin("a", set={"soh": 9}))
    archive.wait_until(day(2))
    archive.run(op.record("a", {"heat": [(at(1.5), 42.5)]}))
    archive.run(op.raise_event("a", "hot", observed_at=at(0.5)), *later)
    case = archive.case("a", to_us=day(1), values=("soh",))
    assert [kind for kind, _ in entries(case)] == ["creation"]
    assert case.notes.left_out == (
        "1 of 1 alarm: the same transaction has something dated after the period.",
    )


def test_only_a_correction_names_a_later_owner_and_none_has_a_later_sample(archive):
    samples = [(old(1.1), 20.0), (old(2.9), 987.25)]
    archive.run(op.create_twin("a"))
    archive.run(op.record("a", {"heat": [(Timestamp(time_us), it) for time_us, it in samples]}))
    archive.run(*correcting("a", "heat", samples[1:], SampleChange(*samples[1], 30.0)))
    archive.run(op.transfer_twin("a", "maker"), by=[UTILITY, MAKER])
    archive.run(*correcting("a", "heat", samples[:1], SampleChange(*samples[0], 21.0)), by=[MAKER])
    archive.run(op.raise_event("a", "hot", observed_at=Timestamp(old(2))), by=[MAKER])
    case = archive.case("a", old(1), old(2.5), ("heat",))
    assert ([kind for kind, _ in entries(case)], facts(case)["series"][0]["min"]) == (
        ["correction"],
        21,
    )
    assert "from 20.0 to 21.0" in " ".join(case.proof.proven.claim.statements)
    assert "A later owner corrected heat, so the file names that company." in case.notes.choices
    owner = "its author would give away an owner from after the period."
    assert case.notes.left_out == (
        f"1 of 1 alarm: {owner}",
        "The details of 1 correction of heat: it has a sample from after the period.",
        "The single samples of heat: they come only with all their corrections.",
    )


@pytest.mark.slow
def test_large_transactions_do_not_shut_out_the_other_alarms(archive):
    archive.run(op.create_twin("a", set={"soh": 9}))
    for number in range(8):
        bulk = [op.update_twin("a", set={"dump": "x" * 30_000})] * (number not in (3, 4))
        archive.run(op.raise_event("a", "hot", number), *bulk)
    case = archive.case("a", values=("soh",), kilobytes=30)
    assert alarm_names(case) == ["hot", "hot"]
    assert case.notes.left_out == (
        "6 of 8 alarms: there is no room. A shorter period or a larger size gives more.",
    )
    (sentence, *_) = archive.case("a", values=("dump",), kilobytes=30).notes.left_out[1:]
    assert sentence == "6 of 6 values of dump: there is no room. A larger size gives more."


def test_parts_have_the_chosen_values_in_any_form_but_no_sample_that_was_corrected_later(archive):
    archive.run(op.create_twin("pack", set={"soh": 9, "motor/rpm": 1}))
    archive.run(op.create_twin("cell", set={"motor/oil": 7}), op.relate("pack", "has", "cell"))
    archive.run(op.record("cell", {"soh": [(at(0), 55.5)], "heat": [(at(0), 999.0)]}))
    archive.wait_until(day(3))
    archive.run(*correcting("cell", "heat", [(day(0), 999.0)], SampleChange(day(0), 999.0, 20.0)))
    case = archive.case("pack", to_us=day(2), values=("soh", "motor", "heat"), with_parts=True)
    assert courses(case) == {"cell motor/oil": [7], "pack motor/rpm": [1], "pack soh": [9]}
    assert (b"telemetry/soh" in case.proof.raw, b"heat" in case.proof.raw) == (True, False)
    assert case.notes.left_out[0].startswith("The last sample of cell's heat: it was corrected")


@pytest.mark.slow
def test_a_migration_is_announced_and_earlier_samples_do_not_get_the_new_unit(archive):
    for version, unit in ((1, "degreeFahrenheit"), (2, "degreeCelsius")):
        model = build.model(f"dtmi:utility:Oven;{version}", build.telemetry("heat", "double"))
        model.contents[0].telemetry.unit = unit
        archive.run(op.register_model(model))
    archive.run(op.create_twin("a", model="dtmi:utility:Oven;1"))
    archive.run(op.record("a", {"heat": [(at(0), 140.0)]}))
    archive.wait_until(day(2))
    archive.run(Operation(migrate_twin=MigrateTwin(twin_id="a", model="dtmi:utility:Oven;2")))
    whole, before = archive.case("a"), archive.case("a", to_us=day(1))
    assert [facts(it)["series"][0]["unit"] for it in (whole, before)] == ["", "degreeFahrenheit"]
    assert whole.notes.left_out[0].startswith('The migration from the model "dtmi:utility:Oven;1"')
    assert before.notes.left_out == ()


def test_an_end_between_a_creation_and_a_sale_in_one_block_is_refused(archive):
    archive.wait_until(day(2))
    made = op.create_twin("a", set={"soh": 9}, observed_at=at(1))
    archive.run(made, op.transfer_twin("a", "maker"), by=[UTILITY, MAKER])
    with pytest.raises(LedgerError, match=r"BAD_REQUEST.*choose a later end"):
        archive.case("a", to_us=day(1.5))


@pytest.mark.slow
def test_a_private_value_that_once_was_public_is_not_said_to_be_left_out_wholly(archive):
    archive.run(op.create_twin("a", set={"price": 4_200}))
    archive.run(op.update_twin("a", delete=["price"]))
    archive.run(op.put_content("a", "reported/price", bytes(32), ["member:utility"]))
    case = archive.case("a")
    assert courses(case) == {"a price": [4_200]}
    assert case.notes.left_out[-1].startswith("The private value of price, but NOT its earlier")


def test_a_swap_of_parts_and_the_removal_of_a_value_are_in_the_timeline(archive):
    archive.run(op.create_twin("car", set={"seal": "intact"}))
    archive.run(*(op.create_twin(each) for each in ("old", "new", "spare", "lessee")))
    archive.run(op.relate("old", "fitted_in", "car"))
    archive.run(op.unrelate("old", "fitted_in", "car"), op.relate("new", "fitted_in", "car"))
    archive.run(op.relate("spare", "fitted_in", "car"), op.relate("car", "leased_to", "lessee"))
    archive.run(op.update_twin("car", delete=["seal"]))
    case = archive.case("car", relationships=("fitted_in",))
    assert [(it["kind"], it["twin"]) for it in facts(case)["timeline"]][1:] == [
        *(("relationship", each) for each in ("old", "old", "new", "spare")),
        ("value", "car"),
    ]
    assert b"lessee" not in case.proof.raw
    (sentence,) = case.notes.left_out
    assert sentence.startswith("1 of 3 fittings of parts: the same transaction is also about twins")


@pytest.mark.slow
def test_constant_values_leave_the_room_to_the_one_that_changes(archive):
    archive.run(op.create_twin("a", set={f"v{each}": "x" * 300 for each in range(10)}))
    for soh in range(5):
        archive.run(op.update_twin("a", set={"soh": soh}))
    case = archive.case("a", kilobytes=40)
    assert (courses(case)["a soh"], case.notes.left_out) == ([0, 1, 2, 3, 4], ())
    assert all(each["complete"] for each in facts(case)["values"])


@pytest.mark.slow
def test_if_not_all_hours_fit_the_day_of_an_excursion_has_them(archive):
    admit_guest(archive)
    archive.run(op.create_twin("a"), *granting("a", "telemetry/heat"))
    hours = (each for each in range(96) if each != 33)
    samples = [(Timestamp(old(each)), 50.0 if each == 30 else 4.0 + each % 2) for each in hours]
    archive.run(op.record("a", {"heat": samples}))
    case = archive.case("a", kilobytes=30, by=GUEST)
    (hottest,) = (each for each in facts(case)["series"][0]["periods"] if each["max"] == 50)
    assert (hottest["from_us"], hottest["to_us"]) == (old(30), old(31))
    assert (facts(case)["series"][0]["count"], len(case.proof.raw) < 30_000) == (95, True)
    assert case.notes.choices[-1].startswith("The totals of heat are partly by day")


def test_a_comma_in_the_brackets_of_a_name_does_not_end_it():
    assert split_names(["soh, Size (w, h),", "soh"]) == ("soh", "Size (w, h)")
