"""Two implementations of rules derive the same headers and count the same work."""

import random
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from itertools import product
from typing import Any, Final

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain, judged, signer
from tests.support.execution.hostile import founded, ground, removing, voting
from tests.support.execution.rule_traffic import RuleTraffic
from tests.support.execution.ruling import MODEL, adopt, adopted, definition, fired, reported
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    migrate,
    put_rule,
    put_sign_off,
    record,
    relate,
    retire,
    set_,
    transfer,
    unrelate,
    update,
)
from tests.support.lengths import endurance, only_full, seeds
from tests.support.reference.comparison import Both, append
from tests.support.reference.second_implementation import Ledger, get, read_transaction
from tests.support.twins.build import model, prop
from twinledger.client.operations import (
    accept_rule,
    add_rule,
    disable_rule,
    register_model,
    send_command,
)
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.proposals import count as proposal_count
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.block import BlockBody, encode_body
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import MigrateTwin, Operation
from twinledger.v1.rule_pb2 import RuleDefinition

TIGHT: Final = replace(
    DEFAULT_LIMITS, max_block_work=20_001, max_value_depth=2, max_path_depth=2, max_properties=6
)
BOTH: Final = (UTILITY, MAKER)
PUMP: Final = "dtmi:utility:Pump;1"


class Weighing(Both):
    """Compares the work of blocks too, which only shows in the room for one more transaction."""

    def compare(self, payload: bytes, term: int, kind: EntryKind) -> tuple[Execution, Ledger, str]:
        execution, second, difference = super().compare(payload, term, kind)
        limits = get(self.second.state, "consortium")["limits"]
        body, least = BlockBody.decode_or_empty(payload), self.filler(0)
        room = limits["max_block_work"] - second.work - read_transaction(least, limits)[2]

        def overflows(work: int) -> bool:
            longer = encode_body(body.time_us, [*body.transactions, self.filler(work)])
            return bool(Chain.execute(self, longer).left_over)

        measurable = second.work and room >= 0 and not difference
        if measurable and (overflows(room) or not overflows(room + 1)):
            real = bisect_left(range(room + second.work), True, key=overflows) - 1
            difference = f"the ledger counts {room - real} more work"
        return execution, second, difference

    def filler(self, work: int) -> bytes:
        """Returns a transaction that is rejected and has this much more work than the least."""
        return self.sign(Operation(migrate_twin=MigrateTwin(twin_id="none", value_bytes=work)))


def counted(chain: Chain, payloads: Iterable[bytes]) -> Counter[str]:
    return sum((append(chain, payload) for payload in payloads), Counter[str]())


@pytest.mark.parametrize("seed", seeds(1, endurance(full=3, soak=10)))
@pytest.mark.parametrize("limits", [DEFAULT_LIMITS, TIGHT], ids=["default", "tight"])
def test_both_agree_on_random_traffic(limits: Any, seed: int):
    chain = Weighing(limits)
    events = counted(chain, RuleTraffic(seed).blocks(chain, 12 if seed else 3))
    assert events["RULE_ADDED"]
    assert events["BLOCK_FULL"] or limits is not TIGHT


RULES: Final = (
    "require x != 7",
    "require !has(reported.y) || y != 2",
    "require x",
    "derive y = x",
    "derive y = 4 / x",
    "derive y.a = x.a.b",
    'derive y = [{"é": x, "a long key of 16": [x]}]',
    'derive y = {"": x}',
    "derive desired.y = telemetry.t.a",
    "derive a.b.c = now",
    'derive y = duration("1s")',
    "when x then raise e",
    "when x != 1 then raise e(y) raise a.b.c",
    "when !has(reported.x) at most once in 2s then send stop within 1d",
    "when x != 1 || y == 1 at most once in 1s then set y = x, desired.z = y set w = y",
    "when x.a.b == 1 || telemetry.t.a == 1 then raise e([[[x]]])",
    "when x != 1 then set x = 7",
    "when x != 1 then set y = 2 on feeds send stop(x) on feeds within 1s",
    "when x != 1 then set y = 1 / x on feeds",
    'when x != 1 then set x = 2 set y = {"": 1}',
    f'when x != 1 then raise e create "{MODEL}" related by of with x = x create "" related by of',
    'when x != 1 then create "dtmi:utility:None;1" related by of',
    "when telemetry.t != 1 at most once in 3us then raise e(x + x)",
    "when x != 1 then raise e(x + x)",
    "when x.all(a, x.all(b, a == b)) then raise e",
)
VALUES: Final[tuple[Any, ...]] = (
    *(1, 1, 1, 0, 0, 2, 2.0, 7, True, None, Timestamp(5), "é" * 2_100, [1] * 70, [1] * 30),
    *({"a": {"b": 1}}, {"a": 1}),
)


