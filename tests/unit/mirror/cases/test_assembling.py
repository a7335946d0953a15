"""A case has what was asked for and may be read, and names everything else."""

from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.protocol_2 import approving, asked, correcting, upgraded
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
    owners,
)
from tests.support.servers.postgres import empty_database
from tests.support.twins import build
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.series.corrections import SampleChange

pytestmark = pytest.mark.slow

DATABASES = ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
GUESTS_PATHS = ("reported/soh", "relationship", "event/door")
BASE, OVEN = "dtmi:utility:Base;1", "dtmi:utility:Oven;1"


def life_of_a_pack(archive):
    """One thing happens on each day. The pack is sold on day 8."""
    admit_guest(archive)
    values = {"soh": 100, "co2": 4107, "price": 7777777, "motor/rpm": 1, "size": {"x": 2}}
    days = [
        [
            op.create_twin("pack", set=values, desired={"soh": 95}),
            *(op.create_twin(it, set={"soh": 99, "lot": "L1"}) for it in ("cell", "spare", "car")),
            op.create_twin("classified", set={"soh": 1}),
            op.relate("pack", "contains", "cell"),
            op.relate("pack", "fitted_in", "car"),
            op.relate("pack", "tested_by", "classified"),
        ],
        [op.update_twin("pack", set={"soh": 97})],
        [op.update_twin("pack", set={"soh": 91}), op.raise_event("pack", "hot", 61)],
        [op.unrelate("pack", "contains", "cell")],
        [op.relate("spare", "built_into", "pack"), op.update_twin("pack", set={"soh": 83})],
        [op.raise_event("pack", "door", "ajar")],
        [op.close_alarm("pack", "hot", 7, "fan replaced")],
    ]
    for number, operations in enumerate(days, 1):
        archive.wait_until(day(number))
        archive.run(*operations)
    archive.run(*granting("car", *GUESTS_PATHS))
    archive.wait_until(day(8))
    assert approving(archive, asked(archive, op.transfer_twin("pack", "maker")), MAKER).committed
    archive.run(*granting("pack", *GUESTS_PATHS), by=[MAKER])
    archive.wait_until(day(9))
    archive.run(op.update_twin("pack", set={"soh": 55}), op.retire_twin("pack"), by=[MAKER])


def life_of_an_oven(archive):
    """Its readings are of 2013. It is hot at hour 30, and fails at hour 40."""
    base = build.model(BASE, build.telemetry("heat", "double"))
    base.contents[0].telemetry.unit = "degreeCelsius"
    oven = build.model(OVEN, build.telemetry("incident", "double"), build.prop("state", "string"))
    oven.extends.append(BASE)
    archive.run(op.register_model(base), op.register_model(oven))
    rule = 'when telemetry.heat > 60 then create "Order" related by concerns with status = "open"'
    adopt(archive, f"{rule} raise overheated", scope=f'model "{OVEN}"')
    archive.run(op.create_twin("oven", model=OVEN), op.create_twin("other"))
    archive.run(op.record("oven", {"heat": [(Timestamp(old(n)), 20.0 + n) for n in range(30)]}))
    hot = op.record("oven", {"heat": [(Timestamp(old(30.5)), 71.5)]})
    archive.run(hot, op.update_twin("other", set={"recipe": "tabasco"}))
    archive.run(op.record("oven", {"incident": [(Timestamp(old(40)), 1.0)]}))
    archive.run(op.record("oven", {"heat": [(Timestamp(old(100)), 12.0)]}))
    archive.run(*correcting("oven", "heat", [(old(2), 22.0)], SampleChange(old(2), 22.0, 5.0)))
    archive.run(op.update_twin("oven", set={"state": "scrapped"}))


@pytest.fixture(scope="module", params=DATABASES)
def archive(request):
    with closing(Archive(empty_database(request, request.param))) as archive:
        upgraded(archive)
        life_of_a_pack(archive)
        life_of_an_oven(archive)
        yield archive


@pytest.fixture
def empty(tmp_path):
    with closing(Archive(tmp_path / "mirror.sqlite")) as archive:
        yield archive


def kinds(case):
    return [kind for kind, _ in entries(case) if kind not in ("change", "value")]


