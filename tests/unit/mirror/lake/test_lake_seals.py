"""When mirrors seal, what they answer, and what they take from a seal."""

import pytest

from tests.support.execution.chain import MAKER
from tests.support.execution.chain import START_US as T
from tests.support.execution.protocol_3 import THEM
from tests.unit.mirror.lake.looking import (
    CONFIRMED,
    DISPUTED,
    OPEN,
    answers,
    dispute,
    forge,
    omitted,
    totals,
    without,
)
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.segments.files import SEAL, SegmentFile
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.lake.keeping import keeper, sealing
from twinledger.mirror.lake.report import warnings_of
from twinledger.mirror.reading.series import samples
from twinledger.mirror.reading.view import LakeAccess, View


def test_a_day_is_sealed_once_it_is_over_and_again_after_a_late_segment(site, owner):
    second = site.lake("second")
    site.record({site.a: [(T, 1.0)]})
    owner.catch_up(11 * HOUR_US)
    assert not site.seals
    for kept in (owner, second, owner):
        kept.catch_up(13 * HOUR_US)
    site.record({site.a: [(T, 2.0)]})
    for kept in (second, owner, second):
        kept.catch_up(HOUR_US)
    assert [(it.number, it.segments, it.disputed) for it in site.seals] == [(2, 2, ())]


def test_a_running_day_is_sealed_at_growing_intervals(site, owner, monkeypatch):
    monkeypatch.setattr(sealing, "RUNNING_SEGMENTS_MIN", 1)
    monkeypatch.setattr(sealing, "_SAMPLES_FOR_SEGMENT", 1)
    covered = []
    for _ in range(5):
        site.record({site.a: [(T, 1.0)]})
        owner.catch_up(HOUR_US)
        covered.append(site.seals[-1].segments)
    assert covered == [1, 2, 2, 4, 4]


def test_what_arrives_during_sealing_is_answered_and_stays_out_of_the_seal(
    site, owner, reader, monkeypatch
):
    monkeypatch.setattr(keeper, "_TURN_SECONDS", 0)
    site.record({site.a: [(T, 1.0)]})
    site.correct(site.a, SampleChange(T, 1.0, 2.0))
    work, seen = owner.keeper.work, []
    pause = work.pause

    def arrive():
        work.pause = pause
        site.correct(site.a, SampleChange(T, 2.0, 3.0))
        pause()
        seen.append((owner.values(), site.seals))

    work.pause = arrive
    owner.seal_now()
    reader.catch_up()
    assert (seen, site.seals[-1].segments, answers(site)) == ([([3.0], ())], 2, CONFIRMED)


def test_erasing_and_unsharing_cause_no_dispute(site, owner, reader):
    site.record({slot: [(T, 1.0)] for slot in (site.a, site.b, site.c)})
    site.record({site.a: [(T, 1e300)], site.c: [(T, 1e300)]})
    reader.catch_up()
    site.run(op.erase_series("pump", ["a"]))
    owner.seal_now()
    site.run(op.unshare_series("pump", ["b"], [THEM]))
    root = site.seals[-1].root
    reader.copies[root] = b"".join(SegmentFile.of(site.raw[root], root, SEAL).without([site.b]))
    reader.catch_up()
    assert answers(site) == CONFIRMED


def test_a_missing_segment_is_omitted_after_a_day_and_sealed_when_it_comes(site, owner, reader):
    owner.copies[site.record({site.a: [(T, 1.0)]})] = None
    site.record({site.a: [(T, 2.0)]})
    owner.seal_now()
    owner.catch_up(DAY_US - HOUR_US)
    assert not site.seals
    owner.catch_up(2 * HOUR_US)
    reader.catch_up()
    assert (answers(site), reader.values()) == (OPEN, [1.0, 2.0])
    owner.copies.clear()
    owner.catch_up(2 * HOUR_US)
    reader.catch_up()
    assert (site.seals[-1].number, answers(site)) == (2, CONFIRMED)


@pytest.mark.parametrize("others", [0, 1])
def test_a_reader_confirms_only_once_it_has_the_segments_themselves(site, owner, reader, others):
    for _ in range(others):
        site.record({site.b: [(T, 2.0)]})
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    owner.seal_now()
    reader.catch_up()
    assert (answers(site), reader.values(site.a)) == (OPEN, [] if others else [1.0])
    reader.catch_up(2 * HOUR_US)
    assert (answers(site), reader.values()) == (OPEN, owner.values())
    reader.copies.clear()
    reader.catch_up(2 * HOUR_US)
    assert (answers(site), reader.values()) == (CONFIRMED, owner.values())


@pytest.mark.parametrize("lie", ["type", "refusal", "digest", "bytes", "beside a missing segment"])
def test_a_false_seal_is_disputed_counts_nowhere_and_is_replaced(site, owner, reader, lie):
    site.record({site.a: [(T, 1.0)]})
    site.record({site.b: [(T, 2.0)]})
    a, b, false = (
        Leaf(site.a, [T], [1.0], [1]),
        Leaf(site.b, [T], [2.0], [2]),
        Leaf(site.a, [T], [1], [1]),
    )
    omission = Omission(2, "utility/admin", "CONTENT_UNAVAILABLE", site.b, site.b, 1)
    lies = {
        "type": {"hours": [false, b]},
        "refusal": {"hours": [a], "omissions": [omission._replace(code="ACCESS_DENIED")]},
        "digest": {"hours": [a], "segments": 1},
        "bytes": {"hours": [a, b], "cut": 1},
        "beside a missing segment": {"hours": [false], "omissions": [omission]},
    }
    forge(site, **lies[lie])
    reader.catch_up()
    assert (answers(site), reader.values()) == (DISPUTED, [1.0, 2.0])
    assert "by utility/admin is disputed by maker/admin" in next(warnings_of(reader.manifest))
    owner.catch_up()
    reader.catch_up()
    assert (site.seals[-1].number, answers(site)) == (2, CONFIRMED)


