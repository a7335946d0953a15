"""Two implementations of the second edition of rules derive the same headers and work."""

from collections import Counter
from dataclasses import replace
from functools import cache
from typing import Final

import pytest

from tests.support.execution.approval_traffic import founded_later, record_at
from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain
from tests.support.execution.hostile import copied
from tests.support.execution.protocol_2 import upgraded
from tests.support.execution.ruling import MODEL, adopt, adopted, definition, fired
from tests.support.execution.second_edition_traffic import BODIES, BODIES_OF_3
from tests.support.ledger.wire import create, migrate, relate, set_, update
from tests.support.lengths import endurance
from tests.support.reference.comparison import NOTICES, Both, run_second_edition
from tests.support.twins.build import model, prop
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DEFAULT_LIMITS

BASE, SUB = "dtmi:utility:Base;1", "dtmi:utility:Sub;1"
BLOCK_WORK: Final = (400_000, 30_001, 80_001)
"""Under the lower limits, batches are too costly and fan-outs take several transactions."""
OFTEN: Final = {
    *("ALARM_CLOSED", "RULE_TRIGGERED", "RULE_NOT_DUE", "RULE_VIOLATED", "INVALID_RULE"),
    *("TWIN_TRANSFERRED", "TWIN_MIGRATED", "SAMPLES_CORRECTED", "APPROVAL_EXECUTED"),
    *("RULE_ENDED", "PARTY_MISSING", "PROPOSAL_PASSED", "fired by a trigger", "part fired"),
    *("watch/", "watch/ deleted", "followed/", "families/", *NOTICES),
}
SELDOM: Final = {
    *("RULE_NOT_FOLLOWING", "RULES_NOT_AGREED", "RULE_TOO_COSTLY", "APPROVAL_DEFERRED"),
    *("failed by a trigger", "fan-out unfinished", "followed/ deleted", "families/ deleted"),
    "part failed",
    *[f"fired {name}" for name, body in BODIES.items() if not body.startswith("require")],
}


@cache
def founded(work: int, version: int = 2) -> Chain:
    return founded_later(Both, replace(DEFAULT_LIMITS, max_block_work=work), version)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seeds", "rounds", "expected"),
    [
        (range(7), 25, OFTEN),
        pytest.param(
            range(7, endurance(full=200, soak=3_000)),
            50,
            OFTEN | SELDOM,
            marks=[pytest.mark.full, pytest.mark.timeout(7_200)],
        ),
    ],
    ids=["some", "many"],
)
def test_both_agree_on_traffic_that_reaches_all_of_it(
    seeds: range, rounds: int, expected: set[str]
):
    counted = Counter[str]()
    for seed in seeds:
        print(f"seed {seed}")
        counted += run_second_edition(copied(founded(BLOCK_WORK[seed % 3])), seed, rounds)
    assert expected - set(counted) == set()


@pytest.mark.slow
@pytest.mark.full
@pytest.mark.timeout(7_200)
def test_both_agree_on_old_data_and_skipped_twins_under_protocol_3():
    counted = Counter[str]()
    for seed in range(endurance(full=20, soak=1_000)):
        print(f"seed {seed}")
        counted += run_second_edition(
            copied(founded(BLOCK_WORK[seed % 3], 3)), seed, 40, BODIES_OF_3
        )
    left_out = {f"left out for {each}" for each in ("DEADLINE_PASSED", "VALUE_IS_LATE")}
    assert {*left_out, "skipped/", "skipped/ deleted"} - set(counted) == set()


def test_both_forget_the_model_of_a_rejected_transaction():
    chain = upgraded(Both())
    assert chain.submit(op.register_model(model(BASE, prop("x", "long")))).committed
    adopt(chain, "require x < 5", scope=f'model "{BASE}" and subtypes')
    unbound = op.register_model(model(SUB)), create("a", model=SUB), op.trigger_rule("a/b", "a")
    bound = op.register_model(model(SUB, extends=[BASE])), create("a", set_("x", 9), model=SUB)
    results = chain.append(chain.sign(*unbound), chain.sign(*bound))
    assert [each.outcome for each in results] == ["RULE_NOT_DUE", "RULE_VIOLATED"]