def about_a_twin(chain: Chain, some: random.Random) -> Operation:
    twin_id, other, value = some.choice("aab"), some.choice("abc"), some.choice(VALUES)
    observed = some.choice((None, None, -(2**63), 0, chain.now_us - 1, chain.now_us + 1))
    if some.random() < 0.6:
        return update(twin_id, set_(some.choice("xxxy"), value), observed=observed)
    path = some.choice(("reported/x", "reported/y", "relationship", "telemetry", "event", ""))
    right = Permission.READ if path == "relationship" else some.choice([*Permission][:2])
    return some.choice(
        (
            *[record(twin_id, batch("t", [some.randrange(9)], [value]))] * 3,
            *[update(twin_id, delete(some.choice("xy")))] * 2,
            relate(twin_id, "feeds", other),
            unrelate(twin_id, "feeds", other),
            transfer(twin_id, some.choice(("utility", "maker"))),
            put_rule(twin_id, "everyone:operator", right, path=path, effect=Effect.REVOKE),
            put_rule(twin_id, "everyone", Permission.READ, path="reported/x/a"),
            put_rule(twin_id, "member:maker", *[*Permission][:2], Permission.COMMAND),
            put_sign_off(twin_id, 1, ["member:utility"], Permission.WRITE, path="reported/y"),
            retire("b"),
        )
    )


def run_rules(bodies: Iterable[str], seed: int, blocks: int) -> Counter[str]:
    """Has some rules meet three twins, in blocks of two transactions."""
    some = random.Random(seed)
    chain = Weighing(some.choice((DEFAULT_LIMITS, TIGHT)))
    made = [create(twin_id, set_("x", 1), model=MODEL) for twin_id in "abc"]
    chain.submit(*made, relate("a", "feeds", "b"))
    if some.random() < 0.5:
        rights = [*Permission][:2]
        chain.submit(*[put_rule(twin_id, "member:maker", *rights) for twin_id in "ab"])
    for number, body in enumerate(bodies):
        by = some.choice((UTILITY, UTILITY, MAKER)) if seed >= len(RULES) else UTILITY
        adopt(chain, body, f"r{number}", by=by)

    def block() -> bytes:
        groups = [[about_a_twin(chain, some) for _ in range(size)] for size in (1, 2)]
        signed = [chain.sign(*group, by=BOTH) for group in groups]
        return chain.payload(*signed, time_us=chain.now_us + SECOND_US)

    return counted(chain, (block() for _ in range(blocks)))


@pytest.mark.parametrize("seed", seeds(0, endurance(full=1, soak=3) * len(RULES)))
def test_both_agree_on_each_rule_alone(seed: int):
    run_rules([RULES[seed % len(RULES)]], seed, 12)


@pytest.mark.parametrize("seed", seeds(0, endurance(full=15, soak=60)))
def test_both_agree_on_rules_that_meet(seed: int):
    assert run_rules(random.Random(seed).sample(RULES[:2] + RULES[3:], 6), seed, 8)["COMMITTED"]


def call(name: str, *arguments: Any) -> dict[str, Any]:
    return {"call": name, "arguments": arguments}


def nested(depth: int) -> dict[str, Any]:
    return call("!", nested(depth - 1)) if depth > 1 else TRUE


def when(*actions: Any, dead_time_us: int = 0) -> dict[str, Any]:
    return {"when": {"condition": TRUE, "actions": actions, "dead_time_us": dead_time_us}}


