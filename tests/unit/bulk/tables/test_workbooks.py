"""Every kind of spreadsheet gives the values that it shows, within the same limits."""

import io
import zipfile
from contextlib import suppress
from struct import pack

import pytest
import xlsxwriter

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.tables.workbooks.xls import read_xls
from twinledger.core.ledger.errors import Code, LedgerError

T1 = "2026-03-01T08:50:00Z"
CELLS = [
    (0.045 / 86400, "[h]:mm:ss.000", '"time" time-value="PT0H0M0.045S">', "00:00:00.045000"),
    (1.25, "h:mm", '"time" time-value="PT30H00M00S">', "30:00:00"),
    (-0.0625, "h:mm", '"time" time-value="-PT01H30M00S">', "-01:30:00"),
    (-1.5, "[h]:mm", '"time" time-value="-P1DT12H">', "-36:00:00"),
    (46095.5, "h:mm", '"time" time-value="PT1106292H">', "2026-03-14T12:00:00"),
    (46095, "dd.mm.yyyy", '"date" date-value="2026-03-14">', "2026-03-14"),
    (1067, "00000", '"float" value="1067"><p>01067</p>', "01067"),
    (2.5, '0.0 "days"', '"float" value="2.5"><p>2,5 days</p>', 2.5),
]
"""A number with its format in Excel, the same in ods, and what both mean."""
HEADER = ["id", *"abcdefgh"]


def xlsx(**sheets):
    with xlsxwriter.Workbook(content := io.BytesIO(), {"in_memory": True}) as book:
        for name, rows in sheets.items():
            sheet = book.add_worksheet(name)
            for row, cells in enumerate(rows):
                for column, cell in enumerate(cells):
                    value, form = cell[:2] if isinstance(cell, tuple) else (cell, "General")
                    sheet.write(row, column, value, book.add_format({"num_format": form}))
    return content.getvalue()


def record(kind, content=b""):
    return pack("<2H", kind, len(content)) + content


def text(letters):
    return pack("<HB", len(letters), 0) + letters.encode()


def xls(more=b""):
    """The name of its twin is a shared text that continues with wider letters."""
    book = record(0x809, pack("<2H12x", 0x600, 5))
    sheet = record(0x809, pack("<2H12x", 0x600, 16)) + record(0xFD, pack("<3HI", 1, 0, 0, 0))
    for i, (number, form, *_) in enumerate(CELLS):
        book += record(0x41E, pack("<H", 164 + i) + text(form))
        book += record(0xE0, pack("<2H", 0, 164 + i))
        sheet += record(0x203, pack("<3Hd", 1, i + 1, i, number))
    for i, name in enumerate(HEADER):
        sheet += record(0x204, pack("<3H", 0, i, 0) + text(name))
    book += record(0xFC, pack("<8xHB", 5, 0) + b"Plze") + record(0x3C, b"\x01\x48\x01")
    book += record(0x85, pack("<I2x", len(book) + 17) + b"\1\0S") + record(10)
    end = 0xFFFFFFFE
    header = pack("<4s26xH16xI8xI4xI", b"\xd0\xcf\x11\xe0", 9, 1, end, end)
    entries = pack("<68x3I48x", end, end, 1)
    entries += pack("<68s3I36x2I4x", "Workbook".encode("utf-16-le"), end, end, end, 2, 4096)
    sectors = (header, pack("<10I", end, end, *range(3, 10), end), entries)
    stream = book + sheet + more + record(10)
    return b"".join(each.ljust(512, b"\0") for each in sectors) + stream.ljust(4096, b"\0")


def ods(more="", typed="mimetype"):
    rows = (
        [f'"string"><p>{each}</p>' for each in HEADER],
        ['"string"><annotation><p>Hm</p></annotation><p>Plzeň</p>', *(it[2] for it in CELLS)],
    )
    lines = ("".join(f"<table-cell value-type={it}</table-cell>" for it in row) for row in rows)
    table = "".join(f"<table-row>{each}</table-row>" for each in lines)
    with zipfile.ZipFile(content := io.BytesIO(), "w") as package:
        package.writestr(typed, "application/vnd.oasis.opendocument.spreadsheet")
        package.writestr("content.xml", f'<t:table t:name="S">{table}{more}</t:table>')
    return content.getvalue()


def repeated(rows, columns, content):
    cell = f'<table-cell number-columns-repeated="{columns}">{content}</table-cell>'
    return f'<table-row number-rows-repeated="{rows}">{cell}</table-row>'


@pytest.mark.parametrize(
    "make",
    [lambda: xlsx(S=[HEADER, ["Plzeň", *CELLS]]), xls, lambda: ods(repeated(2**20, 2**14, ""))],
)
def test_durations_dates_and_codes_keep_their_meaning(tmp_path, make):
    twin = read(tmp_path, make(), id="id").twins["Plzeň"]
    assert list(twin.reported.values()) == [each[3] for each in CELLS]


