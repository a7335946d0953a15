"""How `verify` and `twin record` read unusual cells and columns of a file of samples."""

from dataclasses import replace
from functools import partial

import pytest

from tests.support.ledger.refusals import refused
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.core.inputs.cells import cell_text
from twinledger.core.inputs.times import parse_time
from twinledger.core.ledger.errors import Code

DAYS = "2026-03-14", "2026-03-15"
TIMES_US = [parse_time(each)[0] for each in DAYS]
checked = partial(SampleSource, default_zone="UTC")
"""A file as `verify` reads it."""


@pytest.mark.parametrize("mark", ";,")
def test_a_dated_total_is_refused_until_an_option_says_what_it_is(mark):
    rows = "".join(f"{DAYS[0]} 08:0{i};2\n" for i in range(6))
    source = checked("a", f"time;v\n{rows}{DAYS[0]};12\n".replace(";", mark).encode())
    with refused(Code.BAD_REQUEST, "--totals skip"):
        source.usual()
    assert replace(source, mapping=TableMapping(totals="skip")).usual().values == [2] * 6
    assert replace(source, mapping=TableMapping(totals="keep")).usual().values == [2] * 6 + [12]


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


def test_no_reading_overlooks_a_wrapped_first_row_which_anybody_could_add():
    source = checked("a", "time,°C\n'{},'73.9\n{},74\n".format(*DAYS).encode())
    assert {len(it.values) for it in (source.usual(), *source.readings())} == {2}
