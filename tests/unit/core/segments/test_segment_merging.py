"""Seals and corrections, against a plain list."""

import random

import pytest

from tests.support.lengths import seeds
from twinledger.core.ledger.errors import Code
from twinledger.core.segments.leaves import Leaf, Omission, correction_note
from twinledger.core.segments.merging import (
    as_sealed,
    corrected,
    first_difference,
    merge_hours,
    seal_leaves,
)
from twinledger.core.twins.private.days import SegmentEntry
from twinledger.core.twins.records import Origin
from twinledger.core.twins.series.corrections import SampleChange

PUMP, VALVE = 1 << 24, 2 << 24


def entry(number):
    origin = Origin(bytes(32), ("plant/gateway",), None, 0, number, 0)
    root = PUMP.to_bytes(8) + VALVE.to_bytes(8) + bytes(32)
    return SegmentEntry(number, root, 3, origin, bytes(32), corrects=False)


@pytest.mark.parametrize("seed", seeds(10, 300))
def test_corrections_give_a_plain_lists_answer_before_and_after_sealing(seed):
    chance, plain, leaves = random.Random(seed), [], []
    for number in range(1, 40):
        time, value = sample = chance.randrange(2), chance.randrange(3)
        if chance.random() < 0.5:
            plain.append(sample)
            leaf = Leaf(PUMP, [time], [value])
        else:
            change = SampleChange(time, float(value), (value + 1) % 3, chance.random() < 0.4)
            if sample in plain:
                at = plain.index(sample)
                plain[at : at + 1] = [] if change.withdrawn else [(time, change.new)]
            leaf = Leaf(PUMP, notes=[correction_note(change, "why")])
        leaves.append(as_sealed(leaf, entry(number)))
    for hour in (corrected(leaves), corrected(merge_hours(leaves))):
        assert [*zip(hour.times_us, hour.values, strict=True)] == plain


def a_seal(value=4, *, lacks=True):
    hours = [Leaf(PUMP, [0], [1.5], [1]), Leaf(PUMP + 1, [0, 1], [value, "off"], [1, 1])]
    refused = Omission.of_leaf(entry(1), Code.ACCESS_DENIED, VALVE + 1)
    missing = Omission.of_node(entry(2), Code.CONTENT_UNAVAILABLE, entry(2).root)
    return list(seal_leaves(hours, [refused, *[missing] * lacks]))


def test_a_seal_has_each_days_figures_and_names_what_it_leaves_out():
    assert {each.key: each.notes for each in a_seal() if each.notes} == {
        0: [[2, "plant/gateway", "CONTENT_UNAVAILABLE", PUMP, VALVE, 3]],
        PUMP + 24: [[3, 2, 1.5, 4, 5.5, 0]],
        VALVE + 25: [[1, "plant/gateway", "ACCESS_DENIED", VALVE + 1, VALVE + 1, 2]],
    }


def test_seals_differ_by_any_value_or_omission_that_the_reader_may_still_hold():
    assert first_difference(a_seal(), a_seal(), lambda _: False) is None
    assert first_difference(a_seal(4.0), a_seal(), lambda _: False) == PUMP + 1
    assert first_difference(a_seal(), a_seal(lacks=False), lambda _: False) == 0
    assert first_difference(a_seal()[:-1], a_seal(), lambda _: False) == VALVE + 25
    assert first_difference(a_seal(9), a_seal(), lambda slot: slot == PUMP) is None