def test_a_period_has_its_first_value_each_change_and_nothing_later(archive):
    case = archive.case("pack", day(2.5), day(7.5), ("soh", "co2"))
    assert courses(case) == {"pack co2": [4107], "pack soh": [97, 91, 83]}
    assert [each["complete"] for each in facts(case)["values"]] == [True, True]
    assert facts(case)["states"][-1]["until_us"] == day(8)
    assert kinds(case) == ["alarm", "alarm", "closing"]
    assert owners(case) == ["utility"]
    assert (case.notes.choices, case.notes.left_out) == ((), ())
    assert not any(it in case.proof.raw for it in (b"price", b"cell", b"classified"))


def test_an_open_end_has_the_sale_by_an_approval_and_the_retirement(archive):
    case = archive.case("pack", day(7.5), values=("co2",))
    assert owners(case) == ["utility", "maker"]
    assert kinds(case) == ["alarm", "transfer", "retirement"]  # the door was never closed
    assert "1 FURTHER value in those operations: pack's soh." in case.notes.discloses


def test_without_names_it_has_all_values_and_says_so(archive):
    case = archive.case("pack", to_us=day(1.5))
    (choice,) = case.notes.choices
    assert choice.endswith("you may read: desired/soh, co2, motor/rpm, price, size and soh.")
    assert case.notes.left_out == (
        "The creation: the same transaction is also about twins or matters that were not chosen.",
    )


def test_a_name_is_of_a_desired_value_or_of_all_below_it(archive):
    case = archive.case("pack", values=("desired/soh", "motor"), to_us=day(7))
    assert courses(case) == {"pack soh": [95], "pack motor/rpm": [1]}


@pytest.mark.parametrize(
    ("options", "detail"),
    [
        ({"values": ("SOH",)}, "pack has no value 'SOH' that you may read; did you mean soh?"),
        ({"values": ("size/x",)}, "size was written whole, so name it instead of 'size/x'"),
        (
            {"values": ("price",), "by": GUEST},
            "no value 'price' that you may read; choose from soh",
        ),
        (
            {"relationships": ("contain",)},
            "relationship 'contain' that you may read; did you mean contains?",
        ),
        ({"relationships": ("tested_by",), "by": GUEST}, "may read; choose from fitted_in"),
        ({"from_us": day(2), "to_us": day(2)}, "its end is excluded"),
        ({"to_us": day(0.5)}, "choose a later end"),
    ],
)
def test_a_request_that_means_nothing_is_refused_with_advice(archive, options, detail):
    with pytest.raises(LedgerError) as raised:
        archive.case("pack", **options)
    assert raised.value.detail.endswith(detail)


def test_parts_are_related_in_either_direction_at_some_time_of_the_period(archive):
    def parts(from_day, **options):
        case = archive.case("pack", day(from_day), day(6), ("soh",), **options)
        assert b"L1" not in case.proof.raw
        return {name: each for name, each in courses(case).items() if name != "pack soh"}

    others = {"car soh": [99], "classified soh": [1], "spare soh": [99]}
    assert parts(3.5, with_parts=True) == {"cell soh": [99], **others}
    assert parts(4.5, with_parts=True) == others
    assert parts(3.5, relationships=("built_into",)) == {"spare soh": [99]}


def test_a_value_may_be_one_that_only_the_parts_have(archive):
    case = archive.case("pack", values=("lot",), relationships=("contains",))
    assert courses(case) == {"cell lot": ["L1"]}


def test_nothing_hidden_enters_the_file_or_its_notes(archive):
    case = archive.case("pack", to_us=day(7.5), with_parts=True, by=GUEST)
    assert courses(case) == {"car soh": [99], "pack soh": [100, 97, 91, 83]}
    assert entries(case, "alarm") == [("alarm", pytest.approx(day(6), abs=HOUR_US))]
    everything = case.proof.raw + repr(case.notes).encode()
    hidden = (b"classified", b"spare", b"cell", b"price", b"co2", b"hot", b"fan replaced")
    assert [each for each in hidden if each in everything] == []
    with pytest.raises(LedgerError, match=Code.TWIN_NOT_FOUND):
        archive.case("classified", by=GUEST)


