"""The public Iceberg tables in a folder, as pyiceberg reads them."""

import random
import shutil
from contextlib import ExitStack
from itertools import count

import pytest
from pyiceberg.table import StaticTable

from tests.support.lengths import endurance, seeds
from tests.support.mirror.correcting import FIRST_US, Correcting
from tests.support.mirror.iceberg import Exported
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database import lake_index
from twinledger.mirror.database.values import sample_of
from twinledger.mirror.iceberg import files, ownership, public_rows
from twinledger.mirror.iceberg.exporting import draft, public
from twinledger.mirror.iceberg.stores import Folder, open_store, parse_location
from twinledger.mirror.lake.keeping import store

pytestmark = pytest.mark.slow
SAMPLES = "public_samples"


def plant(url, folder, stack):
    chain = stack.enter_context(Correcting(url))
    chain.run(op.create_twin("a"), op.create_twin("b"))
    return Exported(chain, folder / "mirror", folder / "the plant's [lake]")


@pytest.fixture
def lake(tmp_path):
    with ExitStack() as stack:
        exported = plant(tmp_path / "mirror.sqlite", tmp_path, stack)
        exported.mirrored.record("a", "flow", [(FIRST_US - DAY_US, 1.5), (FIRST_US, 2.5)])
        exported.catch_up()
        yield exported


def assert_complete(lake):
    rows = lake.rows(SAMPLES, "twin", "series", "time_us", "number", "json")
    stored = [(*row[:3], sample_of(*row[3:])) for row in rows]
    listed = [(*name, *it) for name, samples in lake.mirrored.samples.items() for it in samples]
    assert sorted(map(repr, stored)) == sorted(map(repr, listed))
    assert lake.check().findings == []


def test_a_commit_names_its_block_and_a_row_its_author_and_correction(lake):
    chain, recorded = lake.mirrored, lake.mirrored.height
    chain.correct("a", "flow", SampleChange(FIRST_US, 2.5, 3.5))
    lake.catch_up()
    assert lake.rows(SAMPLES, "number", "author", "height", "corrected_height") == [
        (1.5, "utility/admin", recorded, None),
        (3.5, "utility/admin", recorded, chain.height),
    ]
    assert lake.rows("public_corrections", "twin", "old_json", "number") == [("a", "2.5", 3.5)]
    old, new = StaticTable.from_metadata(f"{lake.location}/{SAMPLES}").snapshots()
    assert new.summary["twinledger.height"] == str(chain.height)
    assert new.summary["twinledger.block-hash"] == chain.blocks[-1].header.hash().hex()
    assert lake.rows(SAMPLES, "number", snapshot_id=old.snapshot_id) == [(1.5,), (2.5,)]
    assert lake.rows(SAMPLES, "number", row_filter="twin = 'a' and number > 2") == [(3.5,)]


@pytest.mark.parametrize("seed", seeds(2, endurance(full=10, soak=200)))
def test_any_history_gives_the_rows_of_a_plain_list(request, tmp_path, monkeypatch, seed):
    monkeypatch.setattr(store, "GROUP_ROWS", 3)
    monkeypatch.setattr(files, "FILE_GROUPS", 1)
    monkeypatch.setattr(public_rows, "_BLOCKS_AT_ONCE", 2)
    monkeypatch.setattr(public, "_BATCH_BYTES", 1_000)
    url, chance = empty_database(request, ["sqlite", "postgresql"][seed % 2]), random.Random(seed)
    times = [FIRST_US - each * HOUR_US for each in (0, 1, 2, 30, 900)]
    with ExitStack() as stack:
        lake, pick = plant(url, tmp_path, stack), chance.choice
        for _ in range(25):
            name, value = (pick("ab"), pick("xy")), pick([1.5, -0.0, 2**60 + 1, "o\0n", True])
            lake.mirrored.record(*name, [(pick(times), value) for _ in range(3)])
            if chance.random() < 0.4:
                sample, new = pick(lake.mirrored.samples[name]), pick([None, chance.random()])
                lake.mirrored.correct(*name, SampleChange(*sample, new, withdrawn=new is None))
            if chance.random() < 0.3:
                lake.catch_up(pick([0, 2 * HOUR_US]))
                if chance.random() < 0.3:
                    (lake.location / pick(lake.files(SAMPLES)).name).unlink()
                    lake.start()
        lake.catch_up()
        assert_complete(lake)
        keys = [
            (
                file.day,
                file.run,
                it["slot"],
                it["time_us"] // HOUR_US,
                it["segment"],
                it["position"],
            )
            for file in lake.files(SAMPLES)
            for group in files.read_whole(Folder(lake.location), file)
            for it in group.to_pylist()
        ]
        assert keys == sorted(keys)
        parts = [lake.check(each) for each in (range(20), range(20, 1_000))]
        assert [each.findings for each in parts] == [[], []]
        assert sum(each.compared_rows for each in parts) == lake.check().compared_rows


def test_small_files_are_merged_and_deleted_once_no_snapshot_needs_them(lake):
    for number in range(8):
        lake.mirrored.record("b", "flow", [(FIRST_US + number, 1.0)])
        lake.catch_up()
    assert sorted(each.row_count for each in lake.files(SAMPLES)) == [1, 1, 8]
    assert "replace" in {each.summary.operation.value for each in lake.table(SAMPLES).snapshots()}
    for _ in range(3):
        lake.catch_up(3 * HOUR_US)
    assert [each.row_count for each in lake.files(SAMPLES)] == [1, 9]
    assert len([*lake.location.rglob("*.parquet")]) == 2
    for snapshot in lake.table(SAMPLES).snapshots():
        assert len(lake.rows(SAMPLES, "number", snapshot_id=snapshot.snapshot_id)) == 10
    assert_complete(lake)


