"""The rules after a transaction: when they act, in which order, and what bad input leads to."""

import pytest

from tests.support.execution.chain import SECOND_US, Chain, Judged, replace_effect
from tests.support.execution.ruling import MODEL, adopt, fired, reported
from tests.support.ledger.wire import batch, create, delete, record, relate, set_, unrelate, update
from tests.support.twins.build import model, prop
from twinledger.client.operations import register_model
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import Overlay
from twinledger.core.twins import tallies
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.reading import relationships, twins
from twinledger.core.twins.records import PROPERTY_FORM, leaf_origin
from twinledger.core.twins.state_kinds import kind_of

ONCE = ["utility/rule@1 pump"]


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    chain.submit(create("pump", set_("x", 1), model=MODEL), create("tank"))
    return chain


def write(chain: Chain, observed: int | None = None, **values: CanonicalValue) -> Judged:
    return chain.submit(
        update("pump", *map(set_, values, values.values(), strict=False), observed=observed)
    )


# require


def test_a_requirement_is_checked_once_after_the_last_operation(chain: Chain):
    adopt(chain, "require x > 0")
    there, back = update("pump", set_("x", -1)), update("pump", set_("x", 2))
    assert fired(chain.submit(there, back)) == []
    result = chain.submit(back, there, update("tank", set_("x", 1)))
    assert (result.outcome, result.failed_operation) == ("RULE_VIOLATED", 1)
    assert (reported(chain, "pump"), reported(chain, "tank")) == ({"x": 2}, {})


def test_a_violation_names_the_rule_and_its_paths_but_no_value(chain: Chain):
    write(chain, limit=4711)
    adopt(chain, "require x < limit")
    write(chain, x=9999)
    (refusal,) = chain.newest.refusals
    assert refusal.detail == "utility/rule@1 on pump, which reads reported/limit, reported/x"


# derive


def test_a_derived_property_follows_its_inputs_and_cannot_be_overwritten(chain: Chain):
    adopt(chain, "derive double_x = x * 2")
    assert fired(write(chain, x=4)) == ONCE
    assert fired(write(chain, other=1)) == []
    assert fired(write(chain, double_x=0)) == ONCE
    assert reported(chain, "pump")["double_x"] == 8
    assert fired(chain.submit(update("pump", delete("x")))) == ONCE
    assert reported(chain, "pump") == {"other": 1}


def test_a_derived_int_that_is_stored_as_the_same_double_leaves_no_event(chain: Chain):
    write(chain, y=0.5)
    adopt(chain, "derive y = x")
    assert [fired(write(chain, x=3)), fired(write(chain, x=3))] == [ONCE, []]
    assert repr(reported(chain, "pump")["y"]) == "3.0"


def test_the_models_rules_run_before_the_twins_and_each_by_name(chain: Chain):
    adopt(chain, "derive a = c + 1", "a", 'twin "pump"')
    adopt(chain, "derive c = b + 1", "b-2")
    adopt(chain, "derive b = x + 1", "b")
    adopt(chain, "when a == 4 then raise seen", "also")
    order = [each.rule for each in write(chain, x=1).firings]
    assert order == ["utility/b@1", "utility/b-2@1", "utility/a@1", "utility/also@1"]


def test_a_rule_reads_entries_of_maps_and_the_latest_sample(chain: Chain):
    adopt(chain, "derive sum = motor.limits.top + telemetry.speed")
    write(chain, motor={"limits": {"top": 10}})
    chain.submit(record("pump", batch("speed", [5, 6], [1, 2]), batch("speed", [3], [7])))
    assert reported(chain, "pump")["sum"] == 12


# when


def test_a_rule_fires_only_when_its_condition_becomes_true_over_a_whole_transaction(chain: Chain):
    adopt(chain, "when x < 0 then raise low(x)")
    low, high = update("pump", set_("x", -1)), update("pump", set_("x", 1))
    story = [([low, high], []), ([low], ONCE), ([low], []), ([high, low], []), ([high], [])]
    results = chain.append(*[chain.sign(*operations) for operations, _ in story * 2])
    assert list(map(fired, results)) == [expected for _, expected in story * 2]


