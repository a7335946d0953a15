"""Samples as CSV: what is read, what is refused with its line, and that writing loses nothing."""

from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.bulk.readings.file_samples import SampleFile
from twinledger.bulk.readings.sources import SampleSource
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.client import Code, LedgerError, PropertyValue, Timestamp
from twinledger.core.inputs.cells import sample_lines

EIGHT_US = 1_803_888_000_000_000
"""2027-03-01T08:00Z."""


def read(tmp_path: Path, content: str | bytes) -> SampleFile:
    path = tmp_path / "a.csv"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return SampleSource.read(path, default_zone="UTC").usual()


@pytest.mark.parametrize("header", ["", "timestamp,value\r\n", "\ufefftime,flow in m3\n\n"])
def test_the_header_is_optional(tmp_path: Path, header: str) -> None:
    samples = read(tmp_path, f"{header}2027-03-01 08:00:00, .5\r\n\n")
    assert (samples.times_us, samples.values, samples.zoneless) == ([EIGHT_US], [0.5], True)


@pytest.mark.parametrize("content", ["2027-03-01 09:00,1.5\n", "Zeit;Wert\n2027-03-01 09:00;1,5\n"])
def test_a_time_without_a_zone_is_refused_or_read_in_that_of_the_profile(content: str) -> None:
    with refused(Code.BAD_REQUEST, "--zone"):
        SampleSource("a.csv", content.encode()).usual()
    samples = SampleSource("a.csv", content.encode(), default_zone="Europe/Berlin").usual()
    assert (samples.times_us, samples.values) == ([EIGHT_US], [1.5])


@pytest.mark.parametrize(
    ("content", "zone"),
    [
        ("2027-03-01 08:00Z,1", None),
        ("2027-03-01 10:00,1", "+02:00"),
        ("Time (UTC+2),v\n2027-03-01 10:00,1", None),
    ],
)
def test_the_zone_of_the_profile_yields_to_any_other(content: str, zone: str | None) -> None:
    source = SampleSource("a", content.encode(), TableMapping(zone=zone), default_zone="Asia/Tokyo")
    assert source.usual().times_us == [EIGHT_US]


def test_times_may_have_a_zone_or_be_microseconds(tmp_path: Path) -> None:
    samples = read(tmp_path, f"t,v\n2027-03-01T09:00+01:00,1\n\n{EIGHT_US + 1},2\n")
    assert samples.times_us == [EIGHT_US, EIGHT_US + 1]
    assert (samples.lines, samples.zoneless) == ([2, 4], False)


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        (b"2027-13-01 08:00,1", Code.BAD_REQUEST, "'2027-13-01 08:00' is not a time"),
        (b"time,value", Code.BAD_REQUEST, "'time' is not a time"),
        (b"1803888000,1", Code.BAD_REQUEST, "instead of seconds"),
        (b"2027-03-01,73,9", Code.BAD_REQUEST, "expected a time, a comma and a value"),
        (b"2027-03-01;73.9", Code.BAD_REQUEST, "expected a time, a comma and a value"),
        (b'2027-03-01,"1"2', Code.BAD_REQUEST, "expected after"),
        (b"2027-03-01,\xff", Code.BAD_REQUEST, "not UTF-8"),
        (b"2027-03-01,9223372036854775808", Code.BAD_VALUE, "64 bits"),
        (b"2027-03-01,Bad", Code.BAD_VALUE, "'Bad' is not a number, but other values are"),
        (b"1969-12-31,1", Code.BAD_SAMPLE_TIME, "1970"),
        (b"2027-03-01,1e300", Code.SAMPLE_TOO_LARGE, "1e+300"),
        (b"2027-03-01,inf", Code.NOT_FINITE, "inf"),
        (b"2027-03-01,1e999", Code.NOT_FINITE, "1e999"),
    ],
)
def test_a_fault_names_its_line(tmp_path: Path, line: bytes, code: Code, words: str) -> None:
    with refused(code, "a.csv, line 2: ") as raised:
        read(tmp_path, b"2027-03-01,1\n" + line)
    assert words in raised.value.detail


def test_a_file_without_samples_is_refused(tmp_path: Path) -> None:
    with pytest.raises(LedgerError, match="has no samples"):
        read(tmp_path, "time,value\n")


