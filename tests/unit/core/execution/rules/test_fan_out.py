"""An action on each related twin: over several transactions, each twin once."""

from dataclasses import replace

from tests.support.execution.chain import MAKER, Chain
from tests.support.execution.contracts import raised, ruled
from tests.support.execution.ruling import adopt, fired, reported
from tests.support.ledger.wire import (
    create,
    delete_rule,
    put_rule,
    relate,
    retire,
    set_,
    unrelate,
    update,
)
from tests.support.reference.comparison import Both
from twinledger.client.operations import trigger_rule
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.rules.progress import find_fan_out

RECALL = "when recalled then set defective = why on each includes"
OPERATORS = "member:utility:operator"
TRIGGER = trigger_rule("utility/a", "pump")


def lot(count, body=RECALL, work=DEFAULT_LIMITS.max_block_work, protocol=2):
    limits = replace(DEFAULT_LIMITS, max_block_work=work)
    chain = ruled(body, chain=(Chain if protocol == 2 else Both)(limits), protocol=protocol)
    parts = [f"part-{number:03}" for number in range(count)]
    for first in range(0, count, 20):
        steps = [
            step
            for part in parts[first : first + 20]
            for step in (create(part, model="Part"), relate("pump", "includes", part))
        ]
        assert chain.submit(*steps).committed
    return chain, parts


def recall(chain, why="crack"):
    return chain.submit(update("pump", set_("recalled", True), set_("why", why)))


def reached(result):
    return [each.related_id for each in result.firings if each.related_id and not each.failed]


def finish(chain):
    parts = []
    while (result := chain.submit(TRIGGER, by=[MAKER])).committed:
        parts += reached(result)
    assert result.outcome == "RULE_NOT_DUE"
    return parts


def progress(chain):
    fan_out = find_fan_out(chain.state, "pump", "utility/a")
    return fan_out.done, fan_out.failed, fan_out.total, fan_out.finished


def test_a_lot_of_two_hundred_is_recalled_by_the_transaction_itself():
    chain, parts = lot(200)
    assert reached(recall(chain)) == parts
    assert progress(chain) == (200, 0, 200, True)
    assert reported(chain, parts[-1]) == {"defective": "crack"}


def test_triggers_take_it_to_each_part_once_with_the_values_of_the_firing():
    chain, parts = lot(60, work=20_000)
    first = reached(recall(chain))
    assert progress(chain) == (len(first), 0, 60, False)
    chain.submit(update("pump", set_("why", "changed")))
    assert first + finish(chain) == parts
    assert {reported(chain, each)["defective"] for each in parts} == {"crack"}
    assert progress(chain) == (60, 0, 60, True)


def test_it_goes_on_after_the_lot_is_retired_and_follows_changed_relationships():
    chain, parts = lot(40, work=20_000)
    first = reached(recall(chain))
    changes = [
        create("z"),
        relate("pump", "includes", "z"),
        unrelate("pump", "includes", parts[30]),
    ]
    chain.submit(*changes, retire("pump"))
    assert first + finish(chain) == [*parts[:30], *parts[31:], "z"]


def test_it_sees_the_relationships_of_its_own_block():
    chain, parts = lot(3)
    changes = [unrelate("pump", "includes", parts[0]), create("z"), relate("pump", "includes", "z")]
    recalled = update("pump", set_("recalled", True), set_("why", 1))
    results = chain.append(chain.sign(*changes), chain.sign(recalled))
    assert reached(results[1]) == [*parts[1:], "z"]


def test_a_part_that_refuses_or_costs_too_much_is_counted_and_holds_up_no_other():
    chain, parts = lot(4)
    chain.submit(create("sold"), by=[MAKER])
    chain.submit(retire(parts[0]), relate("pump", "includes", "sold"))
    chain.submit(update(parts[1], set_("items", [1] * 200)))
    adopt(chain, "require items.all(a, items.all(b, a == b))", "heavy", f'twin "{parts[1]}"')
    failures = {each.related_id: each.code for each in recall(chain).firings if each.failed}
    assert failures == {parts[0]: "TWIN_RETIRED", parts[1]: "RULE_ERROR", "sold": "ACCESS_DENIED"}
    assert progress(chain) == (2, 3, 5, True)


