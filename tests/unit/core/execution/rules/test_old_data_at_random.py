"""Old data commands no machine, and that costs no command which recent data would cause."""

import random
from collections import defaultdict
from functools import cache
from itertools import count

import pytest

from tests.support.execution.chain import START_US
from tests.support.execution.contracts import MINUTE_US, at, ruled, samples
from tests.support.execution.hostile import copied
from tests.support.execution.ruling import MODEL, adopt
from tests.support.ledger.wire import create, relate, set_, update
from twinledger.client.operations import trigger_rule
from twinledger.core.twins.effects import EffectRecord

HOT = "telemetry.a > 100 || telemetry.b > 100"
WITHIN = 5
SEED = 0
DIRECT = [
    f"edition 2 when {HOT}",
    f"edition 1 when {HOT}",
    "edition 2 when hot",
    "edition 1 when hot",
]
CONDITIONS = [
    *DIRECT,
    "when telemetry.a > 100",
    "when telemetry.a > 100 for 10m",
    "when telemetry.a > 100 && on",
    "when hot for 10m",
    "when latch for 1m",
    "when related(feeds).telemetry.a > 100",
    "when related(feeds).hot && on for 3m",
    "when related(feeds).latch",
]
"""A further hot reading makes none of these false."""
OTHERS = [
    "when silent(telemetry.a) for 10m",
    "when silent(on) && hot for 3m",
    "when on && int(now) % 1200 > 600",
    "when telemetry.a - before.telemetry.a > 50",
    "when telemetry.a > 100 at most once in 20m",
    "when !has(related(feeds).on) || !on for 3m",
]
MIRRORS = {"prompt": 1, "late": 0.3, "absent": 0}
"""How likely it is that the triggers follow a write."""
TRIGGERS = [trigger_rule("utility/latch", it) for it in ("tank", "pump")]
TRIGGERS.append(trigger_rule("utility/stop", "pump"))


@cache
def plant(protocol):
    chain = ruled(protocol=protocol)
    chain.submit(create("tank", model=MODEL), relate("pump", "feeds", "tank"))
    adopt(chain, f"edition 2 derive hot = {HOT}", "hot")
    adopt(chain, "edition 2 when telemetry.b > 100 for 3m then set latch = true", "latch")
    adopt(chain, "edition 2 derive desired.open = has(latch) && latch", "open")
    for each in ("pump", "tank"):
        chain.submit(samples(each, START_US, a={-900: 20}, b={-900: 20}))
    chain.submit(update("pump", set_("on", True)))
    return chain


@cache
def prepared(condition, protocol=3):
    chain, edition = copied(plant(protocol)), "" if "edition" in condition else "edition 2"
    then = f"then send stop within {WITHIN}m set desired.at = int(now)"
    adopt(chain, f"{edition} {condition} {then}", "stop", 'twin "pump"')
    return chain


def play(condition, steps, protocol=3):
    """The operations that the rules cause at each step."""
    chain = copied(prepared(condition, protocol))
    results = [at(chain, minute, operation) for minute, operation in steps]
    return [
        [EffectRecord.decode(it).operation() for it in each.receipt.effects] for each in results
    ]


def recent_steps(some, mirror, length):
    """Readings that are at most a minute old, with gaps that are far longer than `within`."""
    minute = 100
    for _ in range(length):
        minute += some.choice((3, 4, 12, 30))
        twin_id, name = some.choice(("pump", "pump", "tank")), some.choice(("a", "a", "b", "on"))
        if name == "on":
            change = set_("on", some.random() < 0.7)
            yield minute + 0.1, update(twin_id, change, observed=START_US + minute * MINUTE_US)
        else:
            values = {minute - it: some.choice((20, 130)) for it in some.choice(([0], [1, 0]))}
            yield minute + 0.1, samples(twin_id, START_US, **{name: values})
        if some.random() < MIRRORS[mirror]:
            yield from [(minute + 0.2, each) for each in TRIGGERS]


@pytest.mark.parametrize("condition", CONDITIONS + OTHERS)
def test_recent_readings_cause_just_what_they_do_under_protocol_2(condition):
    for mirror in MIRRORS:
        steps = list(recent_steps(random.Random(f"{condition} {mirror} {SEED}"), mirror, 10))
        assert play(condition, steps) == play(condition, steps, 2), mirror


def with_old_samples(some, steps):
    """Puts a hot backlog before a batch or into it, or adds a write that is far behind."""
    last, backfill = defaultdict(lambda: 0), count(-800)
    for minute, operation in steps:
        record = operation.record
        twin_id, name = record.twin_id, record.batches[0].series if record.batches else ""
        if name and (old := last[twin_id, name] + 1) < minute - 12 and some.random() < 0.6:
            backlog = samples(twin_id, START_US, **{name: {old: 130}})
            yield minute, [backlog, operation] if some.random() < 0.5 else [backlog]
        else:
            yield minute, []
        last[twin_id, name] = int(minute)
        far = {some.choice("ab"): {next(backfill): some.choice((20, 130))}}
        yield minute, [samples(some.choice(("pump", "tank")), START_US, **far)]


@pytest.mark.parametrize("condition", CONDITIONS)
def test_old_readings_take_away_no_first_command_of_the_recent_ones(condition):
    for mirror in MIRRORS:
        some = random.Random(f"{condition} {mirror} {SEED}")
        alone, mixed = copied(prepared(condition)), copied(prepared(condition))
        steps = list(recent_steps(some, mirror, 6))
        olds, is_sent = with_old_samples(some, steps), False
        for minute, operation in steps:
            (_, before), (_, after) = next(olds), next(olds)
            results = [at(mixed, minute, *before)] if before else []
            results += [at(mixed, minute, operation)] if operation not in before else []
            is_sent = is_sent or sent(results) > 0
            assert is_sent or not sent([at(alone, minute, operation)]), (mirror, minute)
            is_sent = sent([at(mixed, minute, *after)]) > 0 or is_sent
            if is_sent:
                break


def sent(results):
    return sum(it.kind == "COMMAND_SENT" for each in results for it in each.events)


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("condition", DIRECT)
def test_a_command_is_sent_once_in_a_run_by_its_first_recent_reading(condition, seed):
    some, chain = random.Random(f"{condition} {seed}"), copied(prepared(condition))
    looks = trigger_rule("utility/stop", "pump"), update("pump", set_("x", 1))
    latest, is_stopped = dict.fromkeys("ab", (False, True)), False  # hot, and heard in time
    for minute in range(100, 2_100, 100):
        new = {some.choice("ab"): (some.choice((20, 130)), some.choice((0, 4, 5, 60)))}
        if some.random() < 0.4:  # the other sensor says the same again, in the same transaction
            new = {it: (130 if was[0] else 20, 0) for it, was in latest.items()} | new
        series = {name: {minute - age: value} for name, (value, age) in new.items()}
        results = [at(chain, minute, samples("pump", START_US, **series))]
        results.append(at(chain, minute + some.choice((0, 30)), some.choice(looks)))

        latest |= {name: (value > 100, age < WITHIN) for name, (value, age) in new.items()}
        is_due = (True, True) in latest.values()
        assert sent(results) == (is_due and not is_stopped), (minute, new)
        is_stopped = any(is_hot for is_hot, _ in latest.values()) and (is_stopped or is_due)
        assert at(chain, minute + 31, looks[0]).outcome == "RULE_NOT_DUE"
