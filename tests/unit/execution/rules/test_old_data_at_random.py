"""However a rule gets to see a reading, it commands once the first recent one bears it out."""

import random
from functools import cache

import pytest

from tests.support.execution.chain import START_US
from tests.support.execution.contracts import at, ruled, samples
from tests.support.execution.hostile import copied
from tests.support.execution.ruling import adopt
from tests.support.ledger.wire import create, relate, set_, update
from twinledger.client.operations import trigger_rule

HOT = "telemetry.a > 100 || telemetry.b > 100"
FAR = HOT.replace("telemetry", "related(feeds).telemetry")
WITHIN = 5
RULES = {
    "plain": ("pump", f"edition 2 when {HOT}", ""),
    "edition 1": ("pump", f"edition 1 when {HOT}", ""),
    "derived": ("pump", "edition 2 when hot", f"derive hot = {HOT}"),
    "derived, edition 1": ("pump", "edition 1 when hot", f"edition 1 derive hot = {HOT}"),
    "related": ("tank", f"when {FAR}", ""),
    "related and derived": ("tank", "when related(feeds).hot", f"derive hot = {HOT}"),
}
"""The twin that has the sensors, the pump's condition, and a rule of that twin."""


@cache
def prepared(kind):
    twin_id, condition, derive = RULES[kind]
    chain = ruled(protocol=3)
    chain.submit(create("tank"), relate("pump", "feeds", "tank"))
    adopt(chain, f"{condition} then send stop within {WITHIN}m", "stop")
    if derive:
        adopt(chain, derive, "hot", f'twin "{twin_id}"')
    chain.submit(samples(twin_id, START_US, a={0: 20}, b={0: 20}))
    return chain


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("kind", RULES)
def test_a_command_is_sent_once_in_a_run_by_its_first_recent_reading(kind, seed):
    some, chain = random.Random(f"{kind} {seed}"), copied(prepared(kind))
    looks = trigger_rule("utility/stop", "pump"), update("pump", set_("x", 1))
    latest, is_stopped = dict.fromkeys("ab", (False, True)), False  # hot, and heard in time
    for minute in range(100, 2_100, 100):
        new = {some.choice("ab"): (some.choice((20, 130)), some.choice((0, 4, 5, 60)))}
        if some.random() < 0.4:  # the other sensor says the same again, in the same transaction
            new = {it: (130 if was[0] else 20, 0) for it, was in latest.items()} | new
        series = {name: {minute - age: value} for name, (value, age) in new.items()}
        results = [at(chain, minute, samples(RULES[kind][0], START_US, **series))]
        results.append(at(chain, minute + some.choice((0, 30)), some.choice(looks)))
        sent = sum(it.kind == "COMMAND_SENT" for each in results for it in each.events)

        latest |= {name: (value > 100, age < WITHIN) for name, (value, age) in new.items()}
        is_due = (True, True) in latest.values()
        assert sent == (is_due and not is_stopped), (minute, new)
        is_stopped = any(is_hot for is_hot, _ in latest.values()) and (is_stopped or is_due)
        assert at(chain, minute + 31, looks[0]).outcome == "RULE_NOT_DUE"
