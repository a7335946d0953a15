"""The order of rows, whether or not their tables overlap."""

import random

import pytest

from tests.support.lengths import seeds
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.segments.leaves import Leaf
from twinledger.core.twins.private.keys import KeyParts
from twinledger.mirror.lake.keeping import rows


def some_run(chance, segment):
    twin, tables = chance.randint(1, 3), []
    for hour in sorted(chance.sample(range(3), chance.choice([1, 1, 3]))):
        times_us = [hour * HOUR_US + chance.randrange(9) for _ in range(chance.randint(1, 3))]
        leaf = Leaf(KeyParts(twin, 1, 0, hour).key, times_us, [chance.random() for _ in times_us])
        tables.append(rows.sample_table([leaf], {segment: 7}, segment))
    return tables


def listed(tables):
    return [row for each in tables for row in each.to_pylist()]


def seal_order(row):
    return row["slot"], row["time_us"] // HOUR_US, row["segment"], row["position"]


@pytest.mark.parametrize("seed", seeds(2, 30))
def test_sorting_and_merging_give_the_order_of_a_seal(seed):
    chance = random.Random(seed)
    for _ in range(60):
        runs = [some_run(chance, it) for it in chance.sample(range(1, 9), chance.randint(1, 3))]
        tables = [table for run in runs for table in run]
        expected = sorted(listed(tables), key=seal_order)
        assert listed([rows.in_order(tables)]) == expected
        assert listed(rows.merged(map(iter, runs))) == expected