def test_both_keep_a_rule_that_a_rejected_transaction_ended():
    chain = upgraded(Both())
    adopt(chain, "follows the twin require x < 5")
    sale = op.transfer_twin("a", "maker", rules=["utility/rule@1"])
    assert chain.outcome(create("a", model=MODEL), sale, by=[UTILITY, MAKER]) == "RULE_VIOLATED"
    assert chain.submit(create("a", set_("x", 1), model=MODEL), sale, by=[UTILITY, MAKER]).committed
    ending = chain.sign(op.end_rule("utility/rule", "a"), op.trigger_rule("a/b", "a"), by=[MAKER])
    results = chain.append(ending, chain.sign(update("a", set_("x", 9)), by=[MAKER]))
    assert [each.outcome for each in results] == ["RULE_NOT_DUE", "RULE_VIOLATED"]


def test_both_bound_the_rules_of_a_family_and_those_that_follow_a_twin():
    chain = upgraded(Both())
    assert chain.submit(op.register_model(model(BASE)), create("a", model=BASE)).committed
    scope = f'model "{BASE}" and subtypes'
    rules = [definition("follows the twin require true", f"r{n}", scope) for n in range(65)]
    assert chain.submit(*[each for rule in rules[:17] for each in adopted(rule)]).committed
    listed = [f"utility/r{number}@1" for number in range(16)]
    sale = op.transfer_twin("a", "maker", rules=listed)
    assert chain.outcome(sale, by=[UTILITY, MAKER]) == "TOO_MANY_ACCEPTED"
    assert chain.outcome(op.disable_rule("utility/r16"), sale, by=[UTILITY, MAKER]) == "COMMITTED"
    assert chain.submit(*[each for rule in rules[17:] for each in adopted(rule)]).committed
    assert chain.outcome(op.accept_rule("utility/r16", 1)) == "TOO_MANY_ACCEPTED"


def test_both_pin_a_rule_with_terms_to_a_twin_that_is_migrated_away():
    chain = upgraded(Both())
    assert chain.submit(op.register_model(model(BASE)), create("a", model=MODEL)).committed
    adopt(chain, "ends only with maker require !has(reported.x)")
    assert fired(chain.submit(migrate("a", BASE))) == ["utility/rule@1 a"]
    assert record_at(chain, "followed/a")["rules"] == ["utility/rule@1"]


COSTLY: Final = "v.all(a, v.all(b, a == b))"


@pytest.mark.parametrize(
    ("action", "guard"),
    [(f"raise e({COSTLY})", "true"), ("set y = 1", f"!has(reported.y) || {COSTLY}")],
    ids=["value", "requirement"],
)
def test_both_let_a_trigger_stand_whose_firing_takes_too_many_steps(action: str, guard: str):
    chain = upgraded(Both())
    adopt(chain, f"when x > 0 for 1s then {action}")
    adopt(chain, f"require {guard}", "guard")
    assert chain.submit(create("a", set_("x", 1), set_("v", [1] * 60), model=MODEL)).committed
    chain.append(time_us=chain.now_us + SECOND_US)
    result = chain.submit(op.trigger_rule("utility/rule", "a"))
    assert fired(result) == ["utility/rule@1 a RULE_ERROR"]


def test_both_let_a_write_mend_a_condition_that_takes_too_many_steps():
    chain = upgraded(Both())
    adopt(chain, f"edition 2 when now > timestamp(0) && {COSTLY} then raise e")
    large = create("a", set_("v", [1] * 60), model=MODEL)
    assert fired(chain.submit(large)) == ["utility/rule@1 a RULE_ERROR"]
    assert fired(chain.submit(update("a", set_("v", [1])))) == ["utility/rule@1 a"]


@pytest.mark.parametrize(
    ("work", "parts", "progress"),
    [
        (20_000, 25, [11, 22, 25]),
        pytest.param(4_000_000, 512, [512, 512], marks=pytest.mark.full),
        pytest.param(4_000_000, 513, [512, 513], marks=pytest.mark.full),
    ],
)
def test_both_take_a_fan_out_through_the_same_pages(work: int, parts: int, progress: list[int]):
    chain = upgraded(Both(replace(DEFAULT_LIMITS, max_block_work=work)))
    names = [f"p{number}" for number in range(parts)]
    links = [relate("lot", "includes", name) for name in names]
    assert chain.submit(create("lot", model=MODEL), *map(create, names)).committed
    assert chain.submit(*links).committed
    adopt(chain, "when recalled then set defective = true on each includes")
    done, operation = [], update("lot", set_("recalled", True))
    while chain.submit(operation).committed:
        done.append(record_at(chain, "fan-out/lot/utility/rule")["done"])
        operation = op.trigger_rule("utility/rule", "lot")
    assert done == progress
