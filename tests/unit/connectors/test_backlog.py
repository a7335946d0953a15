"""In a backlog no twin waits long, no loud series starves, and a twin's series stay in step."""

from contextlib import closing

import pytest

from twinledger.connectors import Reading, backlog
from twinledger.connectors.store import Store
from twinledger.connectors.turns import Turns

START_US = 1_700_000_000_000_000


class Plant:
    """A backlog whose rounds are recorded at once."""

    def __init__(self, store, max_age_seconds=1.0):
        self.store, self.turns = store, Turns(one_by_one=False)
        self.backlog = backlog.Backlog(store, self.turns, False, max_age_seconds)

    def put(self, twins, numbers, name="flow"):
        self.store.add(
            [Reading(it, name, START_US + n, n).row() for n in numbers for it in twins], {}
        )

    def round(self):
        rows, _ = self.backlog.next_rows(self.store.last_id())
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
