"""A source loads only the readers that it needs."""

from tests.support.imports import loaded_by


def test_a_plain_csv_file_loads_no_reader_of_another_format(tmp_path):
    path = tmp_path / "plain.csv"
    path.write_text("time,power\n2026-01-01T00:00:00Z,1.5\n2026-01-01T01:00:00Z,2.5\n")
    modules = loaded_by(
        "from twinledger.bulk.sources import TableMapping, read_source;"
        f"list(read_source({str(path)!r}, TableMapping(twin='t')))"
    )
    others = ("workbooks", "tables.members", "tables.registers", "graphs.azure", "dtdl.parser")
    assert [each for each in modules if each.endswith(others)] == []
