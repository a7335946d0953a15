"""What an earlier release recorded from a file can still be proven with that file."""

from dataclasses import replace
from functools import partial

import pytest

from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.cli.shell.sample_files import SampleSource
from twinledger.core.inputs.cells import cell_text
from twinledger.core.inputs.times import parse_time
from twinledger.core.ledger.errors import Code

DAYS = "2026-03-14", "2026-03-15"
TIMES_US = [parse_time(each)[0] for each in DAYS]
checked = partial(SampleSource, default_zone="UTC")
"""A file as `verify` reads it."""


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("# Timezone: UTC+2\ntime;v\n{} 00:00;1\n{} 00:00;2\n", [1, 2]),
        ("time (Europe/Berlin);v\n{} 00:00;1\n{} 00:00;2\n", [1, 2]),
        ("# missing: -999\ntime;v\n{};-999\n{};2\n", [-999, 2]),
        ("time,sensor,v\n{},a,1\n{},b,2\n", [1, 2]),
        ("date,hour,v\n{},5,1\n{},8,2\n", [1, 2]),
        ("time;v\n{};'26\n{};a_x000A_b\n", ["'26", "a_x000A_b"]),
        ('time,v\n{},="01"\n{},="02"\n', ['="01"', '="02"']),
        ("time;v\n{};1.#QNAN\n{};-1.#IND\n", ["1.#QNAN", "-1.#IND"]),
        ("time;v\n{};$5\n{};+ 6\n", ["$5", "+ 6"]),
        ("time,a,b\nTS,mm,V\n{},5,1\n{},8,2\n", [1, 2]),
        ("time,v,unit\n{},1,W\n{},2,kW\n", [1, 2]),
        ("n,time,v\n,{},1\n# checked,{},2\n", [1, 2]),
        ("time;v\n{};Èas\n{};b\n", ["Èas", "b"]),
    ],
)
def test_the_reading_of_an_earlier_release_is_still_found(text, values):
    source = checked("a", text.format(*DAYS).encode("cp1252"), series="v")
    assert (TIMES_US, values) in [(it.times_us, it.values) for it in source.earlier_readings()]


@pytest.mark.parametrize("mark", ";,")
def test_a_total_that_was_recorded_as_a_sample_is_still_found(mark):
    rows = "".join(f"{DAYS[0]} 08:0{i};2\n" for i in range(6))
    source = checked("a", f"time;v\n{rows}{DAYS[0]};12\n".replace(";", mark).encode())
    with refused(Code.BAD_REQUEST, "--totals skip"):
        source.usual()
    assert replace(source, mapping=TableMapping(totals="skip")).usual().values == [2] * 6
    assert [2] * 6 + [12] in [it.values for it in source.earlier_readings()]


def test_an_earlier_reading_says_what_it_passes_over():
    raw = "time,sensor,v\n{},a,1\n{},b,2\n".format(*DAYS).encode()
    note = next(checked("a", raw, series="v").earlier_readings()).notes[0]
    assert "times are in UTC, the column sensor is ignored" in note


@pytest.mark.parametrize("as_text", [False, True])
@pytest.mark.parametrize("texts", [["'26", "'-x"], ["a_x000A_b", "a\u200bb"], ["$5", "$6"]])
def test_the_texts_of_a_plain_file_keep_all_their_characters(texts, as_text):
    raw = "time,value\n{0},{2}\n{1},{3}\n".format(*DAYS, *texts).encode()
    assert checked("a", raw, as_text=as_text).usual().values == texts


@pytest.mark.parametrize("text", ["a_x000A_b", "'26", '="1"', "$5", "a\u200b"])
def test_a_printed_text_is_read_back_as_a_table_too(text):
    cell = cell_text(text, among_numbers=False).replace('"', '""')
    raw = f'time,value\n{DAYS[0]},"{cell}"\n'.encode()
    assert checked("a", raw, TableMapping(zone="UTC")).usual().values == [text]


@pytest.mark.parametrize("cells", [("4.5", "5.5"), ("hot", "cold"), ("good", "bad")])
@pytest.mark.parametrize(
    ("header", "series"), [("freezer", "freezer"), ("value", "v"), ("sensor", "v")]
)
def test_an_earlier_reading_never_takes_another_column(header, series, cells):
    rows = "".join(f"{DAYS[0]} 00:{i:02},{cells[i % 2]},-18\n" for i in range(40))
    source = checked("a", f"time,{header},setpoint\n{rows}".encode(), series=series)
    assert not any(-18 in each.values for each in source.earlier_readings())


def test_the_column_named_like_the_series_is_no_part_of_the_time():
    raw = "date,hour,temp\n{0},5,20\n{0},6,21\n".format(*DAYS).encode()
    samples = checked("a", raw, series="hour").usual()
    assert (samples.times_us, samples.values) == (TIMES_US[:1] * 2, [5, 6])


def test_the_column_named_like_the_series_is_not_the_unit_of_another():
    raw = "time,unit,x\n{},kW,5\n{},kW,6\n".format(*DAYS).encode()
    assert checked("a", raw, series="unit").usual().values == ["kW", "kW"]


def test_a_price_stays_a_text_with_options_too():
    raw = "time,value\n{},$5\n{},$6\n".format(*DAYS).encode()
    assert checked("a", raw, TableMapping(zone="UTC")).usual().values == ["$5", "$6"]


def test_minutes_that_repeat_were_preferred_to_a_count_with_seconds():
    raw = b"Time,Epoch,v\n2026-03-14 00:01,1773446477,1\n2026-03-14 00:01,1773446497,2\n"
    readings = checked("a", raw, series="v").earlier_readings()
    assert {time_us for it in readings for time_us in it.times_us} == {1773446460 * 10**6}


def test_no_reading_overlooks_a_wrapped_first_row_which_anybody_could_add():
    source = checked("a", "time,°C\n'{},'73.9\n{},74\n".format(*DAYS).encode())
    assert {len(it.values) for it in (source.usual(), *source.earlier_readings())} == {2}