TRUE: Final = {"literal": {"bool_value": True}}
X, V, RAISE = {"read": "reported/x"}, {"variable": "v"}, {"raise_event": {"name": "e"}}
SET_X: Final = {"path": "reported/x", "value": TRUE}
EXPRESSIONS: Final[tuple[Any, ...]] = (
    *({}, V, nested(32), nested(33), X | {"arguments": [X]}, call("literal"), call("")),
    *[call("list", *[call("now")] * size) for size in (999, 1_000)],
    *[{"literal": each} for each in list[Any](({}, {"null_value": False}, {"list_value": {}}))],
    *[{"literal": each} for each in ({"double_value": float("inf")}, {"timestamp_value": -1})],
    *[{"literal": {"string_value": "x" * size}} for size in (16_350, 16_384)],
    *[{"read": each} for each in ("reported", "event/x", "telemetry" + "/a" * 16)],
    *({"read": "desired" + "/a" * 17}, call("has", TRUE), call("has", call("[]", X, X))),
    *(call("all", V, V, TRUE), call("all", X, X, TRUE), call("exists", X, V, V)),
    *[call("all", X, {"variable": each}, TRUE) for each in ("", "1", "v" * 64, "v" * 65)],
    call("has", call(".", X, {"literal": {"string_value": ""}})),
    *[
        call(name, *[X] * count)
        for name in ("&&", "map", "min", ".", "?:", "now", "-")
        for count in range(4)
    ],
)
DEFINITIONS: Final[tuple[Any, ...]] = (
    *[{"require": each} for each in EXPRESSIONS],
    *({}, when(), when({}), when(*[RAISE] * 8), when(*[RAISE] * 9), when(RAISE, dead_time_us=-1)),
    *[{"require": TRUE, "name": name} for name in ("", "A", "1", "a" * 48, "a" * 49)],
    *[{"require": TRUE, "model": name} for name in ("", None, "é", "a/b c", "m" * 129, PUMP)],
    *[{"require": TRUE, "model": None, "twin_id": name} for name in ("", "-", "absent")],
    *[
        {"derive": {"path": path, "value": {"read": "reported/x/y"}}}
        for path in ("reported/x", "reported/x/y", "reported/x/y/z", "reported/x/yz", "telemetry/t")
    ],
    *[when({"set": {"assignments": [SET_X] * size}}) for size in (0, 32, 33)],
    *[when({"set": {"assignments": [SET_X], "relationship": name}}) for name in ("a.b", "-")],
    *[when({"send": {"name": "a", "timeout_us": us}}) for us in (0, 864 * 10**8, 864 * 10**8 + 1)],
    *[when({"raise_event": {"name": name}}) for name in ("", "a" + "/a" * 15, "a" + "/a" * 16)],
    when({"raise_event": {"name": "e", "value": {}}}),
    *[
        when({"create": {"model": m, "relationship": r}})
        for m, r in product(("", "é", "m"), ("", "a"))
    ],
    *[
        when({"create": {"model": "m", "relationship": "a", "assignments": [SET_X] * n}})
        for n in (32, 33)
    ],
)


def test_both_take_and_store_the_same_definitions():
    chain = Both(replace(DEFAULT_LIMITS, max_block_work=4_000_000))
    rules = [{"name": f"r{n}", "model": MODEL} | each for n, each in enumerate(DEFINITIONS)]
    results = chain.append(*[chain.sign(add_rule(RuleDefinition(**each), 1)) for each in rules])
    assert {each.outcome for each in results} >= {"COMMITTED", "INVALID_RULE"}


def test_both_accept_replace_and_withdraw_versions_alike():
    chain, operator, rule = Weighing(), signer("utility/op"), "utility/r"
    chain.submit(admit(operator.identity, operator.key.public_key, Role.OPERATOR), create("a"))
    first, second = (definition("derive y = x", "r", f'{s} "a"') for s in ("twin", "model"))
    many = [
        op for n in range(16) for op in adopted(definition("require true", f"r-{n}", 'twin "a"'))
    ]
    operations = (
        *(add_rule(first, 0), add_rule(first, 2), disable_rule(rule), *adopted(first)),
        *(accept_rule(rule, 0), accept_rule(rule, 2), accept_rule("utility/R", 1)),
        *(*adopted(second, version=2), accept_rule(rule, 1), disable_rule(rule, everywhere=True)),
        *(accept_rule(rule, 2), disable_rule(rule), *adopted(first, version=3)),
    )
    for number, operation in enumerate(operations):
        authors = ([operator], [operator, MAKER], [MAKER], [operator, UTILITY], [UTILITY])
        signed = [chain.sign(operation, by=by) for by in authors]
        chain.append(*signed, chain.sign(update("a", set_("x", number))))
    results = chain.append(*map(chain.sign, [*many, accept_rule(rule, 3)]))
    assert [each.outcome for each in results[-3:]] == [
        "COMMITTED",
        "TOO_MANY_ACCEPTED",
        "COMMITTED",
    ]