@pytest.mark.parametrize(
    "values",
    [
        [0.1 + 0.2, -0.0, 1e200, 5e-324, 5.0, 5, "off"],
        [-(2**63), 2**63 - 1, 0],
        ["on", "true", "nan", "13", "", " a", 'a,"b"\n', "=1+1", "\x1b[0m", "é", "Infinity"],
        ["a;=6*7;", ["a; @b", "\\;-1", "a;b"], {";+": "\t=1\n=1"}],
        [True, None, b"\0", Timestamp(1), [1, 2.0], {"a": {"$b": "c"}}],
    ],
)
def test_what_is_written_is_read_again(tmp_path: Path, values: list[PropertyValue]) -> None:
    times = [EIGHT_US + 1, *range(len(values) - 1)]
    lines = [*sample_lines(times, values)]
    assert all(line.isascii() and line.isprintable() and ",=" not in line for line in lines)
    assert not any(cell.lstrip()[0] in "=+-@" for line in lines for cell in line.split(";"))
    samples = read(tmp_path, "\n".join(lines))
    assert (samples.times_us, repr(samples.values)) == (times, repr(values))


@pytest.mark.parametrize(
    ("content", "values"),
    [
        ("Datum;Wert\n2027-03-01;12,5\n2027-03-02;09,25\n", [12.5, 9.25]),
        ('time,value\n2027-03-01,"73,9"\n', [73.9]),
        ("time,value\n2027-03-01,True\n2027-03-02,False\n", [True, False]),
        ("Zeit,°C\n2027-03-01,1\n".encode("cp1252"), [1]),
        ("2027-03-01,0071\n2027-03-02,1.234\n", [71, 1.234]),
        ("2027-03-01,4A\n2027-03-02,5B\n", ["4A", "5B"]),
        ("2027-03-01,2028-01-01\n", ["2028-01-01"]),
        ("2027-03-01,08:00\n", ["08:00"]),
    ],
)
def test_a_spreadsheets_values_keep_their_meaning(tmp_path, content, values) -> None:
    assert repr(read(tmp_path, content).values) == repr(values)


def test_gaps_are_counted_and_left_out(tmp_path: Path) -> None:
    samples = read(tmp_path, "2027-03-01,NULL\n2027-03-02,1.10\n2027-03-03,\n2027-03-04,NaN\n")
    assert (samples.texts, samples.lines, samples.gaps) == (["1.10"], [2], 3)


def test_of_several_columns_the_one_named_like_the_series_is_taken() -> None:
    raw = b"time,head,Flow\n2027-03-01T08:00Z,40,3.5\n"
    assert SampleSource("a.csv", raw, series="flow").usual().values == [3.5]
    with refused(Code.BAD_REQUEST, "choose one with --column"):
        SampleSource("a.csv", raw, series="level").usual()


@pytest.mark.parametrize(
    ("content", "words"),
    [
        ("01032027,1\n", "--time-format %d%m%Y"),
        ("200503010615,1\n", "--time-format %Y%m%d%H%M"),
        ("row,value\n1,73.9\n", "no time column"),
        ("time,value\n2027-03-01,73,9\n", "expected a time, a comma and a value"),
        ("time,tag,value\n2027-03-01,a,1\n2027-03-01,b,2\n", "has 2 series"),
    ],
)
def test_a_file_that_would_be_misread_is_refused(tmp_path: Path, content: str, words: str) -> None:
    with refused(Code.BAD_REQUEST, words):
        read(tmp_path, content)


def column(*cells: str, header: str = "time,value\n") -> str:
    return header + "".join(f"2027-03-0{day},{cell}\n" for day, cell in enumerate(cells, 1))


@pytest.mark.parametrize("header", ["", "time\n", "time,value,unit\n", "time;value\n", "time,1\n"])
@pytest.mark.parametrize(
    "cells", [["None", "None"], ["NA"], ["0x1F"], ["12 bar"], ["a;b;c"], ["run", "1 234", "stop"]]
)
def test_the_words_of_a_plain_file_stay_texts(tmp_path, header, cells) -> None:
    samples = read(tmp_path, column(*cells, header=header))
    assert (samples.values, samples.times_us[0]) == (cells, EIGHT_US - 8 * 3_600_000_000)


@pytest.mark.parametrize(
    ("content", "code", "words"),
    [
        (column("NaN"), Code.NOT_FINITE, "only gaps"),
        (column("run", "inf"), Code.NOT_FINITE, "line 3"),
        (column("run", "NaN", "stop"), Code.NOT_FINITE, "line 3"),
        (column("1", "12 bar"), Code.BAD_VALUE, "--strip-units"),
        (column('"73,9"', "Bad"), Code.BAD_VALUE, "'Bad' is not a number"),
        (column("1", "NaN") + "soon,2\n", Code.BAD_REQUEST, "'soon' is not a time"),
        ("-5,1\n", Code.BAD_SAMPLE_TIME, "line 1"),
    ],
)
def test_a_fault_of_a_plain_file_keeps_its_code(tmp_path, content, code, words) -> None:
    with refused(code, words):
        read(tmp_path, content)