def test_xls_has_short_numbers_and_errors(tmp_path):
    numbers = record(0xBD, pack("<2HHiHiH", 2, 0, 7, -739 << 2 | 3, 7, 0x3FF80000, 1))
    (tmp_path / "a").write_bytes(xls(numbers + record(0x205, pack("<3H2B", 2, 2, 0, 7, 1))))
    assert read_xls(tmp_path / "a", "a", None)["S"].values[3] == [-7.39, 1.5, "#DIV/0!"]


@pytest.mark.slow
def test_a_damaged_xls_file_raises_only_the_ledgers_errors(tmp_path):
    content = xls()
    for at in range(0, len(content.rstrip(b"\0")), 3):
        (tmp_path / "a").write_bytes(content[:at] + bytes([at % 256]) + content[at + 1 :])
        with suppress(LedgerError):
            read_xls(tmp_path / "a", "a", None)
    with refused(Code.FILE_UNREADABLE, "truncated"):
        read(tmp_path, content[:2000], id="id")


def test_a_small_file_with_a_huge_sheet_is_refused(tmp_path):
    for content in (
        xls(record(0x203, pack("<3Hd", 65_535, 9_999, 0, 1))),
        ods(repeated(10**6, 10**4, "<p>a</p>")),
        ods(repeated(1, 10**9, "<p>a</p>")),
        ods(repeated(1, 1, '<p><s c="9999999999"/></p>')),
        "<table><td colspan=9999999>a<td>b</table>",
    ):
        with refused(Code.FILE_TOO_LARGE, "the limit"):
            read(tmp_path, content, id="id")


def test_html_and_xml_that_portals_call_xls_are_read(tmp_path):
    page = (
        "<html><meta charset=windows-1250><script>'<table>'</script><table><td>Report</table>"
        "<table><tr><th>Room<th>id<tr><td rowspan=2><b>Plzeň</b>&nbsp;<td>a<tr><td>b</table>"
    )
    cell = '<Cell {}><Data ss:Type="String">{}</Data></Cell>'.format
    xml = (
        '<?xml version="1.0"?><Workbook xmlns="urn:schemas-microsoft-com:office:spreadsheet">'
        f"<Worksheet><Row>{cell('', 'Room')}{cell('', 'id')}</Row><Row>"
        + cell('ss:MergeDown="1"', "Plzeň")
        + f"{cell('', 'a')}</Row><Row>"
        + cell('ss:Index="2"', "b")
        + "</Row></Worksheet></Workbook>"
    )
    for content in (page.encode("cp1250"), xml):
        twins = read(tmp_path, content, id="id").twins
        assert [twins[each].reported for each in "ab"] == [{"Room": "Plzeň"}] * 2
        with refused(Code.FILE_UNREADABLE, "truncated"):
            read(tmp_path, content[:-9], id="id")


def test_the_only_sheet_with_data_needs_no_option(tmp_path):
    data = [["time\u200b", "a"], [T1, "'1.5"], [T1.replace("50", "55"), 2]]
    others = {"Device": [["Serial", 71], ["Started", T1]], "Events": [["time", "b"], [T1, "on"]]}
    reading = read(tmp_path, xlsx(**others, Log=data), twin="p")
    assert (list(reading.series), reading.values) == (["p a"], [1.5, 2])
    assert "a.csv: sheets left out: Device, Events" in reading.notes
    with refused(Code.FILE_AMBIGUOUS, "add --sheet"):
        read(tmp_path, xlsx(North=data, South=data[:2]), twin="p")


def test_all_sheets_are_read_and_share_no_series_unasked(tmp_path):
    north, south = [["time", "a"], [T1, 1]], [["time", "a"], [T1.replace("50", "55"), 2]]
    content = xlsx(North=north, South=south, Info=[["Maker", "KSB"]])
    with refused(Code.FILE_AMBIGUOUS) as raised:
        read(tmp_path, content, twin="p")
    assert raised.value.questions[0].answers[0].options == {"sheet": "*"}
    with refused(Code.FILE_AMBIGUOUS, "North and South both have 'a'"):
        read(tmp_path, content, twin="p", sheet="*")
    for how, names in {"apart": ["p North a", "p South a"], "join": ["p a"]}.items():
        reading = read(tmp_path, content, twin="p", sheet="*", combine=how)
        assert ([*reading.series], reading.values) == (names, [1, 2])
        assert [it for it in reading.notes if "left out" in it] == ["a.csv: sheets left out: Info"]


def test_an_ods_file_may_have_its_type_only_in_the_manifest(tmp_path):
    assert "Plzeň" in read(tmp_path, ods(typed="META-INF/manifest.xml"), id=HEADER[0]).twins


def test_a_workbook_of_registers_is_offered_whole_and_then_asked_for_names(tmp_path):
    rows = [["Tag", "Type"], ["T1", "Tank"], ["T2", "Tank"]]
    for given, offered in (({}, {"sheet": "*"}), ({"sheet": "*"}, {"id": "Tag"})):
        with refused(Code.FILE_AMBIGUOUS) as raised:
            read(tmp_path, xlsx(A=rows, B=rows), **given)
        assert raised.value.questions[0].answers[0].options == offered
