"""Seeded traffic about private series: both implementations, snapshots, replays and the judge."""

import copy
from collections import Counter, defaultdict

import pytest

from tests.support.execution.chain import SECOND_US, Chain, MemoryState
from tests.support.execution.legs import LegTraffic
from tests.support.execution.protocol_3 import slots
from tests.support.execution.protocol_3_traffic import (
    OF_READERS,
    OF_TERMS,
    SERIES,
    TWINS,
    PrivateTraffic,
    prepared,
)
from tests.support.ledger.wire import batch, record
from tests.support.lengths import seeds
from tests.support.reference.comparison import Both, append
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.state import Overlay
from twinledger.core.queries.rebuilding import ByBlockTime, Update
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.operations.segments import committed_segments
from twinledger.core.twins.private.days import DAYS, Day, SegmentEntry, chain_links, day_key
from twinledger.core.twins.private.keys import ALL_HOURS
from twinledger.core.twins.records import Origin
from twinledger.core.twins.state_kinds import kind_of, twin_leaves
from twinledger.v1.operation_pb2 import Operation

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("kind", [PrivateTraffic, LegTraffic])]


@pytest.mark.parametrize("seed", seeds(2, 16))
def test_both_implementations_agree_and_days_and_tallies_follow_from_blocks_and_records(kind, seed):
    chain, counted, links = prepared(Both()), Counter(), defaultdict(list)
    traffic = kind(chain, seed)
    for _ in range(60):
        counted += append(chain, traffic.block(5))
        it = chain.newest
        block = (it.header.height, chain.now_us, it.transactions, it.receipts)
        for collection, day, entry in committed_segments(*block):
            links[day_key(collection, day)].append(entry.link)
    assert counted.keys() >= {"SERIES_BOUND", "SERIES_ERASED", "SEGMENT_COMMITTED"}
    digests = {key: Day.decode(raw).digest for key, raw in chain.state.scan(DAYS)}
    assert digests == {key: chain_links(bytes(32), each) for key, each in links.items()}
    recounted = Overlay(MemoryState())
    for key, raw in chain.state.scan(b""):
        if count := kind_of(key, Code.INTERNAL).count:
            count(recounted, key, raw)
    assert +Counter(recounted.tallies) == +Counter(chain.state.tallies)


@pytest.mark.parametrize("seed", seeds(1, 8))
def test_a_twin_with_private_series_is_rebuilt_from_its_updates(kind, seed):
    chain = prepared(Chain())
    traffic, folds = kind(chain, seed), {each: ByBlockTime(each) for each in TWINS}
    for twin_id, fold in folds.items():
        fold.models.update(chain.state.scan(b"compiled/"))
        create = Operation(create_twin={"twin_id": twin_id, "model": "Pump"})
        fold.add(Update(1, create, 0, Origin(bytes(32), ("utility/admin",), None, 0, 1, 0)))
    for _ in range(120):
        operation, by = traffic.step([*OF_TERMS, *OF_READERS * 2, "transfer"])
        (result,) = chain.append(chain.sign(operation, by=by), time_us=chain.now_us + 1)
        authors, height = tuple(each.identity for each in by), chain.newest.header.height
        origin = Origin(result.transaction_id, authors, None, chain.now_us, height, 0)
        for event in filter(lambda each: each.version, result.events):
            folds[event.subject].add(Update(event.version, operation, 0, origin))
    for twin_id, fold in folds.items():
        stored = sorted(twin_leaves(chain.state.scan, twin_id).values())
        assert [it.record for it in fold.twin().leaves] == [it.record for it in stored]


def frozen(chain):
    copied = copy.copy(chain)
    copied.state = MemoryState(*map(copy.copy, vars(chain.state).values()))
    return copied


def as_public(public, twin_id, series, sample, by):
    """The code for a public sample in the next block of a chain on which nothing is private."""
    raw = public.sign(record(twin_id, batch(series, [sample[0]], [sample[1]])), by=by)
    refusals = public.execute(public.payload(raw, time_us=public.now_us + SECOND_US)).refusals
    return refusals[0].code if refusals else None


def verdict(judge, state, entry, leaf):
    omitted = judge.leaves(state, leaf.times_us[0] // DAY_US, entry, [leaf])[1]
    return omitted[0].code if omitted else None


@pytest.mark.parametrize("seed", seeds(2, 12))
def test_any_judge_on_any_later_state_gives_the_verdict_of_a_public_record(kind, seed):
    """A sold binding is compared with a chain on which its twin stayed as it was before."""
    chain = prepared(Chain())
    traffic, public, unsold = kind(chain, seed), frozen(chain), {}
    writers, kept, cases = [[traffic.anybody()] for _ in range(3)], {}, []
    for _ in range(50):
        height, time_us, new = chain.newest.header.height + 1, chain.now_us + SECOND_US, []
        for twin_id in TWINS:
            series, by = traffic.pick(SERIES), traffic.pick(writers)
            for slot, it in [*slots(chain, twin_id, series).items()][-3:]:
                sample = (traffic.pick([time_us, min(time_us, it.to_us - 1)]), 2.5)
                code = "SERIES_NOT_BOUND"
                if it.from_us <= sample[0] < it.to_us and not it.closed:
                    code = as_public(unsold.get(it.sold, public), twin_id, series, sample, by)
                origin = Origin(bytes(32), (by[0].identity,), None, time_us, height, 0)
                entry = SegmentEntry(1, bytes(48), ALL_HOURS, origin, bytes(32), False)
                key = slot | sample[0] // HOUR_US % 24
                new.append((it.collection, entry, Leaf(key, [sample[0]], [sample[1]]), code))
        steps = [traffic.step([*OF_TERMS, *OF_READERS]) for _ in range(2)]
        if any(each.HasField("transfer_twin") for each, _ in steps):
            unsold[height] = frozen(public)
        for each in (chain, public, *unsold.values()):
            hidden = () if each is chain else ("_series",)
            if each in unsold.values():
                hidden += ("_twin", "_access_rule", "_sign_off", "hand_over", "_custody")
            own = [step for step in steps if not step[0].WhichOneof("kind").endswith(hidden)]
            each.append(*[each.sign(operation, by=by) for operation, by in own], time_us=time_us)
        cases += new
        for collection, entry, leaf, code in new + traffic.some.sample(cases, min(len(cases), 8)):
            for judge in (kept.setdefault(collection, Judge(collection)), Judge(collection)):
                assert verdict(judge, chain.state, entry, leaf) == code
    assert len({code for *_, code in cases}) > 2
