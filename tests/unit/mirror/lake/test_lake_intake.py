"""What a lake takes in, and what it gives up again."""

import random
import subprocess
import sys
from concurrent.futures import Future
from hashlib import sha256
from itertools import groupby

import pytest
from pyarrow import parquet

from tests.support.execution.chain import START_US as T
from tests.support.execution.protocol_3 import THEM
from tests.support.ledger.refusals import refused
from tests.unit.mirror.lake.looking import (
    omitted,
    on_disk,
    totals,
)
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US
from twinledger.core.segments.files import SEAL, SegmentFile
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.lake.checking import check_lake
from twinledger.mirror.lake.keeping import compaction, intake, keeper, store
from twinledger.mirror.lake.report import read_report, warnings_of


@pytest.mark.usefixtures("database_url")
def test_values_keep_their_types_and_their_origin_also_through_a_seal(site, owner):
    groups = [
        [1.5, -0.0],
        [5, 2**63 - 1],
        [5.0, 5, True, "a\0", b"\1", Timestamp(7), [1], {"a": 1.0}],
    ]
    for values in groups:
        site.record({site.a: [(T, each) for each in values]})
    height = site.height
    with owner.snapshot() as it:
        assert it.pending(site.at.collection) == {site.at.day: 3}
    owner.seal_now()
    for entry in site.entries[site.at]:
        del site.raw[entry.root]
    (rebuilt := site.lake("rebuilt")).catch_up()
    for kept in (owner, rebuilt):
        assert encode(kept.values()) == encode([each for values in groups for each in values])
        with kept.snapshot() as it:
            assert (it.height, it.pending(site.at.collection)) == (site.height, {})
            assert it.origin(site.a, T, 3).height == height
            assert it.arrivals(0) == {height - 2, height - 1, height}
    assert owner.lake.folder.stat().st_mode & 0o777 == 0o700


def test_late_segments_corrections_and_merges_give_the_answers_of_a_list(
    site, owner, reader, monkeypatch
):
    for name, small in (("GROUP_ROWS", 16), ("FILE_GROUPS", 2), ("_READ_ROWS_MIN", 3)):
        monkeypatch.setattr(store, name, small)
    monkeypatch.setattr(compaction, "_QUICK_ROWS", 20)
    chance, plain = random.Random(1), {site.a: [], site.b: []}
    for turn in range(18):
        if turn % 6 == 5:
            samples = plain[site.a]
            (time_us, old), withdrawn = chance.choice(samples), turn == 11
            root = site.correct(site.a, SampleChange(time_us, old, old + 1, withdrawn=withdrawn))
            at = samples.index((time_us, old))
            samples[at : at + 1] = [] if withdrawn else [(time_us, old + 1)]
        else:
            times = [T + chance.randrange(3) * HOUR_US + chance.randrange(9) for _ in range(5)]
            new = {slot: [(it, chance.randrange(2)) for it in times] for slot in plain}
            root, plain = site.record(new), {slot: plain[slot] + new[slot] for slot in plain}
        if turn in (0, 3, 5):
            owner.copies[root] = None
        owner.catch_up()
    assert len(store.runs_of(owner.manifest.files_of("samples", site.at))) < 8
    owner.copies.clear()
    owner.catch_up(60 * SECOND_US)
    owner.seal_now()
    reader.catch_up()
    expected = [[value for _, value in sorted(it, key=lambda it: it[0])] for it in plain.values()]
    for kept in (owner, reader):
        assert [kept.values(slot) for slot in plain] == expected
        assert totals(kept) == [(len(it), sum(it), it[-1]) for it in expected]
    assert site.seals[-1].confirmed == ("maker/admin",)


def test_a_correction_reaches_an_earlier_binding_but_no_later_sample(site, owner):
    site.record({site.a: [(T, 1.0)]})
    site.run(op.unshare_series("pump", ["a"], [THEM]))
    before = site.height
    site.correct(site.slot("a"), SampleChange(T, 1.0, 2.0), SampleChange(T + 1, 7.0, 8.0))
    site.record({site.slot("a"): [(T + 1, 7.0)]})
    owner.catch_up()
    assert (owner.values(site.a), owner.values(height=before)) == ([2.0], [1.0])
    assert totals(owner) == [(1, 2.0, 2.0), (1, 7.0, 7.0)]