def test_no_condition_was_true_before_a_twin_existed(chain: Chain):
    adopt(chain, "when !has(reported.y) then raise incomplete")
    assert fired(write(chain, x=2)) == []
    assert fired(chain.submit(create("new", model=MODEL))) == ["utility/rule@1 new"]


def test_the_dead_time_runs_on_the_time_of_the_cause_and_outlives_a_version(chain: Chain):
    def fires(observed: int) -> bool:
        write(chain, x=1)
        return bool(fired(write(chain, observed, x=-1)))

    text = "when x < 0 at most once in 10us then raise low"
    adopt(chain, text)
    assert list(map(fires, (100, 109, 50, 110))) == [True, False, False, True]
    adopt(chain, text, version=2)
    assert list(map(fires, (119, 120))) == [False, True]


def test_a_time_in_the_future_does_not_silence_a_rule(chain: Chain):
    adopt(chain, "when x < 0 at most once in 1s then raise low")
    assert fired(write(chain, 2**63 - 1, x=-1)) == ONCE
    chain.append(chain.sign(update("pump", set_("x", 1))), time_us=chain.now_us + SECOND_US)
    assert fired(write(chain, x=-1)) == ONCE


def test_effects_follow_their_firing_and_name_the_rule_and_the_cause(chain: Chain):
    chain.submit(relate("pump", "feeds", "tank"))
    actions = 'set desired.open = false on feeds send stop(3) within 5m raise low(x) create "Order"'
    adopt(chain, f"when x < 0 then {actions} related by concerns with reading = x")
    result = write(chain, 77, x=-5)
    (order,) = [twin for twin in twins(chain.state) if twin.model == "Order"]
    assert [(str(each.kind), each.subject) for each in result.events] == [
        ("TWIN_UPDATED", "pump"),
        ("RULE_FIRED", "utility/rule@1 pump"),
        ("TWIN_UPDATED", "tank"),
        ("COMMAND_SENT", "pump"),
        ("EVENT_RAISED", "pump"),
        ("TWIN_CREATED", order.twin_id),
        ("RELATED", order.twin_id),
    ]
    assert [each.operation_index for each in chain.newest.updates] == [0, 2, 3, 4, 5, 6]
    assert reported(chain, order.twin_id) == {"reading": -5}
    assert [each.target_id for each in relationships(chain.state, order.twin_id)] == ["pump"]
    origin = leaf_origin(PROPERTY_FORM, chain.state.leaves[b"property/tank/desired/open"])
    assert (origin.authors, origin.observed_at_us) == (("utility/rule@1",), 77)
    assert origin.transaction_id == result.transaction_id


def test_the_salt_of_an_effect_depends_on_values_that_its_author_may_not_know():
    def salt(secret: int) -> bytes:
        chain = Chain()
        chain.submit(create("pump", set_("secret", secret), model=MODEL))
        adopt(chain, "when x < 0 then raise low(secret)")
        return EffectRecord.decode(write(chain, x=-1).receipt.effects[0]).salt

    assert salt(1) == salt(1) != salt(2)


def test_a_firing_is_all_or_nothing_and_a_refused_one_starts_no_dead_time(chain: Chain):
    adopt(chain, "when x < 0 at most once in 1d then set seen = true set x.y = 1")
    result = write(chain, x=-1)
    assert fired(result) == ["utility/rule@1 pump PATH_CONFLICT"]
    assert (len(result.events), result.receipt.effects) == (2, ())
    assert reported(chain, "pump") == {"x": -1}
    assert not list(chain.state.scan(b"fired/"))


