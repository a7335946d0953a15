"""A lake after a recovery has cut blocks off, when it may be the last copy of its samples."""

import copy
from contextlib import contextmanager
from hashlib import sha256

import pytest

from tests.support.execution.chain import MAKER
from tests.support.execution.chain import START_US as T
from tests.unit.mirror.lake.looking import (
    CONFIRMED,
    answers,
    dispute,
    forge,
    omitted,
    on_disk,
    totals,
    without,
)
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.lake.checking import check_lake
from twinledger.mirror.lake.keeping import erasing, recovery, store
from twinledger.mirror.lake.manifest import MISSING
from twinledger.mirror.lake.report import warnings_of


@contextmanager
def lost_in_a_recovery(site):
    mirrored, chain = site.mirrored, copy.copy(site.mirrored.chain)
    for name, value in vars(chain).items():
        if name != "genesis":
            setattr(chain, name, copy.deepcopy(value) if name == "state" else copy.copy(value))
    blocks, entries = list(mirrored.blocks), copy.deepcopy(site.entries)
    yield
    mirrored.writer.clear()
    mirrored.writer.append(blocks)
    mirrored.chain, mirrored.blocks[:], site.entries = chain, blocks, entries


def settle(*lakes, may_fail=False):
    for kept in lakes * 3:
        kept.catch_up(HOUR_US, may_fail=may_fail)


def doubts(kept, site):
    with kept.snapshot() as lake:
        return [each.kind for each in lake.doubts(site.at.collection)]


@pytest.mark.parametrize("since", [[], [5.0]])
def test_a_recovery_keeps_and_seals_segments_that_only_the_lake_has(site, owner, reader, since):
    site.record({site.a: [(T, 1.0), (T, 2.0)]})
    site.correct(site.a, SampleChange(T, 1.0, 1.5))
    with lost_in_a_recovery(site):
        site.record({site.a: [(T, 3.0)]})
        site.correct(site.a, SampleChange(T, 2.0, 2.5))
        owner.seal_now()
    site.raw.clear()
    for value in since:
        site.record({site.a: [(T, value)]})
    owner.catch_up()
    with owner.snapshot() as lake:
        assert lake.rows(f"SELECT sum FROM {lake.totals(None)}") == [(3.5 + sum(since),)]
    owner.seal_now()
    reader.catch_up()
    reader.catch_up(DAY_US)
    assert owner.values() == reader.values() == [1.5, 2.0, *since]


@pytest.mark.parametrize("lost", ["a segment", "an erasure"])
def test_a_recovery_leaves_nothing_of_the_lost_blocks(site, reader, lost):
    site.record({site.a: [(T, 1.0)]})
    with lost_in_a_recovery(site):
        if lost == "a segment":
            site.record({site.a: [(T, 2.0)]})
        else:
            site.run(op.erase_series("pump", ["a"]))
        reader.catch_up()
    site.record({site.a: [(T - DAY_US, 3.0)]})
    with pytest.raises(LedgerError) as refusal:
        reader.values()
    assert refusal.value.code is Code.MIRROR_NOT_READY
    settle(reader)
    assert reader.values() == [3.0, 1.0]


@pytest.mark.parametrize("lost", [[], [2.0]])
def test_a_day_stays_although_its_node_cannot_list_its_segments(site, reader, lost):
    def unavailable(*_):
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    site.record({site.a: [(T, 1.0)]})
    with lost_in_a_recovery(site):
        for value in lost:
            site.record({site.a: [(T, value)]})
        site.run(op.create_twin("lost"))
        reader.catch_up()
    site.raw.clear()
    for value in (3.0, 4.0):
        site.record({site.a: [(T, value)]})
    reader._entries = unavailable
    reader.catch_up(may_fail=True)
    with reader.snapshot() as lake:
        assert (reader.values(), lake.pending(site.at.collection)) == ([1.0], {site.at.day: 2})
    del reader._entries
    settle(reader)
    assert reader.values() == [1.0, 3.0, 4.0]


