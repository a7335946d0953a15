"""What another member can make a lake store."""

import random
from dataclasses import replace

from tests.support.execution.chain import MAKER
from tests.support.execution.chain import START_US as T
from tests.unit.mirror.lake.looking import CONFIRMED, answers, forge
from twinledger.client import operations as op
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.lake.manifest import MISSING
from twinledger.mirror.lake.report import warnings_of

QUOTA_BYTES = 20_000


def commit_again(site, times):
    """Commits the first segment again, without sending its file."""
    entry = site.entries[site.at][0]
    fields = {"root": entry.root, "hours": entry.hours, "file": entry.file, "as_of": site.height}
    result = site.run(*[op.commit_segment(*site.at, **fields)] * times)
    block = site.mirrored.chain.newest.header
    origin = replace(
        entry.origin,
        transaction_id=result.transaction_id,
        block_time_us=block.time_us,
        height=block.height,
    )
    for _ in range(times):
        number = len(site.entries[site.at]) + 1
        site.entries[site.at].append(replace(entry, number=number, origin=origin))


def missing(site, kept):
    return [each.segment for each in kept.manifest.omissions(site.at, "code = ?", MISSING)]


def noise(count):
    rng = random.Random(count)
    return [(T + each, rng.random()) for each in range(count)]


def restart(kept, quota_bytes):
    kept.keeper.close()
    kept.start(quota_bytes)


def test_a_segment_that_is_committed_again_and_again_is_fetched_and_stored_twice(
    site, reader, monkeypatch
):
    fetched, fetch = [], reader._segment
    monkeypatch.setattr(reader, "_segment", lambda at, it: fetched.append(it) or fetch(at, it))
    site.record({site.a: [(T, 1.0)]})
    commit_again(site, 20)
    site.record({site.a: [(T + 1, 2.0)]})
    reader.catch_up()
    reader.catch_up(2 * HOUR_US)
    assert (reader.values(), len(fetched)) == ([1.0, 1.0, 2.0], 3)
    assert missing(site, reader) == list(range(3, 22))
    assert reader.manifest.head.height == site.height
    (warning,) = warnings_of(reader.manifest)
    assert "19 segments by utility/admin are left out, as they repeat" in warning


def test_mirrors_agree_on_a_seal_that_calls_the_repeats_missing(site, owner, reader):
    site.record({site.a: [(T, 1.0)]})
    commit_again(site, 3)
    owner.seal_now()
    reader.catch_up()
    assert (site.seals[-1].segments, answers(site)) == (4, CONFIRMED)


def test_a_seal_with_all_repeats_is_not_disputed_and_fills_only_the_lake_that_vouches(
    site, owner, reader
):
    site.record({site.a: [(T, 1.0)]})
    commit_again(site, 3)
    forge(site, [Leaf(site.a, [T] * 4, [1.0] * 4, [1, 2, 3, 4])])
    for kept in (reader, owner, reader, owner):
        kept.catch_up(2 * HOUR_US)
    assert not site.seals[-1].disputed
    assert (reader.values(), missing(site, reader)) == ([1.0] * 2, [3, 4])
    assert (owner.values(), missing(site, owner)) == ([1.0] * 4, [])


def test_a_member_at_its_quota_adds_nothing_until_that_is_raised(site, owner, reader):
    for kept in (owner, reader):
        restart(kept, QUOTA_BYTES)
    for count in (3_000, 3_001):
        site.record({site.a: noise(count)})
        for kept in (owner, reader):
            kept.catch_up()
    assert (len(reader.values()), missing(site, reader)) == (3_000, [2])
    assert "utility have reached the quota" in reader.keeper.work.quotas.problem
    assert (len(owner.values()), owner.keeper.work.quotas.problem) == (6_001, None)
    restart(reader, 10 * QUOTA_BYTES)
    reader.catch_up(HOUR_US)
    assert (len(reader.values()), missing(site, reader)) == (6_001, [])


def test_a_writer_pays_only_for_its_own_part_of_a_days_files(site, owner):
    site.run(op.put_rule("pump", op.rule("member:maker", [Permission.WRITE])))
    restart(owner, QUOTA_BYTES)
    site.record({site.a: noise(9_000)})
    for value in (1.0, 2.0, 3.0):
        site.record({site.b: [(T, value)]}, by=MAKER)
        owner.catch_up()
    assert owner.values(site.b) == [1.0, 2.0, 3.0]


def test_leaves_that_do_not_count_use_the_quota_too(site, reader):
    restart(reader, 2_000)
    site.commit([Leaf(site.a | hour, [0], [1.0]) for hour in range(12)], site.at.day)
    reader.catch_up()
    site.record({site.a: [(T, 1.0)]})
    reader.catch_up()
    assert missing(site, reader) == [2]


def test_another_members_seal_brings_no_more_than_its_quota_allows(site, reader):
    restart(reader, QUOTA_BYTES)
    reader.copies[site.record({site.a: [(T, 1.0)]})] = None
    times_us, values = map(list, zip(*noise(9_000), strict=True))
    forge(site, [Leaf(site.a, times_us, values, [1] * len(values))])
    reader.catch_up(2 * HOUR_US, may_fail=True)
    (failure,) = reader.keeper.work.failures.values()
    assert "--series-quota-mib" in failure.problem
    assert (reader.values(), missing(site, reader)) == ([], [1])
    assert not [*reader.lake.folder.glob("*/samples-*")]
