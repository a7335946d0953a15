"""Packing and dividing keep each series in order, lose nothing, and keep a twin's rows whole."""

import random
from collections import defaultdict

import pytest

from tests.unit.client.recording.recorded import EIGHT_US
from twinledger.client import Code, LedgerError, Samples
from twinledger.client.delivery.dividing import RULE_STEPS_MAX, Divider, by_time, refused_row
from twinledger.client.delivery.loads import pack
from twinledger.connectors.readings import Kind, Row
from twinledger.connectors.turns import Turns, in_step
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DEFAULT_LIMITS, SECOND_US

COSTLY = LedgerError(Code.RULE_TOO_COSTLY, "the rules of one transaction may cause work of 200,000")


def violation(time_us=None):
    at = "" if time_us is None else f" at the sample of {Timestamp(time_us).isoformat()}"
    detail = f"utility/r@1 on pump{at}, which reads before/telemetry/a, telemetry/a, telemetry/b/x"
    return LedgerError(Code.RULE_VIOLATED, detail)


def sent(divider, times, judge):
    """Returns the accepted transactions, those that were given up, and the number of rejections."""
    waiting, accepted, lost, rejections = [times], [], [], 0
    while waiting:
        times = waiting.pop()
        if not (parts := divider.before(times)):
            if (error := judge(times)) is None:
                accepted.append(times)
                divider.note_recorded({twin_id for twin_id, _ in times})
                continue
            rejections += 1
            if not (parts := divider.after(times, error)):
                lost.append(times)
        waiting += [{it: times[it][chosen] for it, chosen in part.items()} for part in parts[::-1]]
    return accepted, lost, rejections


def joined(transactions):
    series = defaultdict(list)
    for each in transactions:
        for key, times in each.items():
            series[key] += times
    return series


def rows(count, names="ab"):
    return {("pump", name): [*range(EIGHT_US, EIGHT_US + count)] for name in names}


@pytest.mark.parametrize(
    ("width", "count", "step_s"), [(3, 9_000, 0.3), (2, 300, 3600), (200, 60, 1)]
)
def test_packing_keeps_the_rows_of_a_twin_whole(width, count, step_s):
    times = [EIGHT_US + int(n * step_s * SECOND_US) for n in range(count)]
    samples = {f"s{n}": Samples(times, [1.0] * count) for n in range(width)}
    packed, recorded = pack({"pump": samples}, DEFAULT_LIMITS), []
    for batches in packed:
        own = joined({each.message.series: each.samples.times_us} for each in batches)
        assert own == dict.fromkeys(samples, own["s0"])
        recorded += own["s0"]
    assert (recorded, len(packed) <= 4) == (times, True)


def test_a_division_by_time_keeps_the_order_of_series_that_step_back_or_repeat_a_time():
    rng = random.Random(1)
    for _ in range(300):
        times = {("p", it): rng.choices(range(5), k=rng.randint(1, 6)) for it in "abc"}
        parts = by_time(times, rng.randint(2, 5), rng.choice((None, 2)))
        pieces = [{it: times[it][chosen] for it, chosen in part.items()} for part in parts]
        assert all(each and all(each.values()) for each in pieces)
        assert joined(pieces) == times if parts else all(len(it) == 1 for it in times.values())
        assert len(parts) != 1


def test_a_costly_batch_goes_in_whole_rows_and_after_few_rejections():
    times = rows(5_000)
    accepted, lost, rejections = sent(
        Divider(), times, lambda it: COSTLY if sum(map(len, it.values())) > 200 else None
    )
    assert (joined(accepted), lost) == (times, [])
    assert all(each["pump", "a"] == each["pump", "b"] for each in accepted)
    assert (rejections < 20, len(accepted) < 110) == (True, True)


@pytest.mark.parametrize("names_time", [True, False])
def test_a_violation_costs_only_the_samples_of_its_row_that_the_rule_reads(names_time):
    times, bad = rows(400, ["a", "b", "on"]), {EIGHT_US + n for n in (7, *range(100, 180), 399)}

    def judge(part):
        wrong = sorted(bad.intersection(part.get(("pump", "a"), ())))
        return violation(wrong[0] if names_time else None) if wrong else None

    accepted, lost, _ = sent(Divider(), times, judge)
    assert joined(lost) == {("pump", name): sorted(bad) for name in "ab"}
    good = [each for each in times["pump", "a"] if each not in bad]
    assert joined(accepted) == {**times, ("pump", "a"): good, ("pump", "b"): good}


@pytest.mark.parametrize(("error", "most"), [(COSTLY, 70), (violation(), RULE_STEPS_MAX + 20)])
def test_a_rule_that_rejects_everything_ends_the_search(error, most):
    accepted, lost, rejections = sent(Divider(), rows(5_000), lambda _: error)
    assert (accepted, joined(lost), rejections < most) == ([], rows(5_000), True)


def test_a_time_that_a_node_makes_up_changes_nothing():
    absurd = LedgerError(Code.RULE_VIOLATED, "r on pump at the sample of 2026-13-45T00:00:00Z")
    assert (refused_row(absurd), refused_row(violation(EIGHT_US + 5))) == (
        None,
        ("pump", EIGHT_US + 5),
    )
    assert len(Divider().after(rows(4), violation(2 * EIGHT_US))) == 2


def queued(*readings):
    return [Row(Kind.SAMPLE, "pump", name, at, b"", n + 1) for n, (name, at) in enumerate(readings)]


def test_in_a_backlog_no_series_of_a_twin_gets_ahead_of_another():
    a1, b1, a2, b2, a3, b3 = queued(*((name, at) for at in (1, 2, 3) for name in "ab"))
    assert in_step([a1, b1, a2, a3], [b2]) == [a1, b1]
    assert in_step([a1, b1, a2, b2, b3], [a3]) == [a1, b1, a2, b2]
    assert in_step([a1], [b1]) == [a1]  # or no round would get on


def test_a_sample_that_a_rule_rejects_pauses_nothing_and_its_twin_stays_together():
    turns, own = Turns(one_by_one=False), queued(("a", 1), ("b", 1))
    turns.note_recorded(own)
    turns.note_rejected(own[0], is_by_rule=True)
    assert turns.paused() == set()
    assert [each for each in turns.begin_round(own) if each.rows] == [(own, True)]


def test_a_position_outside_the_globe_does_not_take_its_propertys_other_values_along():
    assert Divider().halves(["pos/coordinates"] * 3, Code.BAD_VALUE) == [[0], [1, 2]]