def take_from_a_lost_seal(site, owner, kept):
    """Leaves no file at any node, and returns that of the first segment."""
    first = site.record({site.a: [(T, 1.25)]})
    site.record({site.b: [(T, 2.0)]})
    files = {first: site.raw[first]}
    with lost_in_a_recovery(site):
        site.record({site.b: [(T, 3.0)]})
        owner.seal_now()
        site.raw = {it.root: site.raw[it.root] for it in site.seals}
        kept.catch_up()
        assert kept.values() == [1.25, 2.0, 3.0]
    site.raw.clear()
    return files


def test_the_owner_seals_again_what_it_took_from_a_lost_seal(site, owner, reader):
    take_from_a_lost_seal(site, owner, rebuilt := site.lake("rebuilt"))
    rebuilt.catch_up()
    rebuilt.seal_now()
    settle(reader)
    assert (rebuilt.values(), doubts(rebuilt, site)) == ([1.25, 2.0], [])
    assert reader.values() == [1.25, 2.0]


@pytest.mark.parametrize("then", ["nothing", "a segment", "a seal that lacks it", "a false seal"])
def test_a_day_from_a_lost_seal_of_others_stays_until_it_is_erased(site, owner, reader, then):
    files = take_from_a_lost_seal(site, owner, reader)
    if then != "nothing":
        site.raw |= files
    if then == "a seal that lacks it":
        site.lake("rebuilt").seal_now(omits_missing=True)
    elif then == "a false seal":
        forge(site, [Leaf(site.a, [T], [9.0], [1])])
    settle(reader)
    assert (reader.values(), doubts(reader, site)) == ([1.25, 2.0], ["unconfirmed"])
    site.run(op.erase_series("pump", ["a"]))
    reader.catch_up()
    assert (reader.values(), ".25" in on_disk(reader)) == ([2.0], False)


def test_a_day_from_a_lost_seal_goes_when_the_same_seal_is_made_and_disputed(site, owner, reader):
    take_from_a_lost_seal(site, owner, reader)
    settle(reader, owner)
    owner.seal_now()
    dispute(site)
    settle(reader)
    assert reader.values() == []


def test_a_seal_that_the_member_confirms_outweighs_a_lost_seal_of_others(site, owner, reader):
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    with lost_in_a_recovery(site):
        forge(site, [Leaf(site.a, [T], [9.0], [1])])
        reader.catch_up()
    owner.seal_now()
    settle(site.lake("with the segment", MAKER), reader)
    assert (reader.values(), doubts(reader, site)) == ([1.0], [])


def lose_an_erasure(site, *lakes):
    with lost_in_a_recovery(site):
        settle(*lakes)
        site.run(op.erase_series("pump", ["b"]))
        settle(*lakes)


@pytest.mark.parametrize("is_large", [False, True])
def test_a_lost_erasure_costs_no_other_series_and_can_be_repeated(
    site, owner, reader, monkeypatch, is_large
):
    monkeypatch.setattr(recovery, "OMISSIONS_MAX", 1 if is_large else 100)
    site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)], site.c: [(T, 3.0)]})
    lose_an_erasure(site, owner, reader)
    site.raw.clear()
    site.record({site.b: [(T + 1, 4.0)]})
    settle(owner, reader, may_fail=is_large)
    assert owner.values() == [1.0, 3.0, 4.0]
    assert omitted(owner, site, site.b) == [(1, MISSING)]
    assert omitted(owner, site, site.a, site.c) == []
    assert ("undone an erasure" in next(warnings_of(owner.manifest))) == is_large
    site.run(op.erase_series("pump", ["b"]))
    settle(owner)
    owner.seal_now()
    settle(reader)
    assert (owner.values(), omitted(owner, site), answers(site)) == ([1.0, 3.0], [], CONFIRMED)


@pytest.mark.parametrize("source", ["segments", "seal"])
def test_after_a_lost_erasure_another_copy_counts_once(site, owner, source):
    roots = [site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0), (T + HOUR_US, 3.0)]})]
    roots.append(site.correct(site.b, SampleChange(T, 2.0, 2.5)))
    owner.seal_now()
    (kept := site.lake("second")).copies = dict.fromkeys(roots if source == "seal" else ())
    lose_an_erasure(site, kept)
    site.record({site.b: [(T + 2 * HOUR_US, 4.0)]})
    settle(kept)
    assert (kept.values(), omitted(kept, site)) == ([1.0, 2.5, 3.0, 4.0], [])
    assert (totals(kept), site.seals[-1].disputed) == ([(1, 1.0, 1.0), (3, 9.5, 4.0)], ())


