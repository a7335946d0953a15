"""Correcting samples: the totals, the series, the record that stays, and who may."""

import math
import random

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain
from tests.support.execution.protocol_2 import admitted, approving, asked, correcting, upgraded
from tests.support.execution.ruling import MODEL, adopt
from tests.support.lengths import seeds
from tests.support.twins.build import model, telemetry
from twinledger.client import Effect, Permission, Role, Samples, operations
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.twins.records import SeriesSpan
from twinledger.core.twins.series.corrections import Correction, SampleChange, correction_key
from twinledger.core.twins.series.rollup import find_totals
from twinledger.core.twins.series.totals import TotalsKey, chain_samples, periods_at

T = START_US - 10 * DAY_US
HOUR = [(T, 20.0), (T + 1, 2100.0), (T + 2, 22.0)]
SLIP = SampleChange(T + 1, 2100.0, 21.0)


def ledger(*samples: tuple[int, object], model_id: str = MODEL) -> Chain:
    chain = upgraded()
    if model_id != MODEL:
        chain.submit(operations.register_model(model(model_id, telemetry("kwh", "double"))))
    chain.submit(operations.create_twin("meter", model=model_id))
    assert chain.submit(operations.record("meter", {"kwh": samples or HOUR})).committed
    return chain


def totals(chain: Chain, time_us: int = T) -> list:
    return [find_totals(chain.state, TotalsKey("meter", "kwh", it)) for it in periods_at(time_us)]


def series(chain: Chain) -> tuple | None:
    raw = chain.state.get(b"telemetry/meter/kwh")
    return raw and (*SeriesSpan.decode(raw)[:3], decode(SeriesSpan.decode(raw).value))


def recount(samples: list, *changes: SampleChange, presented: int = 0):
    columns = Samples([each[0] for each in samples], [each[1] for each in samples])
    return operations.recount_samples("meter", "kwh", columns, changes, presented=presented)


def test_a_correction_gives_hour_day_and_month_the_right_figures_and_counts_itself():
    chain = ledger()
    assert chain.outcome(*correcting("meter", "kwh", HOUR, SLIP)) == "COMMITTED"
    for each in totals(chain):
        assert (each.samples, each.min, each.max, each.sum) == (3, 20.0, 22.0, 63.0)
        assert (each.corrections, each.revisions) == (1, 1)
    assert list(chain.state.scan(b"recount/")) == []


def test_the_state_keeps_the_old_value_the_author_the_time_and_the_reason():
    chain = ledger()
    result = chain.submit(*correcting("meter", "kwh", HOUR, SLIP))
    key = correction_key(TotalsKey("meter", "kwh", periods_at(T)[-1]), 1)
    record = Correction.decode(chain.state.get(key))
    assert (record.changes, record.reason, record.version) == ((SLIP,), "a slip", 3)
    assert (record.origin.authors, record.origin.block_time_us) == (("utility/admin",), START_US)
    assert record.origin.transaction_id == result.transaction_id


def test_a_huge_value_leaves_no_rounding_error_behind():
    hour = [(T, 0.1), (T + 1, 1e280)]
    chain = ledger((T - HOUR_US, 0.25), *hour)
    chain.submit(*correcting("meter", "kwh", hour, SampleChange(T + 1, 1e280, withdrawn=True)))
    assert (totals(chain)[0].sum, totals(chain)[0].max) == (0.25 + 0.1, 0.25)


@pytest.mark.parametrize(
    "presented",
    [
        [(T, 19.0), *HOUR[1:]],
        [(T + 5, 20.0), *HOUR[1:]],
        [HOUR[1], HOUR[0], HOUR[2]],
        [*HOUR, (T + 3, 5.0)],
        HOUR[:2],
    ],
)
def test_a_corrector_cannot_change_add_or_leave_out_another_sample(presented):
    chain = ledger()
    before = dict(chain.state.leaves)
    assert chain.outcome(*correcting("meter", "kwh", presented, SLIP)) == "HOUR_CHANGED"
    assert chain.state.leaves == before


def test_a_corrector_cannot_claim_a_sample_that_was_never_recorded():
    claimed = SampleChange(T + 1, 2000.0, 21.0)
    assert ledger().outcome(*correcting("meter", "kwh", HOUR, claimed)) == "SAMPLE_NOT_FOUND"


def test_a_correction_must_state_the_changes_that_were_recounted():
    other = operations.correct_samples("meter", "kwh", [SampleChange(T, 20.0, 1.0)], "a slip")
    assert ledger().outcome(recount(HOUR, SLIP), other) == "RECOUNT_MISSING"


def test_presenting_doubles_as_ints_changes_no_type():
    chain = ledger()
    as_ints = [(time_us, int(value)) for time_us, value in HOUR]
    chain.submit(*correcting("meter", "kwh", as_ints, SampleChange(T + 2, 22, withdrawn=True)))
    assert [type(each) for each in (totals(chain)[-1].min, series(chain)[-1])] == [float, float]


