"""Growth is reported only as far as the readings tell it."""

from pathlib import Path

import pytest

from twinledger.client import Growth
from twinledger.system.metrics.growth import FILE_NAME, GrowthLog, Reading

HOUR, DAY = 3600, 86_400


def after(folder: Path, *readings: tuple[int, int, int | None]) -> Growth:
    """Returns the growth after these readings, with a restart after each."""
    for each in readings:
        log = GrowthLog(folder, "a")
        log.save(log.note(Reading(*each)))
    return GrowthLog(folder, "a").growth()


def test_a_rate_needs_ten_minutes_and_goes_on_after_pruning(tmp_path: Path):
    assert after(tmp_path, (0, 100, 490), (300, 101, 489)) == Growth(101, None, 300)
    assert after(tmp_path, (HOUR, 110, 480)) == Growth(110, 240, HOUR, 2.0)
    assert after(tmp_path, (2 * HOUR, 10, 960)) == Growth(10, 240, HOUR, 4.0)
    assert after(tmp_path, (3 * HOUR, 20, 950)) == Growth(20, 240, 2 * HOUR, 950 / 240)


SHAPES = {
    "steady": lambda _: 0,
    "sawtooth": lambda step: step % 17 * 5_000,
    "slow sawtooth": lambda step: step % 100 * 1_000,
    "large drop": lambda step: -(10**7) * (step > 300),
    "small drop": lambda step: -9_000 * (step > 300),
    "slow drop": lambda step: -(10**6) * min(max(step - 300, 0), 5),
    "two drops": lambda step: -(10**7) * ((step > 300) + (step > 330)),
    "drop in a sawtooth": lambda step: step % 17 * 500 - 10**7 * (step > 300),
    "dip": lambda step: -(10**6) * (step == 300),
    "passing file": lambda step: 10**6 * (200 < step < 220),
}


@pytest.mark.parametrize("per_step", [0, 100])
@pytest.mark.parametrize("shape", SHAPES)
def test_falling_sizes_neither_hide_growth_nor_add_to_it(tmp_path: Path, shape: str, per_step: int):
    log = GrowthLog(tmp_path, "a")
    for step in range(350):
        size = 10**8 + step * per_step + SHAPES[shape](step)
        log.note(Reading(step * 300, size, 10**9 - size))
        if step > 288:
            growth = log.growth()
            of_disk = (10**9 - size) / (growth.days_until_full or float("inf"))
            assert [growth.bytes_per_day, of_disk] == pytest.approx([288 * per_step] * 2, abs=600)


def test_an_import_counts_at_once_and_for_a_day_among_compactions(tmp_path: Path):
    log = GrowthLog(tmp_path, "a")
    for hour in range(54):
        log.note(Reading(hour * HOUR, hour % 5 * 100 + 10**6 * (hour >= 30), None))
        if hour >= 30:
            assert log.growth().bytes_per_day == pytest.approx(10**6, rel=0.01)


def test_it_spans_a_long_stop_forgets_older_days_and_survives_a_clock_set_back(tmp_path: Path):
    assert after(tmp_path, (0, 0, None), (3 * DAY, 30, None)) == Growth(30, 10, 3 * DAY)
    assert after(tmp_path, (4 * DAY, 30, None)) == Growth(30, 0, DAY)
    assert after(tmp_path, (DAY, 31, None)) == Growth(31)


def test_whatever_else_fills_the_disk_shortens_the_days(tmp_path: Path):
    assert after(tmp_path, (0, 0, 400), (DAY, 1, 300)).days_until_full == 3


def test_the_readings_of_another_store_or_a_damaged_file_do_not_count(tmp_path: Path):
    after(tmp_path, (0, 7, 1))
    assert GrowthLog(tmp_path, "b").growth() == Growth()
    file = tmp_path / FILE_NAME
    for text in (file.read_text().replace("7", "-7"), "[]", "{", "{}"):
        file.write_text(text)
        assert after(tmp_path) == Growth()


def test_a_large_writer_stands_out_among_many_and_fades(tmp_path: Path):
    log = GrowthLog(tmp_path, "a")
    log.note_written("large", 400_000)
    for number in range(10_000):
        log.note_written(str(number), 40)
    assert len(log.note(Reading(0, 0, 0))) < 40_000
    assert (log.growth().writers["large"], len(log.growth().writers)) == (0.5, 5)
    log.note(Reading(DAY, 0, 0))
    log.note_written("new", 800_000)
    assert log.growth().writers["large"] == pytest.approx(0.1)
