"""A day that version 1 took from a seal includes the lake's own segments, and loses none."""

import pytest

from tests.support.execution.chain import MAKER
from tests.support.execution.chain import START_US as T
from tests.unit.mirror.lake.looking import dispute, forge, without
from twinledger.client import operations as op
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import Leaf


def wait(kept):
    for _ in range(3):
        kept.catch_up(2 * HOUR_US)


def doubts(site, kept):
    with kept.snapshot() as lake:
        return [each.kind for each in lake.doubts(site.at.collection)]


def seal(site, *values):
    numbers = [*range(1, len(values) + 1)]
    forge(
        site, [Leaf(site.a, [T] * len(values), [*values], numbers), Leaf(site.b, [T], [5.0], [1])]
    )


def borrow(site, kept):
    """Gives a lake the last copy of one segment, and a seal's false sample for another."""
    own = site.record({site.a: [(T, 1.0)], site.b: [(T, 5.0)]})
    kept.catch_up()
    lent = site.record({site.a: [(T, 2.0)]})
    kept.copies = {own: None, lent: None}
    seal(site, 1.0, 9.0)
    wait(kept)
    return own, lent


def migrate(site, kept):
    answer = kept.values(), doubts(site, kept)
    for statement in (
        "DROP TABLE loans",
        "DROP TABLE charges",
        "DROP INDEX segments_by_root",
        "PRAGMA user_version = 1",
    ):
        kept.manifest.run(statement)
    kept.keeper.close()
    assert (kept.values(), doubts(site, kept)) == answer
    kept.start()
    assert (kept.values(), doubts(site, kept)) == answer
    assert kept.manifest.value("PRAGMA user_version") == 3


@pytest.mark.parametrize("event", ["nothing", "a dispute", "another false seal"])
def test_each_segment_gives_way_only_to_its_whole_file(site, reader, event):
    own, lent = borrow(site, reader)
    migrate(site, reader)
    if event == "a dispute":
        dispute(site)
    elif event == "another false seal":
        seal(site, 7.0, 7.0)
    wait(reader)
    assert reader.values() == [1.0, 9.0, 5.0]
    assert ("disputed" in doubts(site, reader)) == (event == "a dispute")
    reader.copies = {own: without(site, own, site.b)}
    wait(reader)
    assert (reader.values(), doubts(site, reader)[0]) == ([1.0, 2.0, 5.0], "unconfirmed")
    reader.copies = {lent: None}
    wait(reader)
    assert (reader.values(), doubts(site, reader)) == ([1.0, 2.0, 5.0], [])


def test_a_file_that_lacks_only_an_erased_series_is_whole(site, reader):
    own, _ = borrow(site, reader)
    migrate(site, reader)
    site.run(op.erase_series("pump", ["b"]))
    reader.copies = {own: without(site, own, site.b)}
    dispute(site)
    wait(reader)
    assert (reader.values(), doubts(site, reader)) == ([1.0, 2.0], [])


def test_a_false_seal_by_the_own_member_is_disputed_and_replaces_nothing(site, owner):
    borrow(site, owner)
    migrate(site, owner)
    seal(site, 7.0, 9.0)
    wait(owner)
    assert owner.values() == [1.0, 9.0, 5.0]
    assert any(each.disputed for each in site.seals)


def test_the_dispute_of_a_later_seal_with_the_same_samples_drops_nothing(site, reader):
    borrow(site, reader)
    migrate(site, reader)
    site.record({site.a: [(T, 3.0)]})
    seal(site, 1.0, 9.0, 3.0)
    last = site.seals[-1]
    for confirms in (True, False):
        answer = op.answer_seal(*site.at, number=last.number, root=last.root, confirms=confirms)
        site.run(answer, by=[MAKER])
        wait(reader)
    assert reader.values() == [1.0, 9.0, 3.0, 5.0]


def test_a_partial_file_ends_no_later_loan_and_a_whole_one_ends_both(site, reader):
    borrow(site, reader)
    third = site.record({site.a: [(T, 3.0)], site.b: [(T, 6.0)]})
    reader.copies[third] = without(site, third, site.b)
    wait(reader)
    migrate(site, reader)
    site.lake("sealer").seal_now()
    wait(reader)
    version = reader.manifest.head.version
    wait(reader)
    assert reader.manifest.head.version == version
    del reader.copies[third]
    wait(reader)
    reader.copies[third] = None
    dispute(site)
    wait(reader)
    assert reader.values() == [1.0, 9.0, 3.0, 5.0, 6.0]