def test_both_follow_a_twin_through_transfer_withdrawal_and_migration():
    chain, scope = Weighing(), f'model "{PUMP}"'
    chain.submit(register_model(model(PUMP, prop("x", "double"), prop("y", "double"))))
    chain.submit(create("a", set_("x", 1), model=MODEL), create("b", model=MODEL))
    adopt(chain, "derive y = int(x)", "whole", scope)
    adopt(chain, "when string(x / 2) != '0' then raise half", "half", scope)
    adopt(chain, "when x == 3 then set y = 1 on feeds", "far", 'twin "b"', owner=MAKER)
    moved = migrate("a", PUMP, properties=["reported/x"], value_bytes=9)
    assert len(fired(chain.submit(moved))) == 2
    assert not fired(chain.submit(update("a", set_("x", 1.5))))
    assert chain.outcome(update("a", set_("x", 9)), retire("a")) == "TWIN_RETIRED"
    assert not fired(chain.submit(retire("a")))
    chain.submit(create("c"), relate("b", "feeds", "c"))
    rights = put_rule("b", "member:utility", Permission.READ)
    three, zero = update("b", set_("x", 3)), update("b", set_("x", 0))
    result = chain.submit(three, rights, transfer("b", "maker"), by=BOTH)
    assert result.firings[0].failed
    chain.submit(zero, transfer("c", "maker"), by=BOTH)
    chain.submit(put_rule("c", "member:utility", Permission.WRITE), by=[MAKER])
    assert fired(chain.submit(three, by=[MAKER])) == ["utility/far@1 b"]
    chain.submit(zero, disable_rule("utility/far", everywhere=True), by=BOTH)
    assert not fired(chain.submit(three, by=[MAKER]))


@pytest.mark.parametrize("chain_type", only_full([Weighing]))
def test_both_end_the_rules_of_a_removed_member_after_its_block(chain_type: type[Chain]):
    chain, admins = founded(chain_type), [signer(f"{name}/admin") for name in "abc"]
    chain.submit(create("t", model=MODEL), by=admins[:1])
    adopt(chain, "require false", by=signer("e/admin"), owner=admins[0])
    propose = Propose(ground=ground(chain), **removing("e"))
    chain.submit(Operation(propose=propose), by=admins[:1])
    vote, change = (
        voting(chain, proposal_count(chain.state), approve=True),
        update("t", set_("x", 1)),
    )
    chain.append(*[chain.sign(vote, by=[by]) for by in admins[1:]], chain.sign(change, by=admins))
    assert [each.outcome for each in judged(chain.newest)[1:]] == ["COMMITTED", "RULE_VIOLATED"]
    assert chain.submit(change, by=admins).committed


@pytest.mark.parametrize("limit", [20_001, 30_000])
def test_both_reject_costly_rules_and_leave_the_same_transactions_over(limit: int):
    chain = Weighing(replace(DEFAULT_LIMITS, max_block_work=limit))
    adopt(chain, "require x.all(a, x.all(b, a == b))")
    sizes = (10, 60, 45, 45, 45, 45, 1)
    made = [create(f"t{n}", set_("x", [1] * size), model=MODEL) for n, size in enumerate(sizes)]
    assert chain.outcome(made[1]) == chain.outcome(*made[2:5]) == "RULE_TOO_COSTLY"
    assert chain.append(*map(chain.sign, made))[-1].outcome == "BLOCK_FULL"


def test_both_count_the_large_records_that_operations_and_effects_replace():
    chain, paths = Weighing(replace(DEFAULT_LIMITS, max_block_work=20_000)), "abcdef"
    chain.submit(create("t", set_("x", 0), model=MODEL))
    for path in paths:
        chain.submit(update("t", set_(path, bytes(220_000))))
    emptied = [set_(path, 0) for path in paths]
    assert chain.outcome(update("t", *emptied)) == "TOO_MUCH_REPLACED"
    refused = [chain.sign(update("t", *emptied[:5], delete("none"), emptied[5])) for _ in range(4)]
    outcomes = [each.outcome for each in chain.append(*refused)]
    assert outcomes == [*["PROPERTY_NOT_FOUND"] * 3, "BLOCK_FULL"]
    adopt(chain, "when x > 0 then set d = 0, e = 0, f = 0")
    assert chain.outcome(update("t", set_("x", 1), *emptied[:3])) == "RULE_TOO_COSTLY"
    assert fired(chain.submit(update("t", set_("x", 1), delete("a")))) == ["utility/rule@1 t"]
    chain.submit(send_command("t", "go", bytes(8_000), deadline=chain.now_us + 1))
    assert chain.submit(transfer("t", "maker"), by=BOTH).committed
    assert [each.rules for each in chain.newest.work] == [4 * 16]


