"""Real readings, other units, and rules that cannot be evaluated or cannot act."""

import csv
import random
from datetime import UTC, datetime
from itertools import groupby

import pytest

from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import at
from tests.support.readings import READINGS
from tests.support.twins.build import model, telemetry
from twinledger.client import operations as op
from twinledger.core.ledger.limits import SECOND_US

UNITS = {"dtmi:utility:Box;1": "degreeCelsius", "dtmi:utility:Box;2": "kelvin"}


def below(samples, limit):
    """Start, end and lowest value of each stretch below a limit. An hour is in the file twice."""
    moments = [min(each) for _, each in groupby(sorted(samples), lambda it: it[0])]
    runs = [(is_low, [*run]) for is_low, run in groupby(moments, lambda it: it[1] < limit)]
    ends = [run[0][0] for _, run in runs[1:]] + [None]
    pairs = zip(runs, ends, strict=True)
    return [(run[0][0], end, min(it for _, it in run)) for (is_low, run), end in pairs if is_low]


@pytest.mark.slow
@pytest.mark.skipif(not READINGS.exists(), reason="the machine's readings are not at hand")
def test_a_real_machine_has_the_same_episodes_live_newest_first_and_shuffled(public):
    with READINGS.open() as file:
        rows = [*csv.reader(file)][1:]
    times = (datetime.fromisoformat(it).replace(tzinfo=UTC).timestamp() for it, _ in rows)
    live = [(int(time) * SECOND_US, float(it)) for time, (_, it) in zip(times, rows, strict=True)]
    orders = {"live": live, "back": live[::-1], "mixed": random.Random(1).sample(live, len(live))}
    public.run(*(op.create_twin(it, model=MODEL) for it in orders))
    public.adopt("when telemetry.heat < 60 for 1h then raise cold")
    for first in range(0, len(live), 900):
        for twin_id, samples in orders.items():
            public.record(twin_id, "heat", samples[first : first + 900])
        for _ in range(3):
            public.keepers.step(public.keepers.both[0], public.kept.now_us())
    episodes = [[it[:13] for it in public.episodes(twin_id)] for twin_id in orders]
    assert episodes[0] == episodes[1] == episodes[2]
    assert [(it[0], it[1], it[4]) for it in episodes[0]] == below(live, 60)
    lasted = {it[:2] for it in episodes[0] if it[9]}
    assert len(lasted) > 3
    for twin_id in orders:
        assert {
            (it.start_us, it.end_us) for it in public.alarms() if it.twin_id == twin_id
        } == lasted


def test_a_rule_reads_in_its_own_unit_what_was_recorded_before_and_after_a_migration(box):
    for model_id, unit in UNITS.items():
        message = model(model_id, telemetry("heat", "double"))
        message.contents[0].telemetry.unit = unit
        box.run(op.register_model(message))
    box.run(op.create_twin("tank", model=min(UNITS)))
    box.adopt(scope='twin "tank"')
    box.send([(0, 9.0), (6, 10.0)], twin_id="tank")
    box.settle()
    box.run(op.Operation(migrate_twin={"twin_id": "tank", "model": max(UNITS)}))
    box.send([(3, 285.15), (12, 283.15), (15, 277.15), (30, 278.15)], twin_id="tank")
    (episode,), (alarm,) = box.episodes("tank"), [it for it in box.alarms() if it.name == "warm"]
    assert (episode.start_us, episode.end_us, alarm.unit) == (at(0), at(15), "degreeCelsius")
    assert alarm.peak == episode.peak == pytest.approx(12)


def test_a_rule_that_is_too_costly_for_some_readings_leaves_their_stretch_not_checked(box):
    box.adopt(
        "when telemetry.heat.all(a, telemetry.heat.all(b, a + b > 0)) for 10m then raise warm"
    )
    box.send([(0, [-1])])
    box.send([(5, [1] * 100)])
    box.send([(30, [-1]), (40, [1]), (55, [-1])])
    stretches = [(it.state, it.start_us, it.end_us) for it in box.episodes()]
    assert stretches == [("failed", at(5), at(30)), ("held", at(40), at(55))]
    assert "steps" in box.episodes()[0].reason
    assert {it.name for it in box.alarms()} == {"rule-failed", "warm"}


def test_a_recall_that_skipped_a_part_is_an_alarm_until_it_has_reached_all(public):
    public.adopt("when recalled then set defective = true on each includes")
    for part in ("good", "worn"):
        public.run(op.create_twin(part), op.relate("box", "includes", part))
    public.run(op.retire_twin("worn"))
    public.run(op.update_twin("box", set={"recalled": True}))
    assert ("rule-failed", "recall", True) in [
        (it.name, it.kind, it.holds) for it in public.alarms()
    ]
    public.run(
        op.update_twin("box", set={"recalled": False}), op.unrelate("box", "includes", "worn")
    )
    public.run(op.update_twin("box", set={"recalled": True}))
    assert [it.kind for it in public.alarms("resolved")] == ["recall"]