def test_a_failure_before_or_after_any_write_loses_and_doubles_nothing(lake, monkeypatch):
    def failing(write):
        def attempt(*arguments):
            if (step := next(steps)) != fatal // 2 or fatal % 2:
                write(*arguments)
            if step == fatal // 2:
                raise LedgerError(Code.LAKE_UNAVAILABLE, "it is full")

        return attempt

    monkeypatch.setattr(draft, "_RETRIES", 0)
    monkeypatch.setattr(Folder, "put", failing(Folder.put))
    monkeypatch.setattr(
        lake.mirrored.writer, "commit_lake", failing(lake.mirrored.writer.commit_lake)
    )
    for fatal in count(16):  # the steps before are those of the empty private tables
        steps = count()
        lake.mirrored.record("a", "flow", [(FIRST_US + fatal, 1.0)])
        if not lake.catch_up(may_fail=True):
            break
        steps = count(1_000)
        lake.catch_up()
    assert fatal > 30
    assert_complete(lake)


@pytest.mark.parametrize("pattern", ["*.parquet", "from_*", "snap-*", "*.json", "*.text"])
def test_the_check_finds_an_altered_file_and_has_it_written_again(lake, pattern):
    path = next((lake.location / SAMPLES).rglob(pattern))
    content = bytearray(path.read_bytes())
    content[20] ^= 1
    path.write_bytes(content)
    (finding,) = lake.check(repairs=True).findings
    assert path.name in str(finding)
    lake.catch_up()
    assert_complete(lake)


def test_the_check_finds_a_day_that_the_index_lacks_too(lake):
    with lake.mirrored.database.reading() as connection:
        state = lake_index.read_state(connection)
    lake.commit(lake_index.Commit(state, state, (), lake.files(SAMPLES)[:1], {SAMPLES: None}))
    lake.catch_up()
    assert lake.check(range(lake.mirrored.height)).findings == []
    (finding,) = lake.check(repairs=True).findings
    assert finding.problem == "differs from the stored blocks"
    lake.catch_up()
    assert_complete(lake)


def test_an_altered_file_passes_into_no_new_one(lake):
    path = lake.location / lake.files(SAMPLES)[1].name
    path.write_bytes(path.read_bytes()[::-1])
    lake.mirrored.correct("a", "flow", SampleChange(FIRST_US, 2.5, 3.5))
    assert [each.code for each in lake.catch_up(may_fail=True)] == [Code.LAKE_DAMAGED]
    lake.catch_up()
    assert_complete(lake)


def test_a_recovery_takes_back_samples_and_withdrawals(lake):
    chain, height = lake.mirrored, lake.mirrored.height
    chain.correct("a", "flow", SampleChange(FIRST_US, 2.5, None, withdrawn=True))
    chain.record("b", "flow", [(FIRST_US - DAY_US, 9.0)])
    lake.catch_up()
    chain.writer.cut(height)
    chain.writer.replace_state(height, chain.states[height])
    lake.catch_up()
    assert lake.rows(SAMPLES, "number") == [(1.5,), (2.5,)]
    assert lake.files("public_corrections") == lake.check().findings == []


def test_an_unmounted_store_is_not_begun_anew(lake, tmp_path):
    lake.location.rename(tmp_path / "away")
    lake.mirrored.record("b", "flow", [(FIRST_US, 9.0)])
    assert "mount or restore it" in lake.catch_up(may_fail=True)[0].detail
    assert not lake.location.exists()
    (tmp_path / "away").rename(lake.location)
    lake.catch_up()
    assert_complete(lake)


def test_a_location_serves_one_mirror_until_that_releases_it(lake, tmp_path):
    with Correcting(tmp_path / "other.sqlite") as chain:
        other = Exported(chain, tmp_path / "other", lake.location)
        assert "has other tables" in other.catch_up(may_fail=True)[0].detail
        with pytest.raises(LedgerError, match="adopt-lake"):
            ownership.release(open_store(str(lake.location)), None)
        with lake.mirrored.database.reading() as connection:
            ownership.release(open_store(str(lake.location)), lake_index.read_state(connection))
        assert not [*lake.location.rglob("*.parquet")]
        other.catch_up()


def test_a_mirror_that_has_lost_its_folder_keeps_its_tables(lake):
    before = lake.files(SAMPLES)
    shutil.rmtree(lake.folder)
    Exported(lake.mirrored, lake.folder, lake.location).catch_up()
    assert lake.files(SAMPLES) == before


def test_a_mirror_remembers_its_lake_and_refuses_a_second(lake):
    assert ownership.chosen_location(lake.folder, None) == str(lake.location)
    with pytest.raises(LedgerError, match="this mirror's lake is"):
        ownership.chosen_location(lake.folder, "s3://bucket/ledger")
    with pytest.raises(LedgerError, match="outside the mirror's folder"):
        ownership.chosen_location(lake.folder, str(lake.folder / "lake"))


@pytest.mark.parametrize(
    "text", ["", "s3://key:secret@bucket/a", "s3:/bucket", "gs://bucket", "s3://bucket/../a", "a#b"]
)
def test_a_bad_location_is_refused_without_being_repeated(text):
    with pytest.raises(LedgerError, match="s3://BUCKET/PREFIX") as raised:
        parse_location(text)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    "text", ['"/srv/a"', "\u201c/srv/a\u201d", "$HOME/a", "~no-one/a", r"\\a\b"]
)
def test_a_location_that_no_shell_has_expanded_is_not_taken_for_a_relative_one(text):
    with pytest.raises(LedgerError, match="give the whole path"):
        parse_location(text)