def prepared(*bodies: str) -> Chain:
    """Returns a chain with these rules and the twin a, which feeds b."""
    chain, rules = Weighing(), [definition(body, f"r{n}") for n, body in enumerate(bodies)]
    twins = [create(twin_id, set_("x", 1), model=MODEL) for twin_id in "ab"]
    adoptions = [each for rule in rules for each in adopted(rule)]
    assert chain.submit(*twins, relate("a", "feeds", "b")).committed
    assert not adoptions or chain.submit(*adoptions).committed
    return chain


def test_both_run_the_dead_time_on_the_time_of_the_cause():
    chain = prepared("when x == 0 at most once in 5us then raise e(x)")
    steps = [(x, time) for time in (10, 14, 3, 15, chain.now_us + 9, None) for x in (0, 1)]
    results = chain.append(*[chain.sign(update("a", set_("x", x), observed=t)) for x, t in steps])
    assert [len(fired(each)) for each in results[::2]] == [1, 0, 0, 1, 1, 0]


def test_both_keep_from_a_rule_what_it_may_not_read():
    chain = prepared(
        "when x == 2 || y == 2 then raise e",
        "when y == 2 || x == 2 then raise e",
        "when y == 2 && !has(reported.x.a) then raise e",
        "when y == 2 then raise e set y = 1 on feeds",
        "derive x = y",
    )
    hidden = [
        put_rule("a", "everyone:operator", Permission.READ, path=path, effect=Effect.REVOKE)
        for path in ("reported/x", "relationship/feeds/b")
    ]
    inner = put_rule("a", "everyone", Permission.READ, path="reported/x/a")
    result = chain.submit(*hidden, inner, update("a", set_("y", 2)))
    assert [each.failed for each in result.firings] == [False, True, False, False, True]


def test_both_refuse_only_the_firings_that_break_a_requirement_which_held():
    chain = prepared(
        "derive y = x * 2",
        "require y != 14",
        "when x == 2 then raise e set x = 7 on feeds",
        f'when x == 2 then create "{MODEL}" related by of with x = 7',
        "when x == 3 then set x = 7 on feeds",
    )
    chain.submit(update("b", set_("x", 0)))
    result = chain.submit(update("a", set_("x", 2)))
    assert [each.failed for each in result.firings] == [False, True, True]
    chain.submit(disable_rule("utility/r1"), update("b", set_("x", 7)))
    result = chain.submit(accept_rule("utility/r1", 1), update("a", set_("x", 3)))
    assert [each.failed for each in result.firings] == [False, False]


def test_both_delete_a_derived_property_after_an_error_or_a_refusal():
    chain = prepared("derive y = x + x", "derive z = [[[[[[[[x]]]]]]]]")
    values: tuple[Any, ...] = (2.0, 2, [1], True, True, 3)
    chain.append(*[chain.sign(update("a", set_("x", value))) for value in values])
    assert reported(chain, "a")["y"] == 6
    chain.submit(put_sign_off("a", 1, ["member:utility"], Permission.WRITE, path="reported/y"))
    result = chain.submit(update("a", set_("x", True)))
    assert [each.failed for each in result.firings] == [True, True, False]


def test_both_forget_the_rules_of_a_rejected_transaction():
    chain, change = prepared(), update("a", set_("x", 2))
    versions = [adopted(definition(body)) for body in ("require false", "derive y = x")]
    groups = [[*versions[0], change], [change], [*versions[1], change]]
    groups += [[disable_rule("utility/rule", everywhere=True), change, retire("none")], [change]]
    results = chain.append(*[chain.sign(*group) for group in groups])
    assert [each.committed for each in results] == [False, True, True, False, True]