def test_a_rule_with_terms_raises_one_alarm_for_the_parts_that_refuse():
    chain, parts = lot(3, f"follows the twin {RECALL}")
    chain.submit(*map(retire, parts[:2]))
    assert raised(recall(chain)) == [("rule-failed", None, "utility/a@1")]


def test_a_cycle_of_relationships_ends_because_an_effect_starts_no_other_firing():
    chain = ruled("when recalled then set recalled = true on each includes")
    links = [("pump", "pump"), ("pump", "b"), ("b", "pump"), ("b", "c")]
    twins = [create(each, model="Machine") for each in "bc"]
    chain.submit(*twins, *[relate(source, "includes", target) for source, target in links])
    result = recall(chain)
    assert reached(result) == ["b", "pump"]
    assert [each.twin_id for each in result.firings if each.failed] == ["b"]
    assert reported(chain, "c") == {}


def test_a_second_firing_begins_again_with_its_own_values():
    chain, parts = lot(40, work=20_000)
    recall(chain)
    chain.submit(update("pump", set_("recalled", False)))
    assert reached(recall(chain, "leak")) + finish(chain) == parts


def test_many_lots_can_be_recalled_in_one_transaction():
    chain, parts = lot(300)
    lots = [f"lot-{number}" for number in range(60)]
    chain.submit(*[create(each, model="Machine") for each in lots])
    changes = (set_("recalled", True), set_("why", 1))
    assert fired(chain.submit(*[update(each, *changes) for each in ("pump", *lots)]))
    assert finish(chain)[-1] == parts[-1]


def lock(chain, parts):
    for each in parts:
        rule = put_rule(each, OPERATORS, Permission.WRITE, effect=Effect.REVOKE)
        assert chain.submit(rule).committed


def unlock(chain, parts):
    for each in parts:
        assert chain.submit(delete_rule(each, OPERATORS, effect=Effect.REVOKE)).committed


def skipped(chain):
    return [key.decode().rpartition("/")[2] for key, _ in chain.state.scan(b"skipped/")]


def test_under_protocol_3_a_trigger_of_the_owner_tries_only_the_skipped_parts_again():
    chain, parts = lot(4, protocol=3)
    lock(chain, parts[1:3])
    recall(chain)
    assert (progress(chain), skipped(chain)) == ((2, 2, 4, True), parts[1:3])
    unlock(chain, parts[2:3])
    assert chain.outcome(TRIGGER, by=[MAKER]) == "RULE_NOT_DUE"
    assert reached(chain.submit(TRIGGER)) == [parts[2]]
    unlock(chain, parts[1:2])
    assert reached(chain.submit(TRIGGER)) == [parts[1]]
    assert (progress(chain), skipped(chain)) == ((4, 0, 4, True), [])
    assert reported(chain, parts[1]) == {"defective": "crack"}
    assert chain.outcome(TRIGGER) == "RULE_NOT_DUE"


def test_parts_that_go_on_refusing_do_not_keep_a_retry_from_the_others():
    chain, parts = lot(40, work=20_000, protocol=3)
    lock(chain, parts)
    recall(chain)
    finish(chain)
    unlock(chain, parts[-1:])
    rounds = []
    while sum(map(len, rounds)) < len(parts):
        rounds.append([each.related_id for each in chain.submit(TRIGGER).firings])
    assert len(rounds) > 1
    assert [it for each in rounds for it in each] == parts
    assert progress(chain) == (1, 39, 40, True)


def test_a_skipped_part_that_is_not_related_any_more_counts_no_longer():
    chain, parts = lot(3, protocol=3)
    lock(chain, parts[:2])
    recall(chain)
    chain.submit(unrelate("pump", "includes", parts[0]), update("pump", set_("recalled", False)))
    recall(chain)
    assert (progress(chain), skipped(chain)) == ((1, 1, 2, True), [parts[1]])
    chain.submit(unrelate("pump", "includes", parts[1]))
    (firing,) = chain.submit(TRIGGER).firings
    assert (firing.has_left_out, firing.events, progress(chain)) == (True, (), (1, 0, 2, True))