def test_what_was_taken_from_a_seal_goes_when_that_is_disputed(site, owner, reader):
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    forge(site, [Leaf(site.a, [T], [9.0], [1])])
    reader.catch_up()
    assert "only other members vouch" in next(warnings_of(reader.manifest))
    owner.catch_up()
    reader.catch_up()
    assert reader.values() == [1.0]


def test_a_seal_cannot_add_samples_to_another_collection(site):
    site.run(op.bind_series("pump", ["d"], ["member:utility"]))
    del site.raw[site.record({site.a: [(T, 1.0)]})]
    forge(site, [Leaf(site.slot("d"), [T], [9.0], [1])])
    for kept in (site.lake("own"), site.lake("other", MAKER)):
        kept.catch_up(may_fail=True)
        assert kept.values() == []
        assert "cannot count" in str(kept.keeper.work.failures)


def test_a_rebuilt_mirror_seals_late_segments_together_with_its_last_seal(site, owner, reader):
    roots = [site.record({site.a: [(T, 1.0), (T, 1.0)], site.b: [(T, 1e300)]})]
    roots.append(site.correct(site.a, SampleChange(T, 1.0, 2.0)))
    owner.seal_now()
    site.correct(site.a, SampleChange(T, 1.0, 3.0))
    (rebuilt := site.lake("rebuilt")).copies = dict.fromkeys(roots)
    rebuilt.seal_now()
    reader.catch_up()
    assert (rebuilt.values(), site.seals[-1].segments, answers(site)) == ([2.0, 3.0], 3, CONFIRMED)


def test_answers_say_that_a_day_rests_on_the_word_of_others(site, owner, reader):
    def gaps(kept):
        with kept.snapshot() as lake, site.mirrored.database.reading(None) as connection:
            access = LakeAccess(kept.manifest.head.member, lambda _: lake)
            view = View.open(connection, kept.who.identity, kept.now_us(), access)
            return [each.kind for each in samples.page(view, "pump", "a").gaps]

    root = site.record({site.a: [(T, 1.0)]})
    owner.copies[root] = reader.copies[root] = None
    forge(site, [Leaf(site.a, [T], [9.0], [1])])
    for kept in (owner, reader):
        kept.catch_up()
    assert (gaps(owner), gaps(reader)) == ([], ["unconfirmed"])
    site.lake("with the segment", MAKER).catch_up()
    owner.catch_up()
    assert (gaps(owner), gaps(reader)) == (["disputed"], ["disputed", "unconfirmed"])


def wait(kept):
    for _ in range(2):
        kept.catch_up(2 * HOUR_US)


def test_a_segment_that_only_the_lake_has_outlasts_seals_that_omit_it(site, owner, reader):
    root = site.record({site.a: [(T, 1.0)]})
    reader.catch_up()
    del site.raw[root]
    for value in (2.0, 3.0):
        reader.copies[site.record({site.a: [(T, value)]})] = None
        owner.seal_now(omits_missing=True)
        wait(reader)
    assert reader.values() == [1.0, 2.0, 3.0]
    reader.copies.clear()
    wait(reader)
    assert reader.values() == [1.0, 2.0, 3.0]


def test_one_late_segment_ends_no_loan_whose_seal_the_node_has_lost(site, owner, reader):
    roots = [site.record({site.a: [(T, value)]}) for value in (1.0, 2.0)]
    reader.copies = dict.fromkeys(roots)
    owner.seal_now()
    wait(reader)
    reader.copies = dict.fromkeys([roots[1], site.seals[0].root])
    wait(reader)
    assert reader.values() == [1.0, 2.0]


def test_a_dispute_drops_only_the_leaves_that_came_from_its_seal(site, reader):
    root = site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    reader.copies[root] = without(site, root, site.b)
    forge(site, [Leaf(site.a, [T], [1.0], [1]), Leaf(site.b, [T], [9.0], [1])])
    site.correct(site.b, SampleChange(T, 9.0, 8.0))
    wait(reader)
    assert reader.values() == [1.0, 8.0]
    reader.copies[root] = None
    dispute(site)
    wait(reader)
    assert totals(reader) == [(1, 1.0, 1.0)]
    assert (omitted(reader, site, site.a), len(omitted(reader, site, site.b))) == ([], 1)
    reader.copies.clear()
    wait(reader)
    assert (reader.values(), omitted(reader, site)) == ([1.0, 2.0], [])


def test_a_newer_seal_replaces_what_came_from_one_that_it_contradicts(site, reader):
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    for value in (9.0, 1.0):
        forge(site, [Leaf(site.a, [T], [value], [1])])
        wait(reader)
        assert reader.values() == [value]
