"""The private Iceberg tables in a folder, and the erasures that must reach them."""

import shutil

import pytest
from pyarrow import parquet

from tests.support.execution.chain import START_US
from tests.support.mirror.iceberg import Exported
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.iceberg import private_rows

pytestmark = pytest.mark.slow
SAMPLES = "private_samples"


@pytest.fixture
def tables(site, owner, tmp_path):
    site.record({site.a: [(START_US, 71.25), (START_US + 1, 72.25)], site.b: [(START_US, 5.5)]})
    exported = Exported(site.mirrored, owner.lake.folder.parent, tmp_path / "tables")
    settle(owner, exported)
    return exported


def settle(owner, tables, after_us=0):
    owner.catch_up(after_us)
    tables.catch_up(after_us)
    owner.catch_up()


def in_store(tables):
    paths = tables.location.rglob("*.parquet")
    return str([parquet.ParquetFile(each).read().to_pylist() for each in paths])


def test_samples_have_their_names_and_corrections_apart_from_public_ones(site, owner, tables):
    site.correct(site.a, SampleChange(START_US, 71.25, 1.5))
    withdrawal = SampleChange(START_US + 1, 72.25, None, withdrawn=True)
    site.correct(site.a, SampleChange(START_US, 1.5, 2.5), withdrawal)
    settle(owner, tables)
    assert tables.rows(SAMPLES, "twin", "series", "number", "author", "corrected_height") == [
        ("pump", "a", 2.5, "utility/admin", site.height),
        ("pump", "b", 5.5, "utility/admin", None),
    ]
    assert tables.rows("private_corrections", "old_json", "number", "reason") == [
        ("71.25", 1.5, "recalibrated"),
        ("1.5", 2.5, "recalibrated"),
        ("72.25", None, "recalibrated"),
    ]
    assert tables.files("public_samples") == []
    assert {each.parts for each in tables.files(SAMPLES)} == {b""}
    assert (tables.check().findings, tables.check().compared_rows) == ([], 5)


def test_an_erasure_is_confirmed_only_when_no_file_or_snapshot_has_the_samples(site, owner, tables):
    site.correct(site.a, SampleChange(START_US, 71.25, 73.25))
    settle(owner, tables)
    assert not tables.exporter.is_urgent()
    site.run(op.erase_series("pump", ["a"]))
    owner.catch_up()
    assert tables.exporter.is_urgent()
    assert (tables.check().erased_files, tables.check().waiting_files) == (2, 1)
    away = tables.location.rename(site.folder / "away")
    assert tables.catch_up(may_fail=True)
    owner.catch_up()
    assert owner.confirmed[0] < site.height
    away.rename(tables.location)
    assert ".25" in in_store(tables)
    settle(owner, tables)
    assert owner.confirmed[0] == site.height
    assert ".25" not in in_store(tables)
    assert len(tables.table(SAMPLES).snapshots()) == 1
    assert len(tables.table(SAMPLES).inspect.entries()) == 1
    assert tables.rows(SAMPLES, "number") == [(5.5,)]


def test_an_expired_day_is_confirmed_only_when_it_has_left_the_store(owner, tables):
    owner.catch_up(402 * DAY_US)
    assert owner.confirmed[1] < START_US + 400 * DAY_US
    tables.catch_up(402 * DAY_US)
    owner.catch_up()
    assert owner.confirmed[1] == owner.now_us()
    assert in_store(tables) == "[]"


def test_a_mirror_from_a_backup_exports_nothing_that_was_erased_since(site, owner, tables):
    backup = shutil.copytree(tables.folder, site.folder / "backup")
    site.run(op.erase_series("pump", ["a"]))
    settle(owner, tables)
    restored = Exported(site.mirrored, backup, tables.location)
    assert "this folder is a copy" in restored.catch_up(may_fail=True)[0].detail
    (backup / "iceberg.json").unlink()
    assert [each.code for each in restored.catch_up(may_fail=True)] == [Code.MIRROR_NOT_READY]
    assert ".25" not in in_store(tables)


def test_the_tables_follow_merges_and_name_missing_segments(site, owner, tables):
    site.record({site.c: [(START_US + 5, 3.5)]})
    owner.copies[site.record({site.c: [(START_US + 6, 4.5)]})] = None
    settle(owner, tables)
    assert len(tables.files(SAMPLES)) == 2
    settle(owner, tables, HOUR_US)
    assert tables.table(SAMPLES).current_snapshot().summary["twinledger.missing-segments"] == "1"
    owner.copies.clear()
    for _ in range(2):
        settle(owner, tables, 2 * HOUR_US)
    assert [each.row_count for each in tables.files(SAMPLES)] == [5]
    assert tables.table(SAMPLES).current_snapshot().summary["twinledger.missing-segments"] == "0"


def test_the_check_finds_rows_that_differ_under_a_valid_digest(site, owner, tables, monkeypatch):
    site.correct(site.a, SampleChange(START_US, 71.25, 1.5))
    with monkeypatch.context() as patch:
        patch.setattr(private_rows, "corrected", lambda samples, _: samples)
        settle(owner, tables)
    (finding,) = tables.check(repairs=True).findings
    assert finding.problem == "differs from the mirror's own samples"
    tables.catch_up()
    assert tables.rows(SAMPLES, "number")[0] == (1.5,)


def test_the_index_tells_neither_a_value_nor_an_exact_time(site, owner, tables):
    for value in (True, False, "a much longer text"):
        site.record({site.c: [(START_US + 7, value)]})
        settle(owner, tables)
    described = {(each.size, each.first_us, each.last_us) for each in tables.files(SAMPLES)}
    assert described == {(32_768, START_US, START_US + HOUR_US - 1)}


def test_an_erasure_waits_for_tables_that_only_the_database_knows(site, owner, tables):
    (tables.folder / "iceberg.json").unlink()
    site.run(op.erase_series("pump", ["a"]))
    owner.catch_up()
    assert owner.confirmed[0] < site.height


def test_a_restored_store_loses_its_erased_samples_at_once(site, owner, tables):
    backup = shutil.copytree(tables.location, site.folder / "backup")
    site.run(op.erase_series("pump", ["a"]))
    settle(owner, tables)
    shutil.copytree(backup, tables.location, dirs_exist_ok=True)
    tables.catch_up()
    assert ".25" not in in_store(tables)


def test_a_midnight_without_an_expiry_leaves_running_jobs_alone(site, owner, tables):
    running = tables.table(SAMPLES)
    site.correct(site.a, SampleChange(START_US, 71.25, 1.5))
    settle(owner, tables, 13 * HOUR_US)
    assert len(running.scan().to_arrow()) == 3


def test_an_erasure_behind_a_link_is_not_confirmed(site, owner, tables):
    data = tables.location / SAMPLES / "data"
    data.symlink_to(data.rename(site.folder / "larger disk"))
    site.run(op.erase_series("pump", ["a"]))
    owner.catch_up()
    assert "is a link" in tables.catch_up(may_fail=True)[0].detail
    owner.catch_up()
    assert owner.confirmed[0] < site.height