def test_of_two_corrections_of_one_hour_at_once_the_second_changes_nothing():
    chain = ledger()
    first = chain.sign(*correcting("meter", "kwh", HOUR, SLIP))
    second = chain.sign(*correcting("meter", "kwh", HOUR, SampleChange(T, 20.0, 19.0)))
    assert [each.outcome for each in chain.append(first, second)] == ["COMMITTED", "HOUR_CHANGED"]
    assert totals(chain)[-1].sum == 63.0


@pytest.mark.slow
def test_a_dense_hour_is_presented_in_parts_and_continued_after_new_samples():
    hour = [(T + step, float(step)) for step in range(36_000)]
    chain, change = ledger(*hour[:12_000]), SampleChange(T + 11_999, 11_999.0, 0.5)
    chain.submit(operations.record("meter", {"kwh": hour[12_000:24_000]}))
    correct = operations.correct_samples("meter", "kwh", [change], "a slip")
    assert chain.outcome(recount(hour[:12_000], change)) == "COMMITTED"
    assert chain.outcome(recount(hour[12_000:24_000], change, presented=12_000)) == "COMMITTED"
    chain.submit(operations.record("meter", {"kwh": hour[24_000:]}))
    assert chain.outcome(correct) == "HOUR_CHANGED"
    assert chain.outcome(recount(hour[24_000:], change, presented=12_000)) == "RECOUNT_MISSING"
    assert chain.outcome(recount(hour[24_000:], change, presented=24_000), correct) == "COMMITTED"
    assert totals(chain)[0].sum == sum(range(36_000)) - 11_999 + 0.5


def test_withdrawing_the_first_or_last_hour_needs_the_hour_that_takes_its_place():
    broken_clock, last = [(5, 1.0)], [(T + 9 * DAY_US, 7.0)]
    chain = ledger(*broken_clock, *HOUR, *last)
    for [(time_us, value)] in (broken_clock, last):
        change = SampleChange(time_us, value, withdrawn=True)
        withdrawing = correcting("meter", "kwh", [(time_us, value)], change)
        assert chain.outcome(*withdrawing) == "RECOUNT_MISSING"
        assert chain.outcome(recount(HOUR), *withdrawing) == "COMMITTED"
    assert series(chain) == (3, T, T + 2, 22.0)


def test_a_series_without_samples_is_gone_and_can_begin_again():
    chain = ledger((T, "on"))
    chain.submit(*correcting("meter", "kwh", [(T, "on")], SampleChange(T, "on", withdrawn=True)))
    assert (series(chain), chain.state.tally(b"telemetry/meter")) == (None, 0)
    chain.submit(operations.record("meter", {"kwh": [(T, 4)]}))
    assert series(chain) == (1, T, T, 4)
    assert [(each.samples, each.corrections) for each in totals(chain)] == [(1, 1)] * 3


def test_a_new_value_must_fit_the_model():
    chain = ledger(model_id="dtmi:utility:Meter;1")
    text = SampleChange(T + 1, 2100.0, "broken")
    assert chain.outcome(*correcting("meter", "kwh", HOUR, text)) == "MODEL_VIOLATION"


def test_a_correction_of_the_latest_value_must_meet_the_rules():
    chain = ledger()
    adopt(chain, "require telemetry.kwh < 100.0")
    too_high = SampleChange(T + 2, 22.0, 220.0)
    assert chain.outcome(*correcting("meter", "kwh", HOUR, too_high)) == "RULE_VIOLATED"


def test_a_device_may_not_correct_until_a_rule_lets_it():
    chain = ledger()
    device, correction = admitted(chain, "utility/gw", Role.DEVICE), (HOUR, SLIP)
    assert chain.outcome(*correcting("meter", "kwh", *correction), by=[device]) == "ACCESS_DENIED"
    grant = operations.rule("identity:utility/gw", [Permission.CORRECT], path="telemetry/kwh")
    chain.submit(operations.put_rule("meter", grant))
    assert chain.outcome(*correcting("meter", "kwh", *correction), by=[device]) == "COMMITTED"


def test_an_owner_who_may_not_write_a_series_may_not_correct_it():
    chain = ledger()
    sealed = operations.rule("member:utility", [Permission.WRITE], effect=Effect.REVOKE)
    chain.submit(operations.put_rule("meter", sealed))
    assert chain.outcome(*correcting("meter", "kwh", HOUR, SLIP)) == "ACCESS_DENIED"


