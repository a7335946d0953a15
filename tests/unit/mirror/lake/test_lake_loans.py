"""A lake gives back all that came from a seal, nothing else, and never for nothing."""

import pytest

from tests.support.execution.chain import START_US as T
from tests.unit.mirror.lake.looking import CONFIRMED, answers, dispute, forge, omitted, without
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.lake.manifest import MISSING


def wait(kept):
    for _ in range(2):
        kept.catch_up(2 * HOUR_US, may_fail=True)


def missing(segment, key):
    return Omission(segment, "utility/admin", MISSING, key, key, 1)


@pytest.mark.parametrize("series", "ab")
def test_no_sample_stays_of_a_segment_that_its_seal_calls_missing(site, reader, series):
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    forge(site, [Leaf(site.slot(series), [T], [9.0], [1])], [missing(1, site.a)])
    wait(reader)
    dispute(site)
    reader.copies.clear()
    wait(reader)
    assert reader.values() == [1.0]


@pytest.mark.parametrize("is_also_missing", [False, True])
def test_a_false_refusal_does_not_outlast_its_seal(site, owner, reader, is_also_missing):
    root = site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    reader.copies[root] = without(site, root, site.b)
    refusal = missing(1, site.b)._replace(code="ACCESS_DENIED", last_key=site.b | 1)
    omissions = [refusal] + [missing(1, site.b)] * is_also_missing
    forge(site, [Leaf(site.a, [T], [1.0], [1])], omissions)
    wait(reader)
    dispute(site)
    reader.copies.clear()
    for kept in (reader, owner, reader):
        wait(kept)
    assert (omitted(reader, site), answers(site)) == ([], CONFIRMED)


def test_a_dispute_keeps_a_leaf_that_its_seal_lacked_and_that_came_later(site, reader):
    reader.copies[root := site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})] = None
    forge(site, [Leaf(site.a, [T], [9.0], [1])], [missing(1, site.b)])
    wait(reader)
    reader.copies[root] = without(site, root, site.a)
    wait(reader)
    reader.copies[root] = None
    dispute(site)
    wait(reader)
    assert (reader.values(), omitted(reader, site, site.a)) == ([2.0], [(1, MISSING)])


def test_a_blank_copy_of_a_segment_ends_no_loan(site, owner, reader):
    root = site.record({site.a: [(T, 1.0)]})
    reader.copies[root] = without(site, root, site.a)
    owner.seal_now()
    wait(reader)
    version = reader.manifest.head.version
    wait(reader)
    assert (reader.values(), reader.manifest.head.version) == ([1.0], version)


@pytest.mark.parametrize("lacking", ["the copy", "the seal"])
def test_the_loan_of_a_part_ends_when_its_segment_is_back(site, owner, reader, lacking):
    root = site.record({site.a: [(T, 1.0)], site.b: [(T, 2.0)]})
    if lacking == "the copy":
        reader.copies[root] = without(site, root, site.a)
        owner.seal_now()
    else:
        reader.copies[root] = None
        forge(site, [Leaf(site.a, [T], [1.0], [1])], [missing(1, site.b)])
    wait(reader)
    version = reader.manifest.head.version
    wait(reader)
    assert (reader.manifest.day(site.at).is_foreign, reader.manifest.head.version) == (1, version)
    reader.copies.clear()
    wait(reader)
    assert (reader.manifest.loans(site.at), reader.values()) == ([], [1.0, 2.0])


@pytest.mark.parametrize("seal", ["blank", "no longer used"])
def test_one_late_segment_costs_none_of_the_others(site, owner, reader, seal):
    roots = [site.record({site.a: [(T, 1.0)]}), site.record({site.b: [(T, 2.0)]})]
    reader.copies = dict.fromkeys(roots)
    owner.seal_now()
    wait(reader)
    if seal == "blank":
        reader.copies[site.seals[0].root] = without(site, site.seals[0].root, site.b)
    else:
        reader._used_seal = lambda *_: None
    del reader.copies[roots[0]]
    reader.catch_up(HOUR_US)
    reader.keeper.close()
    reader.start()
    wait(reader)
    assert reader.values() == [1.0, 2.0]


@pytest.mark.parametrize("cut", [0, 1])
def test_a_false_seal_that_cannot_replace_a_loan_does_not_end_it(site, owner, reader, cut):
    roots = [site.record({site.a: [(T, 1.0)]}), site.record({site.b: [(T, 2.0)]})]
    reader.copies = dict.fromkeys(roots)
    owner.seal_now()
    wait(reader)
    forge(site, [Leaf(site.b, [T], [9.0], [2])], [missing(1, site.a)], cut)
    wait(reader)
    assert reader.values() == [1.0, 2.0]


def test_a_member_s_newer_seal_outweighs_the_one_that_it_replaces(site, owner):
    owner.copies[site.record({site.a: [(T, 1.0)]})] = None
    for value in (9.0, 1.0):
        forge(site, [Leaf(site.a, [T], [value], [1])])
        wait(owner)
    assert (owner.values(), site.seals[-1].number) == ([1.0], 2)


def test_the_second_of_two_false_seals_is_replaced(site, owner, reader):
    site.record({site.a: [(T, 1.0)]})
    forge(site, [Leaf(site.a, [T], [9.0], [1])])
    wait(reader)
    forge(site, [Leaf(site.a, [T], [8.0], [1])])
    wait(owner)
    wait(reader)
    assert (site.seals[-1].number, answers(site)) == (3, CONFIRMED)


def test_a_correction_loses_its_effect_with_the_one_on_which_it_builds(site, owner, reader):
    site.record({site.a: [(T, 1.0)]})
    reader.copies[site.correct(site.a, SampleChange(T, 1.0, 2.0))] = None
    owner.seal_now()
    site.correct(site.a, SampleChange(T, 2.0, 3.0))
    wait(reader)
    assert reader.values() == [3.0]
    dispute(site)
    wait(reader)
    assert (reader.values(), omitted(reader, site)) == ([1.0], [(2, MISSING)])