def test_an_erasure_that_was_half_done_leaves_no_half_of_an_hour(site, owner, monkeypatch):
    monkeypatch.setattr(store, "GROUP_ROWS", 1)
    monkeypatch.setattr(store, "FILE_GROUPS", 1)
    site.record({site.b: [(T, 1.0), (T + 1, 2.0)]})
    owner.catch_up()
    with lost_in_a_recovery(site):
        site.run(op.erase_series("pump", ["b"]))
        owner.keeper._survey.look()
        erasing._erase_in(
            owner.keeper.work, owner.manifest.files_of("samples", site.at)[0], [site.b]
        )
    settle(owner)
    assert owner.values() == [1.0, 2.0]


def test_a_lost_erasure_of_an_unreadable_segment_causes_no_dispute(site, owner, reader):
    def spoil(packed, raw):
        return packed._replace(file=sha256(raw[1:]).digest()), raw[1:]

    for last in (site.b | 1, site.c | 1):
        leaves = [Leaf(site.b, [T], [1.0]), Leaf(last, [T + HOUR_US], [1.0])]
        site.commit(leaves, site.at.day, spoil=spoil)
    owner.seal_now()
    lose_an_erasure(site, reader)
    settle(reader)
    assert answers(site) == CONFIRMED


def test_a_seal_without_the_series_of_a_lost_erasure_is_fetched_ever_less_often(site, owner):
    root = site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    owner.seal_now()
    lose_an_erasure(site, owner)
    owner.copies = {root: None, site.seals[0].root: without(site, site.seals[0].root, site.b)}
    for _ in range(12):  # a failure is forgotten ten minutes after its retry was due
        owner.catch_up(HOUR_US // 12, may_fail=True)
    failures = owner.keeper.work.failures.values()
    assert {(it.delay_us > HOUR_US // 60, "repeat it" in it.problem) for it in failures} == {
        (True, True)
    }
    site.run(op.erase_series("pump", ["b"]))
    owner.catch_up()
    assert (owner.values(), omitted(owner, site)) == ([1.0], [])


def test_a_repair_takes_no_recovery_for_damage(site, owner):
    site.record({site.a: [(T, 1.0)]})
    with lost_in_a_recovery(site):
        site.record({site.a: [(T, 2.0)]})
        owner.catch_up()
    site.record({site.a: [(T, 3.0)]})
    assert check_lake(site.mirrored.database, owner.lake.folder, repairs=True) == []


def test_a_dispute_drops_what_came_from_its_seal_and_not_from_a_lost_one(site, owner, reader):
    take_from_a_lost_seal(site, owner, reader)
    reader.copies[site.record({site.c: [(T, 4.0)]})] = None
    forge(site, [Leaf(site.c, [T], [9.0], [3])])
    settle(reader)
    assert reader.values() == [1.25, 2.0, 9.0]
    with lost_in_a_recovery(site):
        site.run(op.create_twin("lost"))
        reader.catch_up()
    dispute(site)
    reader.copies.clear()
    settle(reader)
    assert reader.values() == [1.25, 2.0, 4.0]


def test_an_erasure_that_outlasts_a_recovery_is_not_called_undone(site, owner):
    site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    site.run(op.erase_series("pump", ["a"]))
    lose_an_erasure(site, owner)
    recovery.follow_other_chain(owner.keeper.work)
    assert (omitted(owner, site, site.a), omitted(owner, site, site.b)) == ([], [(1, MISSING)])


def test_the_dispute_of_a_shorter_seal_drops_nothing_of_a_lost_one(site, owner, reader):
    take_from_a_lost_seal(site, owner, reader)
    digest = reader.manifest.digest(site.at, 1)
    forge(site, [Leaf(site.a, [T], [1.25], [1])], segments=1, digest=digest)
    settle(reader)
    dispute(site)
    settle(reader)
    assert reader.values() == [1.25, 2.0]