@pytest.mark.parametrize(
    ("sealed_at", "granted_at", "outcome"),
    [
        ("telemetry/kwh", "", "ACCESS_DENIED"),
        ("telemetry", "telemetry", "ACCESS_DENIED"),
        ("telemetry", "telemetry/kwh", "COMMITTED"),
    ],
)
def test_only_a_deeper_grant_to_correct_passes_a_revocation_of_writing(
    sealed_at, granted_at, outcome
):
    chain = ledger()
    sealed = operations.rule(
        "member:utility", [Permission.WRITE], path=sealed_at, effect=Effect.REVOKE
    )
    grant = operations.rule("member:utility", [Permission.CORRECT], path=granted_at)
    assert chain.submit(*[operations.put_rule("meter", it) for it in (sealed, grant)]).committed
    assert chain.outcome(*correcting("meter", "kwh", HOUR, SLIP)) == outcome


def test_an_identity_that_may_not_read_cannot_test_guesses_by_recounting():
    chain = ledger()
    stranger = admitted(chain, "maker/op", Role.OPERATOR)
    assert chain.outcome(recount(HOUR), by=[stranger]) == "ACCESS_DENIED"


@pytest.mark.parametrize("permission", [Permission.CORRECT, Permission.WRITE])
def test_a_sign_off_guards_a_correction_and_an_approval_meets_it(permission):
    chain = ledger()
    guard = operations.sign_off(1, ["member:maker"], [permission], path="telemetry")
    chain.submit(operations.put_sign_off("meter", guard))
    recounting, correct = correcting("meter", "kwh", HOUR, SLIP)
    assert chain.outcome(recounting, correct) == "SIGN_OFF_MISSING"
    chain.submit(recounting, by=[UTILITY])
    assert approving(chain, asked(chain, correct), MAKER).committed
    assert totals(chain)[0].sum == 63.0


HOURS = [T + each for each in (0, HOUR_US, DAY_US, -40 * DAY_US, -400 * DAY_US)]


def random_value(chance: random.Random) -> object:
    return chance.choice([chance.randrange(5), chance.uniform(-1e6, 1e6), 1e15, "off", None])


def in_hour(samples: list, hour_us: int) -> list:
    return [each for each in samples if each[0] - each[0] % HOUR_US == hour_us]


def correct_at_random(chain: Chain, samples: list, chance: random.Random) -> int:
    """Corrects some samples of one hour, on the ledger and in the list. Returns how many."""
    hour_us = chance.choice(samples)[0] // HOUR_US * HOUR_US
    hour = in_hour(samples, hour_us)
    taken, changes = {}, []
    for time_us, old in chance.sample(hour, chance.randint(1, len(hour))):
        new = random_value(chance)
        change = SampleChange(time_us, old, new, new == old or chance.random() < 0.5)
        alike = (
            at for at, each in enumerate(samples) if each == (time_us, old) and at not in taken
        )
        taken[next(alike)] = change
        changes.append(change)
    others = {each[0] // HOUR_US * HOUR_US for each in samples} - {hour_us}
    neighbours = [recount(in_hour(samples, each)) for each in sorted(others)]
    assert chain.submit(*neighbours, *correcting("meter", "kwh", hour, *changes)).committed
    samples[:] = [
        (each[0], taken[at].new) if at in taken else each
        for at, each in enumerate(samples)
        if at not in taken or not taken[at].withdrawn
    ]
    return len(changes)


@pytest.mark.parametrize("seed", seeds(8, 300))
def test_after_any_records_and_corrections_the_totals_are_those_computed_from_scratch(seed):
    chance, samples = random.Random(seed), [(T, 1.0)]
    chain, corrections = ledger(*samples), 0
    for _ in range(25):
        if samples and chance.random() < 0.4:
            corrections += correct_at_random(chain, samples, chance)
        else:
            sample = (chance.choice(HOURS) + chance.randrange(3), random_value(chance))
            assert chain.submit(operations.record("meter", {"kwh": [sample]})).committed
            samples.append(sample)
        check_from_scratch(chain, samples)
    months = {periods_at(each)[0].from_us for each in HOURS}
    assert sum(it.corrections for each in months if (it := totals(chain, each)[0])) == corrections


def check_from_scratch(chain: Chain, samples: list) -> None:
    for hour_us in HOURS:
        for period, stored in zip(periods_at(hour_us), totals(chain, hour_us), strict=True):
            within = [each for each in samples if period.from_us <= each[0] < period.to_us]
            if stored is None:
                assert not within
                continue
            numbers = [value for _, value in within if type(value) in (int, float)]
            assert (stored.samples, stored.numbers) == (len(within), len(numbers))
            assert stored.min == min(numbers, default=None)
            assert stored.max == max(numbers, default=None)
            rounding = 1e-14 * math.fsum(map(abs, numbers))
            assert stored.sum == pytest.approx(math.fsum(numbers), abs=rounding, rel=0)
            if period.is_hour:
                columns = [each[0] for each in within], [each[1] for each in within]
                assert stored.digest == chain_samples(ZERO_HASH, *columns)
    by_time = sorted(samples, key=lambda each: each[0])
    assert series(chain) == ((len(samples), by_time[0][0], *by_time[-1]) if samples else None)
