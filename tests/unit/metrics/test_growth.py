"""Growth is reported only as far as the readings tell it."""

from pathlib import Path

import pytest

from twinledger.client import Growth
from twinledger.metrics.growth import FILE_NAME, GrowthLog, Reading

HOUR, DAY = 3600, 86_400


def after(folder: Path, *readings: tuple[int, int, int | None]) -> Growth:
    """Returns the growth after these readings, with a restart after each."""
    for each in readings:
        log = GrowthLog(folder, "a")
        log.save(log.note(Reading(*each)))
    return GrowthLog(folder, "a").growth()


def test_a_rate_needs_ten_minutes_and_is_measured_anew_after_pruning(tmp_path: Path):
    assert after(tmp_path, (0, 100, 490), (300, 101, 489)) == Growth(101, None, 300)
    assert after(tmp_path, (HOUR, 110, 480)) == Growth(110, 240, HOUR, 2.0)
    assert after(tmp_path, (2 * HOUR, 10, 725)) == Growth(10)
    assert after(tmp_path, (3 * HOUR, 15, 720)) == Growth(15, 120, HOUR, 6.0)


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