def test_a_readable_alarm_in_a_partly_hidden_transaction_is_announced(empty):
    admit_guest(empty)
    empty.run(op.create_twin("a"), *granting("a", "event"))
    empty.run(op.raise_event("a", "hot"), op.update_twin("a", set={"recipe": "tabasco"}))
    case = empty.case("a", by=GUEST)
    assert b"tabasco" not in case.proof.raw
    assert case.notes.left_out[0] == (
        "1 of 1 alarm: the proof would disclose a transaction, parts of which are hidden from you."
    )


def test_old_readings_in_new_blocks_are_chosen_by_their_own_times(archive):
    case = archive.case("oven", old(0), old(48), ("heat", "incident"))
    heat, incident = facts(case)["series"]
    assert (heat["count"], heat["min"], heat["max"], heat["unit"]) == (31, 5, 71.5, "degreeCelsius")
    assert (len(heat["periods"]), len(heat["correction_records"])) == (48, 1)
    assert (incident["count"], len(incident["periods"])) == (1, 1)
    assert entries(case, "alarm", "sample") == [("alarm", old(30.5)), ("sample", old(40))]
    assert [*courses(case).values()] == [["open"]]
    assert sorted(facts(case)["models"]) == [BASE, OVEN]
    assert not any(each in case.proof.raw for each in (b"tabasco", b"scrapped"))
    assert case.notes.left_out == ()


def test_a_period_after_the_alarm_has_the_alarm_and_the_work_order_that_are_still_open(archive):
    case = archive.case("oven", old(99.5), old(100.5), ("heat",))
    assert entries(case, "alarm") == [("alarm", old(30.5))]
    assert [*courses(case).values()] == [["open"]]
    assert case.notes.choices[0] == "It has 1 earlier alarm, still open when the period began."
    assert case.notes.choices[1].startswith("The totals of heat are widened to whole hours")


def test_an_hour_that_takes_in_a_later_sample_is_announced(archive):
    (choice,) = archive.case("oven", old(0), old(30.25), ("heat",)).notes.choices
    assert choice.endswith("takes in samples from outside the period, in its first or last hour.")


def test_a_sparse_sample_is_left_out_if_its_transaction_has_another_value(empty):
    empty.run(op.create_twin("a"))
    at = Timestamp(old(1))
    empty.run(op.record("a", {"incident": [(at, 1)], "recipe": [(at, "tabasco")]}))
    case = empty.case("a", values=("incident",))
    assert (b"tabasco" in case.proof.raw, facts(case)["series"][0]["count"]) == (False, 1)
    assert case.notes.left_out == (
        "1 of 1 recording of incident: the same transaction has values that were not chosen.",
    )


def test_a_late_report_does_not_disclose_a_later_owner_or_value(empty):
    empty.run(op.create_twin("a", set={"soh": 9, "co2": 1}))
    empty.wait_until(day(2))
    empty.run(op.update_twin("a", set={"co2": 2}))
    empty.run(op.update_twin("a", set={"soh": 8}, observed_at=Timestamp(day(0.5))))
    empty.run(op.transfer_twin("a", "maker"), by=[UTILITY, MAKER])
    empty.run(op.update_twin("a", set={"soh": 7}, observed_at=Timestamp(day(0.6))), by=[MAKER])
    case = empty.case("a", to_us=day(1), values=("soh", "co2"))
    assert (courses(case), owners(case)) == ({"a co2": [1], "a soh": [9, 8]}, ["utility"])
    assert case.notes.left_out[0].startswith("1 of 3 values of soh: ")


def test_a_private_value_is_named_as_left_out(empty):
    empty.run(op.create_twin("a", set={"soh": 9}))
    empty.run(op.put_content("a", "reported/price", bytes(32), ["member:utility"]))
    for values in ((), ("price",)):
        assert empty.case("a", values=values).notes.left_out[0].startswith("price: private.")


def test_many_changes_are_shown_by_their_ends_their_extremes_and_even_steps(empty):
    empty.run(op.create_twin("a"))
    for number in range(161):
        soh = {37: -5, 111: 500}.get(number, number)
        empty.run(op.update_twin("a", set={"soh": soh}, observed_at=Timestamp(old(number))))
    case = empty.case("a", values=("soh",))
    assert courses(case) == {"a soh": [0, 10, 20, -5, 40, 60, 80, 100, 500, 120, 140, 160]}
    assert case.notes.left_out == (
        "149 of 161 values of soh: a file has at most 12 states. A shorter period gives more.",
    )


