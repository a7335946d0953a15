"""A narrowed leg keeps all time in which it can have samples, and owns none of another leg."""

from itertools import combinations
from types import SimpleNamespace

import pytest

from tests.support.execution.chain import SECOND_US, Chain
from tests.support.execution.legs import LegTraffic
from tests.support.execution.protocol_3_traffic import OF_READERS, TWINS, prepared
from tests.support.lengths import seeds
from tests.support.proofs.verdicts import REFERENCE
from twinledger.core.twins.private.bindings import narrowed, private_series_of
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX

FIELDS = ("from_us", "to_us", "begun", "ended", "closed", "custodian", "handed_us")


def histories(seed):
    """Yields the bindings of each series after each block, and the times of the blocks."""
    chain, times_us = prepared(Chain()), {}
    traffic = LegTraffic(chain, seed)
    for _ in range(120):
        steps = [traffic.step([*OF_READERS, "unshare", "transfer"]) for _ in range(2)]
        signed = [chain.sign(it, by=by, expires_in_us=10 * SECOND_US) for it, by in steps]
        chain.append(*signed, time_us=chain.now_us + SECOND_US)
        times_us[chain.newest.header.height] = chain.now_us
        yield from (
            (it.bindings, times_us) for t in TWINS for it in private_series_of(chain.state, t)
        )


def as_reference_has_them(bindings):
    return [
        SimpleNamespace(
            number=number,
            last_us=it.reach_us + SAMPLE_LEAD_US_MAX,
            **{name: getattr(it, name) for name in FIELDS},
        )
        for number, it in enumerate(bindings)
    ]


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(2, 30))
def test_narrowing_hides_no_possible_sample_and_leaves_each_time_to_one_custodian(seed):
    count = 0
    for recorded, times_us in histories(seed):
        cut, theirs = narrowed(recorded), as_reference_has_them(recorded)
        for before, after, their in zip(recorded, cut, theirs, strict=True):
            if after != before:
                count += 1
                assert min(before.reach_us, times_us[before.closed]) <= after.reach_us
                assert after.reach_us <= before.reach_us
            if not before.erased:
                last_us = REFERENCE.narrowed_last_us(their, theirs)
                assert last_us == after.reach_us + SAMPLE_LEAD_US_MAX
        for one, other in combinations((it for it in cut if not it.erased), 2):
            overlap_us = min(one.to_us, other.to_us) - max(one.from_us, other.from_us)
            assert overlap_us <= 0 or one.custodian == other.custodian, (one, other)
    assert count