def test_bad_and_missing_parts_are_named_and_hold_up_nothing(site, owner):
    def spoil(packed, raw):
        return packed._replace(file=sha256(raw[1:]).digest()), raw[1:]

    site.commit([Leaf(site.a, [T], [1.0])], site.at.day, spoil=spoil)
    site.record({site.a: [(T, 2.0)], site.b: [(T, 1e300)]})
    root = site.record({site.a: [(T, 3.0)], site.c: [(T, 4.0)]})
    owner.copies[root] = b"".join(SegmentFile.of(site.raw[root], root).without([site.c]))
    owner.catch_up()
    assert owner.values() == [2.0, 3.0]
    assert omitted(owner, site, site.b, site.c) == [(2, "BAD_SEGMENT"), (3, "CONTENT_UNAVAILABLE")]
    report = read_report(owner.manifest, T)
    assert (report.refused_segments, report.missing_segments) == (2, 1)
    assert "2 segments by utility/admin were refused" in " ".join(warnings_of(owner.manifest))
    owner.copies.clear()
    owner.catch_up(2 * SECOND_US)
    assert (owner.values(), omitted(owner, site, site.c)) == ([2.0, 3.0, 4.0], [])


def test_a_flood_of_refusals_is_summarized_and_never_sealed(site, owner, monkeypatch):
    monkeypatch.setattr(intake, "OMISSIONS_MAX", 1)
    site.record({site.a: [(T, 1e300)], site.b: [(T, 2.0)], site.c: [(T, 1e300)]})
    owner.catch_up(DAY_US, may_fail=True)
    assert (owner.values(), omitted(owner, site), site.seals) == ([2.0], [(1, "BAD_SEGMENT")], ())


def test_a_blank_in_the_authors_own_file_is_refused_and_holds_up_no_seal(site, owner):
    def spoil(packed, raw):
        raw = b"".join(SegmentFile.of(raw, packed.root, SEAL).without([site.a]))
        return packed._replace(file=sha256(raw).digest()), raw

    site.commit([Leaf(site.a, [T], [1.0]), Leaf(site.b, [T], [2.0])], site.at.day, spoil=spoil)
    owner.seal_now()
    assert (owner.values(), omitted(owner, site)) == ([2.0], [(1, "BAD_SEGMENT")])
    assert site.seals


def test_a_call_that_hangs_holds_up_no_later_segment(site, owner):
    site.record({site.a: [(T, 1.0)]})
    site.record({site.a: [(T, 2.0)]})
    work = owner.keeper.work
    call = work.caller
    work.caller = lambda name, it: (
        Future() if name == "segment" and it[1].number == 1 else call(name, it)
    )
    owner.catch_up()
    with owner.snapshot() as it:
        assert (it.height, it.pending(site.at.collection)) == (site.height - 2, {site.at.day: 1})
    assert owner.values() == [2.0]


@pytest.mark.parametrize("fault", [KeyboardInterrupt(), OSError(28, "full"), ValueError("71.25")])
def test_a_sample_counts_once_after_a_kill_or_a_failure(site, owner, monkeypatch, fault):
    def fail(*_):
        raise fault

    site.record({site.a: [(T, 71.25)]})
    with monkeypatch.context() as patch:
        patch.setattr(intake, "note_taken", fail)
        try:
            owner.catch_up(may_fail=True)
        except KeyboardInterrupt:
            owner.keeper.close()
            owner.start()
    assert "71.25" not in str(owner.keeper.work.failures)
    owner.catch_up(SECOND_US)
    assert (owner.values(), on_disk(owner).count("71.25")) == ([71.25], 1)


def test_what_is_unshared_is_hidden_at_once_and_destroyed_before_it_is_confirmed(
    site, reader, monkeypatch
):
    monkeypatch.setattr(keeper, "_READERS_WAIT_MS", 0)
    site.record({site.a: [(T, 71.25)], site.b: [(T, 1.0)]})
    site.correct(site.a, SampleChange(T, 71.25, 71.255))
    reader.catch_up()
    (link := site.folder / "link").hardlink_to(next(reader.lake.folder.glob("*/samples*")))
    site.record({site.a: [(T, 71.256)]})
    with reader.snapshot() as older:
        site.run(op.unshare_series("pump", ["a"], [THEM]))
        assert (reader.values(), totals(reader)) == ([1.0], [(1, 1.0, 1.0)])
        reader.catch_up()
        assert len(older.rows(f"FROM {older.samples(None)}")) == 2
        assert reader.confirmed[0] < site.height
    reader.keeper.close()
    reader.start()
    reader.catch_up()
    assert (reader.confirmed[0], reader.values()) == (site.height, [1.0])
    assert "71.25" not in on_disk(reader)
    assert set(link.read_bytes()) == {0}