def test_a_twin_that_an_effect_changes_gets_its_derives_but_fires_nothing(chain: Chain):
    chain.submit(relate("pump", "feeds", "tank"))
    adopt(chain, "when x < 0 then set level = 5 on feeds")
    adopt(chain, "derive litres = level * 10", "litres", 'twin "tank"')
    adopt(chain, "when level == 5 then raise full", "full", 'twin "tank"')
    result = chain.submit(update("pump", set_("x", -1)), update("tank", set_("y", 1)))
    assert fired(result) == [*ONCE, "utility/litres@1 tank"]
    assert reported(chain, "tank")["litres"] == 50


def test_a_firing_is_refused_if_it_breaks_a_requirement_that_held(chain: Chain):
    chain.submit(relate("pump", "feeds", "tank"), update("tank", set_("level", 1)))
    adopt(chain, "when x < 0 then set level = 5 on feeds")
    adopt(chain, "derive litres = level * 10", "litres", 'twin "tank"')
    adopt(chain, "require litres < 20", "limit", 'twin "tank"')
    assert fired(write(chain, x=-1)) == [*ONCE, "utility/litres@1 tank"]  # it did not hold before
    chain.submit(update("tank", set_("level", 1)), update("pump", set_("x", 1)))
    assert fired(write(chain, x=-1)) == ["utility/rule@1 pump RULE_VIOLATED"]
    assert reported(chain, "tank") == {"level": 1, "litres": 10}


def test_a_twin_that_a_rule_creates_must_meet_its_requirements(chain: Chain):
    adopt(chain, 'when x < 0 then create "Order" related by concerns')
    adopt(chain, "require has(reported.reason)", "reasons", 'model "Order"')
    assert fired(write(chain, x=-1)) == ["utility/rule@1 pump RULE_VIOLATED"]


def test_a_firing_may_repair_what_a_requirement_would_reject(chain: Chain):
    adopt(chain, "require x <= 10", "limit")
    adopt(chain, "when x > 10 then set x = 10")
    assert fired(write(chain, x=50)) == ONCE
    assert reported(chain, "pump") == {"x": 10}


def test_the_related_twin_is_the_target_of_the_only_relationship_of_its_name(chain: Chain):
    def firing(*operations) -> list[str]:
        chain.submit(update("pump", set_("x", 1)), *operations)
        return fired(write(chain, x=-1))

    long, none = "z" * 128, ["utility/rule@1 pump NO_RELATED_TWIN"]
    adopt(chain, "when x < 0 then set seen = true on feeds")
    assert firing(create(long), relate("pump", "fills", "tank")) == none
    assert firing(relate("pump", "feeds", "tank"), relate("pump", "feeds", long)) == none
    assert firing(unrelate("pump", "feeds", "tank")) == ONCE
    assert (reported(chain, long), reported(chain, "tank")) == ({"seen": True}, {})


def test_the_tallies_of_targets_and_acceptances_can_be_recounted_from_the_state(chain: Chain):
    chain.submit(relate("pump", "feeds", "tank"))
    adopt(chain, "require true")
    adopt(chain, "require true", scope='twin "pump"', version=2)
    recounted = Overlay(Chain().state)
    for key, raw in chain.state.scan(b""):
        if count := kind_of(key, Code.INTERNAL).count:
            count(recounted, key, raw)
    assert recounted.tallies == {key: n for key, n in chain.state.tallies.items() if n}
    assert tallies.only_target(recounted, TwinId("pump"), "feeds") == "tank"


# Bad input.

BAD = {
    "a wrong type": {"a": "text", "b": 1},
    "division by zero": {"a": 1, "b": 0},
    "overflow": {"a": -(2**63), "b": -1},
}