def flood(archive, blocks, per_block, count):
    """Gives `a` updates of soh, 400 hours of heat, an alarm in each block, and one rare alarm."""
    archive.run(op.create_twin("a"))
    for first in range(0, count, 200):
        samples = [(Timestamp(old(n * 400 / count)), float(n)) for n in range(first, first + 200)]
        archive.run(op.record("a", {"heat": samples}))
    for number in range(blocks):
        updates = [op.update_twin("a", set={"soh": number})] * per_block
        alarm = op.raise_event("a", "smoke" if number == blocks // 2 else "door", number)
        archive.append(archive.sign(*updates), archive.sign(alarm))


@pytest.mark.parametrize(
    ("blocks", "per_block", "count"),
    [(150, 1, 400), pytest.param(1_000, 100, 100_000, marks=pytest.mark.full)],
)
def test_alarms_come_before_charts_and_every_cut_is_announced(empty, blocks, per_block, count):
    flood(empty, blocks, per_block, count)
    case = empty.case("a", values=("soh", "heat"))
    assert 95_000 < len(case.proof.raw) < 100_000
    alarms = [each for each in facts(case)["timeline"] if each["kind"] == "alarm"]
    assert "smoke" in [each["name"] for each in alarms]
    assert alarms[-1]["height"] - alarms[0]["height"] == blocks - 1
    assert case.notes.left_out[0] == (
        f"{blocks - len(alarms):,} of {blocks:,} alarms: there is no room. The first and the last"
        " ones are included. A shorter period or a larger size gives more."
    )
    assert courses(case)["a soh"][-1] == blocks - 1
    assert facts(case)["series"][0]["max"] == count - 1
    assert len(facts(case)["states"]) <= 3


@pytest.mark.parametrize(
    ("kilobytes", "periods"), [(30, 40), pytest.param(300, 400, marks=pytest.mark.full)]
)
def test_totals_are_as_fine_as_the_size_allows(empty, kilobytes, periods):
    flood(empty, 0, 0, 400)
    case = empty.case("a", kilobytes=kilobytes)
    (heat,) = facts(case)["series"]
    assert (heat["count"], len(heat["periods"])) == (400, periods)
    assert len(case.proof.raw) < kilobytes * 1_000


def test_an_end_after_the_newest_block_is_announced_as_not_proven(empty):
    empty.run(op.create_twin("a", set={"soh": 9}))
    (sentence,) = empty.case("a", to_us=day(1)).notes.left_out
    assert sentence.endswith("2026 at 00:00:00 UTC: there is no later block yet.")


def test_a_work_order_that_was_closed_before_the_period_is_not_included(empty):
    adopt(empty, 'when hot then create "Order" related by concerns with status = "open"')
    empty.run(op.create_twin("a", model="Machine", set={"hot": True}))
    (first,) = (key.split(b"/")[1].decode() for key, _ in empty.state.scan(b"relationship/"))
    empty.run(
        op.update_twin(first, set={"status": "done"}), op.update_twin("a", set={"hot": False})
    )
    empty.wait_until(day(2))
    empty.run(op.update_twin("a", set={"hot": True}))

    def statuses(from_us):
        own = courses(empty.case("a", from_us))
        return sorted(each for name, (each, *_) in own.items() if name.endswith("status"))

    assert (statuses(None), statuses(day(1))) == (["done", "open"], ["open"])


def test_of_several_changes_in_one_block_the_last_is_shown(empty):
    empty.run(op.create_twin("a"))
    for first in (0, 10, 20):
        empty.run(*(op.update_twin("a", set={"soh": first + each}) for each in range(10)))
    case = empty.case("a")
    assert courses(case) == {"a soh": [9, 19, 29]}
    assert case.notes.left_out[0].startswith("27 of 30 values of soh: replaced within their own")


def test_an_alarm_may_share_its_transaction_with_an_operation_on_no_twin(empty):
    empty.run(op.create_twin("a"), op.raise_event("a", "hot"), op.register_model(build.model(BASE)))
    assert "alarm" in kinds(empty.case("a"))