def test_an_expired_day_leaves_the_totals_of_many_days_too(site, reader):
    first = (site.at.day - 380) // 16 * 16
    for day, value in ((first, 71.25), (first + 1, 2.0), (first + 16, 4.0)):
        site.record({site.a: [(day * DAY_US, value)]})
    reader.catch_up()
    reader.catch_up(HOUR_US)
    assert reader.manifest.files("last_day > day")
    assert (totals(reader), totals(reader, first, first)) == (
        [(3, 77.25, 4.0)],
        [(1, 71.25, 71.25)],
    )
    reader.waited_us = (first + 401 - site.at.day) * DAY_US
    assert (totals(reader), reader.values()) == ([(2, 6.0, 4.0)], [2.0, 4.0])
    reader.catch_up()
    assert ".25" not in on_disk(reader)
    assert reader.confirmed[1] == reader.now_us()


@pytest.mark.parametrize("finder", ["check", "erasure"])
def test_a_day_with_a_damaged_file_is_taken_again(site, owner, finder):
    site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    owner.catch_up()
    where = site.mirrored.database, owner.lake.folder
    next(owner.lake.folder.glob("*/samples*")).write_bytes(b"damaged")
    with pytest.raises(LedgerError) as refusal:
        owner.values()
    assert refusal.value.code is Code.DATABASE_DAMAGED
    (owner.lake.folder / "suspect").unlink()
    owner.keeper.close()
    assert len(check_lake(*where, repairs=finder == "check")) == 1
    if finder == "erasure":
        site.run(op.erase_series("pump", ["b"]))
    owner.start()
    owner.catch_up()
    assert (owner.values(site.a), check_lake(*where)) == ([1.0], [])


@pytest.mark.parametrize("finder", ["query", "totals"])
def test_a_changed_file_that_still_parses_reaches_no_answer(site, owner, finder):
    site.record({site.a: [(T, 1.0)]})
    owner.catch_up()
    assert owner.values() == [1.0]
    path = next(owner.lake.folder.glob("*/samples*"))
    table = parquet.ParquetFile(path).read()
    parquet.write_table(table.set_column(6, "number", [[9.0]]), path)
    if finder == "query":
        with pytest.raises(LedgerError, match="not as it was written"):
            owner.values()
    owner.catch_up(HOUR_US * (finder == "totals"))
    with owner.snapshot() as lake:
        assert lake.rows(f"SELECT sum FROM {lake.totals(None)}") == [(1.0,)]


def flip(path, offset):
    raw = bytearray(path.read_bytes())
    raw[offset] ^= 4
    path.write_bytes(raw)


def test_a_flipped_bit_fails_only_the_queries_that_would_read_it(site, owner, monkeypatch):
    monkeypatch.setattr(store, "GROUP_ROWS", 2)
    site.record({slot: [(T, 1.5), (T + 1, 2.5)] for slot in (site.a, site.b, site.c)})
    owner.catch_up()
    path, outcomes = next(owner.lake.folder.glob("*/samples*")), []
    for offset in range(4, path.stat().st_size, 41):
        flip(path, offset)
        try:
            outcomes.append(owner.values(site.b))
        except LedgerError as error:
            outcomes.append(error.code)
        flip(path, offset)
    assert [each for each, _ in groupby(outcomes)] == [[1.5, 2.5], Code.DATABASE_DAMAGED] * 2


def test_damage_during_a_read_reaches_no_answer_and_no_merge(site, owner):
    site.record({site.a: [(T, 1.0)]})
    owner.catch_up()
    (file,) = owner.manifest.files_of("samples", site.at)
    next(tables := owner.keeper.work.store.read([file]))
    with refused(Code.DATABASE_DAMAGED), owner.snapshot() as lake:
        lake.samples(None)
        flip(owner.lake.folder / file.name, 30)
    with refused(Code.DATABASE_DAMAGED):
        next(tables, None)
    owner.catch_up()
    assert owner.values() == [1.0]


def test_a_seal_reads_only_a_few_runs_at_once(site, owner, monkeypatch):
    for value in range(4):
        site.record({site.a: [(T, value)]})
        owner.catch_up()
    counts, merged = [], store.merged

    def counting(runs):
        counts.append(len(runs := [*runs]))
        return merged(runs)

    monkeypatch.setattr(compaction, "_RUNS_MAX", 2)
    monkeypatch.setattr(store, "merged", counting)
    owner.seal_now()
    assert (max(counts), site.seals[-1].segments, owner.values()) == (2, 4, [0, 1, 2, 3])


def test_the_writer_s_process_makes_its_first_column_without_pandas_numpy_or_the_client():
    program = """import runpy, sys
from twinledger.mirror import children
def report():
    children.import_deferred()
    column = sys.modules["pyarrow"].repeat(1, 3)
    print(len(column), *{"pandas", "numpy", "twinledger.client.ledger"} & sys.modules.keys())
    sys.exit()
children.socket_to_mirror = report
runpy.run_module("twinledger.mirror.lake.keeping", run_name="__main__")"""
    child = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert child.stdout == b"3\n"
