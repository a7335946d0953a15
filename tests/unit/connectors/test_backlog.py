"""In a backlog no twin waits long, no loud series starves, and a twin's series stay in step."""

from contextlib import closing

import pytest

from tests.support.execution.ruling import definition
from twinledger.client.delivery.needs import Needs
from twinledger.connectors import Kind, Reading, backlog
from twinledger.connectors.store import Store
from twinledger.connectors.turns import Turns

START_US = 1_700_000_000_000_000


class Plant:
    """A backlog whose rounds are recorded at once."""

    def __init__(self, store, max_age_seconds=1.0, rules=()):
        self.needs = Needs(map(definition, rules))
        self.store, self.turns = store, Turns(one_by_one=False)
        self.backlog = backlog.Backlog(store, self.turns, False, max_age_seconds)

    def put(self, twins, numbers, name="flow", kind=Kind.SAMPLE):
        self.store.add(
            [Reading(it, name, START_US + n, n, kind).row() for n in numbers for it in twins], {}
        )

    def round(self):
        rows, _ = self.backlog.next_rows(self.store.last_id(), self.needs)
        self.store.finish(rows)
        self.turns.note_recorded(rows)
        return rows


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "_ROUND_ROWS_MAX", 40)
    with closing(Store(tmp_path / "outbox", b"chain", "dairy/gateway", 2**30)) as store:
        yield store


def vats(count):
    return [f"vat-{n}" for n in range(count)]


def test_a_deep_backlog_keeps_no_twin_waiting_for_many_rounds(store):
    plant = Plant(store)
    plant.put(vats(40), range(45))
    assert {row.twin for _ in range(20) for row in plant.round()} == {*vats(40)}


@pytest.mark.parametrize("max_age_seconds", [60, float("inf")])
def test_the_readings_of_a_long_wait_stay_together(store, max_age_seconds):
    plant = Plant(store, max_age_seconds)
    plant.put(vats(40), range(40))
    assert [row.twin for row in plant.round()] == ["vat-0"] * 40


def test_a_loud_series_among_many_quiet_ones_sends_its_oldest_rows_in_one_turn(store):
    plant = Plant(store)
    plant.put(["vat"], range(100), "vibration")
    for number in range(20):
        plant.put(["vat"], [100], f"level{number}")
    assert sum(row.name == "vibration" for row in plant.round()) >= 40


def test_no_series_overtakes_another_of_its_twin_that_had_no_rows_when_the_line_formed(store):
    plant = Plant(store)
    plant.put(["vat"], [0], "limit")
    plant.round()
    plant.put(["first"], range(40))
    plant.put(["vat"], [1])
    plant.round()
    plant.put(["vat"], [2], "limit")
    plant.put(["vat"], [3])
    assert [row.time_us - START_US for _ in range(2) for row in plant.round()] == [1, 2, 3]


def known_plant(store, *rules):
    """Has a deep backlog of ten known twins."""
    plant = Plant(store, rules=rules)
    plant.put(vats(10), [0])
    plant.put(["vat-9"], [0], "most", Kind.PROPERTY)
    plant.round()
    plant.put(vats(10), range(1, 41))
    return plant


def test_a_twin_is_hurried_when_a_long_silence_is_nearly_over(store):
    plant = known_plant(store, "when silent(telemetry.flow) for 1h then raise offline")
    assert {row.twin for row in plant.round()} == {"vat-0"}
    plant.turns.recorded["sample flow of vat-9"] -= 3_000
    assert {row.twin for row in plant.round()} == {"vat-1", "vat-9"}
    assert {row.twin for row in plant.round()} == {"vat-2"}


@pytest.mark.parametrize(("flows", "limits"), [(1, 5), (5, 1)])
@pytest.mark.parametrize("reads_rules", [True, False])
def test_of_two_compared_values_the_rarer_does_not_run_ahead(store, flows, limits, reads_rules):
    plant = Plant(store, rules=["require telemetry.flow <= reported.most"])
    plant.needs = plant.needs if reads_rules else None
    for n in range(41):
        plant.put(vats(9) + ["own"] * (n % flows == 0), [n])
        plant.put(["own"] * (n % limits == 0), [n], "most", Kind.PROPERTY)
        if not n:
            plant.round()
    ids = [row.id for rows in iter(plant.round, []) for row in rows if row.twin == "own"]
    assert (ids, len(ids)) == (sorted(ids), 48)


def test_a_compared_property_that_comes_later_brings_its_twins_turn_forward(store):
    plant = known_plant(store, "require telemetry.flow <= reported.most")
    plant.round()
    plant.put(["vat-9"], [41], "most", Kind.PROPERTY)
    rows = plant.round() + plant.round()
    assert [row.time_us - START_US for row in rows if row.twin == "vat-9"] == [*range(1, 42)]


@pytest.mark.parametrize(
    "rules",
    [
        ["when telemetry.flow > 8 for 10s then raise high"],
        ["require telemetry.heat < related(feeds).telemetry.flow"],
        ["derive reported.b = telemetry.flow", "when silent(reported.b) for 9s then raise off"],
        None,
    ],
    ids=["duration", "related", "derived", "unreadable"],
)
def test_twins_advance_together_if_a_rule_may_notice_a_wait(store, rules):
    plant = known_plant(store, *rules or ())
    plant.needs = rules and plant.needs
    for _ in range(10):
        assert [row.twin for row in plant.round()] == vats(10) * 4
