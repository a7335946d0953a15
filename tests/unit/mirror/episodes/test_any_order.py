"""Episodes depend on the readings alone."""

import random
from itertools import pairwise

import pytest

from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes import news, pieces, scans
from twinledger.mirror.episodes.checking import check_episodes

SEEDS = [0, *(pytest.param(it, marks=pytest.mark.full) for it in range(1, 8))]
OTHER_RULES = [
    "telemetry.heat > telemetry.limit for 5m",
    "telemetry.heat - before.telemetry.heat > 2",
    "telemetry.heat >= before.telemetry.heat",
    "silent(telemetry.heat) && telemetry.limit > 8 for 3m",
    "telemetry.heat < 5 || telemetry.heat > 10 for 20m in total",
]


def reference(samples):
    """Start, end and peak of each stretch above 8."""
    result = []
    for minute, value in sorted(it for it in samples.items() if it[1] is not None):
        is_open = result and result[-1][1] is None
        if value > 8 and is_open:
            result[-1][2] = max(result[-1][2], value)
        elif value > 8:
            result.append([at(minute), None, value])
        elif is_open:
            result[-1][1] = at(minute)
    return result


def gaps(samples, start_us, end_us):
    read = sorted(at(it) for it in samples if samples[it] is not None)
    nulls = [at(it) for it in samples if samples[it] is None]
    pairs = pairwise(it for it in read if start_us <= it <= end_us)
    return [b - a for a, b in pairs if b - a > 15 * MINUTE_US or any(a < it < b for it in nulls)]


def value_of(chance):
    return chance.choice([4.0, 7.5, None, 9.0, 9.5, 10.0, 11.0, 12.5, 14.0])


def series_of(chance, count):
    minute = 0
    return {
        (minute := minute + chance.choice([1, 1, 2, 4, 20])): value_of(chance) for _ in range(count)
    }


def deliver(box, chance, recorded):
    """Sends series in random batches, with corrections and restarts. Returns them as corrected."""
    delay = chance.choice([0, 15, 1_000])
    waiting = [(name, it) for name in recorded for it in recorded[name]]
    waiting.sort(key=lambda it: it[1] + delay * chance.random())
    result = {name: {} for name in recorded}
    while waiting:
        batch = [waiting.pop(0) for _ in waiting[: chance.randint(1, 7)]]
        for name, sent in result.items():
            if own := {it: recorded[name][it] for each, it in batch if each == name}:
                box.send(own.items(), name)
                sent.update(own)
            if len(sent) > 1 and chance.random() < 0.3:
                minute, new = chance.choice([*sent]), value_of(chance)
                is_same = new == sent[minute] or chance.random() < 0.3
                old = sent.pop(minute)
                box.change(minute, old, None if is_same else new, withdrawn=is_same, series=name)
                sent.update({} if is_same else {minute: new})
        box.kept.catch_up()
        for _ in range(chance.choice([0, 1, 2, 8])):
            box.keepers.step(box.keepers.both[box.is_private], box.kept.now_us())
        if chance.random() < 0.1:
            box.restart()
    return result


@pytest.fixture(params=SEEDS)
def chance(request, monkeypatch):
    chance = random.Random(request.param)
    monkeypatch.setattr(pieces, "MOMENTS_MAX", chance.choice([1, 2, 4]))
    monkeypatch.setattr(scans, "READINGS_MAX", chance.choice([4, 60]))
    monkeypatch.setattr(scans, "WORK_MAX", chance.choice([60, 10_000]))
    monkeypatch.setattr(news, "READINGS_MAX", chance.choice([6, 1_000]))
    monkeypatch.setattr(news, "_LISTED_MAX", request.param % 2)
    return chance


@pytest.mark.slow
def test_any_order_batching_delay_and_correction_gives_the_references_episodes(box, chance):
    box.adopt()
    recorded = series_of(chance, 50) | {2_000: 4.0, 2_001: 4.0}
    samples = deliver(box, chance, {"heat": recorded})["heat"]
    held = [it for it in box.episodes() if it.state == "held"]
    assert [[it.start_us, it.end_us, it.peak] for it in held] == reference(samples)
    for it in filter(lambda it: it.end_us, held):
        lengths = gaps(samples, it.start_us, it.end_us)
        assert (it.gaps, it.gap_us) == (len(lengths), sum(lengths))
    before = [it for it in box.episodes(as_recorded=samples != recorded) if it.state == "held"]
    assert [[it.start_us, it.end_us, it.peak] for it in before] == reference(recorded)
    assert check_episodes(box.database) == []
    alarms = [it for it in box.alarms() if it.name == "warm"]
    lasted = {(it.start_us, it.end_us, it.peak) for it in held if it.lasted}
    assert lasted <= {(it.start_us, it.end_us, it.peak) for it in alarms}
    assert all(it.corrected_height or (it.start_us, it.end_us, it.peak) in lasted for it in alarms)
    for episode in filter(lambda it: it.lasted and it.confirmed, before):
        assert any(episode.overlaps(it.from_us, it.to_us) for it in alarms)


@pytest.mark.slow
def test_other_kinds_of_conditions_give_the_episodes_of_one_sorted_upload(public, chance):
    public.run(op.create_twin("sorted", model=MODEL))
    for number, condition in enumerate(OTHER_RULES):
        public.adopt(f"when {condition} then raise odd", name=f"rule-{number}")
    samples = deliver(public, chance, {it: series_of(chance, 30) for it in ("heat", "limit")})
    for name, own in samples.items():
        public.send(own.items(), name, "sorted")
    assert [it[:13] for it in public.episodes()] == [it[:13] for it in public.episodes("sorted")]
    assert len(public.episodes()) > 20
    assert check_episodes(public.database) == []