@pytest.mark.parametrize("values", BAD.values(), ids=BAD)
def test_an_error_rejects_for_a_requirement_and_is_recorded_for_the_others(chain: Chain, values):
    adopt(chain, "derive ratio = a / b", "ratio")
    adopt(chain, "when a / b > 5 then raise high")
    write(chain, a=4, b=2)
    failed = ["utility/ratio@1 pump RULE_ERROR", "utility/rule@1 pump RULE_ERROR"]
    assert fired(write(chain, **values)) == [failed[0], "utility/ratio@1 pump", failed[1]]
    assert reported(chain, "pump") == {"x": 1, **values}
    adopt(chain, "require a / b > 0", "positive")
    assert write(chain, **values).outcome == "RULE_VIOLATED"


def test_a_missing_property_is_no_failure_except_for_a_requirement_or_an_action(chain: Chain):
    adopt(chain, "derive y = ghost + 1", "sum")
    adopt(chain, "when ghost.part > 5 then raise high", "high")
    assert fired(write(chain, x=2)) == []
    adopt(chain, "when x < 0 then set y = ghost")
    assert fired(write(chain, x=-1)) == ["utility/rule@1 pump RULE_ERROR"]
    adopt(chain, "require ghost > 0", "needed")
    assert write(chain, x=2).outcome == "RULE_VIOLATED"


def test_a_condition_that_is_no_bool_is_an_error(chain: Chain):
    adopt(chain, "when x then raise odd")
    assert fired(write(chain, x=1)) == ["utility/rule@1 pump RULE_ERROR"]


def test_an_effect_that_the_model_does_not_allow_is_refused(chain: Chain):
    typed = "dtmi:utility:Machine;1"
    chain.submit(register_model(model(typed, prop("x", "long"))))
    adopt(chain, "derive unknown = x", scope=f'model "{typed}"')
    result = chain.submit(create("typed", set_("x", 1), model=typed))
    assert fired(result) == ["utility/rule@1 typed MODEL_VIOLATION"]


def test_a_computed_value_that_the_ledger_cannot_hold_is_refused(chain: Chain):
    adopt(chain, "derive deep = [[[[[[[[[x]]]]]]]]]", "deep")
    adopt(chain, 'derive keyed = {"": x}', "keyed")
    codes = [each.code for each in write(chain, x=2).firings]
    assert codes == ["VALUE_TOO_DEEP", "BAD_VALUE"]


def test_a_rule_that_makes_its_own_condition_false_fires_once_for_each_cause(chain: Chain):
    adopt(chain, "when armed then set armed = false")
    assert [fired(write(chain, armed=True)) for _ in range(2)] == [ONCE, ONCE]


def test_two_rules_that_undo_each_other_do_not_loop(chain: Chain):
    adopt(chain, "when on_ then set on_ = false", "off")
    adopt(chain, "when !on_ then set on_ = true", "on")
    assert fired(write(chain, on_=True)) == ["utility/off@1 pump"]
    assert reported(chain, "pump")["on_"] is False


def test_a_fault_in_an_effect_rejects_and_damage_is_never_a_refusal(chain: Chain, monkeypatch):
    def fail(*_):
        raise errors.pop()

    errors = [LedgerError(Code.DATA_DAMAGED), ZeroDivisionError()]
    adopt(chain, "when x < 0 then raise low")
    replace_effect(monkeypatch, "raise_event", fail)
    assert write(chain, x=-1).outcome == "EXECUTION_FAULT"
    with pytest.raises(LedgerError, match="DATA_DAMAGED"):
        write(chain, x=-1)


def test_a_failure_to_read_the_state_in_an_effect_is_never_a_refusal(chain: Chain, monkeypatch):
    def get(key: bytes) -> bytes | None:
        if key == b"twin/tank":
            raise LedgerError(Code.TWIN_NOT_FOUND)
        return chain.state.leaves.get(key)

    chain.submit(relate("pump", "feeds", "tank"))
    adopt(chain, "when x < 0 then set y = 1 on feeds")
    monkeypatch.setattr(chain.state, "get", get)
    with pytest.raises(LedgerError, match="TWIN_NOT_FOUND"):
        write(chain, x=-1)
