"""Tables that release 1.1.0 read rightly keep their series, times and values."""

import pytest

from tests.support.bulk.tables import read

TIMES = [f"2026-03-01T08:{i:02}:00Z" for i in range(40)]
DAYS = ["2026-03-14", "2026-03-15"]


def table(header, *columns):
    rows = (",".join(map(str, it)) for it in zip(*columns, strict=False))
    return "\n".join([header, *rows, ""])


def advises(reading, option):
    return any(option in each for each in reading.notes)


@pytest.mark.parametrize(
    ("header", "labels"),
    [
        ("sky", ["clear", "cloudy"] * 20),
        ("location", ["depot"] * 20 + ["road"] * 20),
        ("job id", ["a"] * 20 + ["b"] * 20),
    ],
)
def test_labels_that_only_may_name_sensors_get_a_note(tmp_path, header, labels):
    wide = table(f"time,{header},a", TIMES, labels, range(40))
    long = table(f"time,{header},tag,value", TIMES, labels, "a" * 40, range(40))
    for reading in (read(tmp_path, wide, twin="p", column="a"), read(tmp_path, long, twin="p")):
        assert ([*reading.series], reading.values) == (["p a"], [*range(40)])
        assert advises(reading, "--group-by")


@pytest.mark.parametrize("header", ["phase", "program"])
def test_a_reading_may_jump_when_a_machine_does_something_else(tmp_path, header):
    power = [900] * 20 + [5] * 20
    text = table(f"time,{header},a", TIMES, ["heat"] * 20 + ["rest"] * 20, power)
    assert read(tmp_path, text, twin="p", column="a").values == power


@pytest.mark.parametrize("header", ["depth", "phase", "line", "zone", "tank"])
def test_numbers_that_take_turns_stay_a_series(tmp_path, header):
    reading = read(tmp_path, table(f"time,{header},a", TIMES, "12" * 20, range(40)), twin="p")
    assert [*reading.series] == [f"p {header}", "p a"]


def test_a_few_readings_that_move_together_name_no_sensors(tmp_path):
    text = table("time,tank,level", TIMES, [19, 20] * 2, [399, 400] * 2)
    assert [*read(tmp_path, text, twin="p").series] == ["p tank", "p level"]


@pytest.mark.parametrize("name", ["H", "P", "value", "TP", "slot"])
def test_numbered_columns_beside_daily_rows_stay_series(tmp_path, name):
    header = ",".join(["date", *(f"{name}{n + 1}" for n in range(24))])
    reading = read(tmp_path, table(header, DAYS, *["12"] * 24), twin="p", zone="UTC")
    assert len(reading.series) == 24
    assert advises(reading, "--intervals start")


def test_an_hour_beside_daily_rows_stays_a_series(tmp_path):
    reading = read(tmp_path, table("date,hour,a", DAYS, "58", "12"), twin="p", zone="UTC")
    assert (reading.values, reading.times[0]) == ([5, 8, 1, 2], "2026-03-14T00:00:00Z")
    assert advises(reading, "--time date --time hour")


@pytest.mark.parametrize(
    ("header", "start", "step"), [("server_time", 1772359200, 60), ("Excel date", 46082.33333, 1)]
)
def test_a_second_clock_stays_a_series(tmp_path, header, start, step):
    counts = [start + step * n for n in range(40)]
    text = table(f"time,a,{header},b", TIMES, range(40), counts, range(40))
    assert read(tmp_path, text, twin="p").times == TIMES * 3


@pytest.mark.parametrize(("cell", "number"), [("$5", 5), ("+ 20.5", 20.5), ("450  ml", 450)])
def test_loosely_spelled_numbers_stay_texts_until_an_option_says_otherwise(tmp_path, cell, number):
    text = table("time,a", TIMES, [cell])
    reading = read(tmp_path, text, twin="p")
    assert reading.values == [cell]
    assert advises(reading, "--number")
    assert read(tmp_path, text, twin="p", number="a").values == [number]
    assert read(tmp_path, f"id,a\np,{cell}\n", id="id").twins["p"].reported == {"a": cell}


@pytest.mark.parametrize("cell", ["$0040", "+ 49 301"])
def test_a_code_with_a_sign_is_no_number(tmp_path, cell):
    assert read(tmp_path, table("time,a,b", TIMES, [cell], "1"), twin="p").values == [cell, 1]


def test_names_and_texts_keep_their_zero_width_characters(tmp_path):
    twins = read(tmp_path, "id,x\u200b\n\u200bp,b\u200ec\n", id="id").twins
    assert twins["\u200bp"].reported == {"x\u200b": "b\u200ec"}


def test_a_column_is_found_by_its_cell_below_the_header(tmp_path):
    text = table("TIMESTAMP,Batt,Temp\nTS,Volts,Deg C", TIMES, "1", "2")
    reading = read(tmp_path, text, twin="p", time="TS", column="Volts=battery")
    assert reading.series == {"p battery": [(TIMES[0], 1)]}


def test_a_repeated_row_of_a_plain_register_counts_once(tmp_path):
    reading = read(tmp_path, "id,Count\na,2\na,2\n", id="id")
    assert reading.twins["a"].reported == {"Count": 2}
    assert advises(reading, "--sum Count")


@pytest.mark.parametrize("word", ["benzène", "toluène", "châssis", "diòxid", "lineær"])
def test_a_lone_western_word_needs_no_encoding(tmp_path, word):
    content = table(f"time,{word}", TIMES, "1").encode("cp1252")
    assert [*read(tmp_path, content, twin="p").series] == [f"p {word}"]
