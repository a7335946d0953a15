"""The shortcuts for long columns of private samples change no outcome."""

import random
from types import SimpleNamespace

import pytest

from tests.support.lengths import seeds
from twinledger.client.delivery.loads import Run
from twinledger.client.delivery.private.choosing import Chooser
from twinledger.client.delivery.private.sorting import Sorter
from twinledger.client.plans.times import time_warning
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.samples import Samples
from twinledger.client.sending.write_terms import Binding, KnownTwin, SeriesTerms
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.v1.write_terms_pb2 import BindingWriteTerms

NOW_US = 20_000 * DAY_US
BORDERS_US = NOW_US - 3 * DAY_US, NOW_US - DAY_US, NOW_US - HOUR_US, NOW_US + SAMPLE_LEAD_US_MAX
TIMES_US = [each + near for each in BORDERS_US for near in (-1, 0, 1)]


def some_times(chance):
    return chance.choice([sorted, sorted, list])(chance.choices(TIMES_US, k=chance.randint(1, 4)))


def some_terms(chance, number):
    def binding(position, from_us, to_us):
        terms = BindingWriteTerms(
            owner="plant", readers=["member:plant"], from_us=from_us, to_us=to_us
        )
        return Binding.of(position, terms)

    whole, border_us = binding(0, 0, INT_MAX), chance.choice(BORDERS_US)
    cut = (binding(0, 0, border_us),), binding(1, border_us, INT_MAX)
    bindings, following = chance.choice([((), whole), ((), whole), ((whole,), None), cut])
    return SeriesTerms(f"s{number}", True, number, bindings, following, True, False, False, "", ())


def outcome(seed):
    chance, twin, runs = random.Random(seed), KnownTwin(1, NOW_US + DAY_US), []
    for number in range(3):
        twin.series[f"s{number}"], times_us = some_terms(chance, number), some_times(chance)
        values = chance.choices([1.5, -0.0, 7, "a"], [9, 9, 1, 1], k=len(times_us))
        runs.append(Run("pump", f"s{number}", Samples(times_us, values), range(len(values))))
    known = SimpleNamespace(twins={"pump": twin}, height=5, time_us=NOW_US)
    sorter = Sorter(known, Chooser(Privacy((), chance.choice([None, None, 2])), "plant", (), 5), {})
    sorter.add(runs[:2])
    sorter.add(runs[2:])
    refused = [(run, str(error)) for run, error in sorter.refused]
    return (
        refused,
        [*sorter.needed.items()],
        [*sorter.notes],
        [*sorter.parcels()],
        [*sorter.parcels()],
    )


@pytest.mark.parametrize("seed", seeds(2, 30))
def test_runs_that_wait_for_their_binding_fare_as_if_they_were_cut_at_once(seed, monkeypatch):
    cases = range(seed * 200, (seed + 1) * 200)
    postponed = [*map(outcome, cases)]
    monkeypatch.setattr(Sorter, "_lacks_only_binding", lambda *_: False)
    assert postponed == [*map(outcome, cases)]
    leaves = [leaf for each in postponed for parcel in each[-1] for leaf in parcel.leaves]
    assert {len({it // HOUR_US for it in leaf.times_us}) for leaf in leaves} == {1}


def test_a_repeated_time_gets_its_warning_in_any_order():
    chance = random.Random(0)
    for _ in range(500):
        times_us, earlier_us = some_times(chance), chance.sample(TIMES_US, chance.randrange(2))
        is_repeated = len({*times_us, *earlier_us}) < len(times_us + earlier_us)
        assert bool(time_warning(("pump", "telemetry/flow"), times_us, earlier_us)) == is_repeated
