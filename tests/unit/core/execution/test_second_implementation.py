"""Two implementations of execution derive the same headers: the ledger's and that of the page.

A failure names the seed, the block, the transaction and the keys of the state that differ.
"""

import json
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import dropwhile, takewhile
from typing import Final

import pytest

from tests.support.execution.approval_traffic import founded_later, record_at
from tests.support.execution.chain import (
    MAKER,
    START_US,
    Chain,
    member,
    signer,
)
from tests.support.execution.hostile import (
    copied,
    founded,
    ground,
    removing,
    ruling,
    voting,
)
from tests.support.execution.protocol_2 import admitted, approving, asked, correcting, upgraded
from tests.support.execution.protocol_2_traffic import CRAMPED, ROOMY, about_to_upgrade
from tests.support.execution.ruling import adopt
from tests.support.execution.twin_traffic import (
    LIMITS,
    populated,
)
from tests.support.ledger.wire import batch, create, put_rule, record, set_, update
from tests.support.lengths import endurance
from tests.support.reference.comparison import (
    NARROW,
    Both,
    run_a_busy_day,
    run_approvals,
    run_content,
    run_decisions,
    run_everything,
    run_migrations,
    run_models,
    run_protocol_2,
    run_twins,
)
from tests.support.reference.second_implementation import Ledger
from twinledger.client import Samples, operations
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.v1.governance_pb2 import GrantNamespaces, Propose
from twinledger.v1.operation_pb2 import Operation

MANY_SEEDS: Final = range(2, endurance(full=16, soak=200))
NEW_REFUSALS: Final = (
    *("PROTOCOL_TOO_OLD", "BAD_REASON", "VALUE_IS_LATE", "BAD_CORRECTION", "SAMPLE_NOT_FOUND"),
    *("HOUR_CHANGED", "RECOUNT_MISSING", "BAD_APPROVAL", "NOT_APPROVABLE", "APPROVAL_TOO_LARGE"),
    *("APPROVAL_NOT_FOUND", "APPROVAL_DIFFERS", "APPROVAL_CLOSED", "APPROVAL_EXPIRED"),
    *("APPROVAL_OUTDATED", "NOT_AN_APPROVER"),
)
"""Those of protocol 2, but for TOO_MANY_APPROVALS, which has a test of its own."""
OF_RULES: Final = {"ALARM_CLOSED", "RULE_TRIGGERED", "RULE_ENDED"}
"""The second edition of rules has traffic of its own."""


def test_numbers_that_a_genesis_file_leaves_out_have_their_defaults():
    members = [member("a", 1_000)]
    content = json.loads(build("defaults", START_US, members))
    del content["rules"]
    content["limits"] = {"max_authors": 3}
    genesis = Genesis.parse((json.dumps(content) + "\n").encode())
    assert Ledger(genesis.raw).header == genesis_block(genesis).header.encode()


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds",
    [range(2), pytest.param(MANY_SEEDS, marks=[pytest.mark.full, pytest.mark.timeout(3_600)])],
    ids=["some", "many"],
)
@pytest.mark.parametrize(
    ("begin", "run"),
    [
        pytest.param(lambda: populated(Both(LIMITS)), run_twins, id="twins"),
        pytest.param(lambda: populated(Both(NARROW)), run_twins, id="twins in small blocks"),
        pytest.param(lambda: populated(Both()), run_models, id="models"),
        pytest.param(lambda: populated(Both(LIMITS)), run_migrations, id="migrations"),
        pytest.param(lambda: populated(Both(LIMITS)), run_content, id="content"),
        pytest.param(partial(founded, Both), run_everything, id="everything"),
        pytest.param(partial(founded, Both), run_decisions, id="decisions"),
        pytest.param(partial(founded, Both), run_a_busy_day, id="a busy day"),
        pytest.param(partial(founded_later, Both), run_approvals, id="approvals of everything"),
        pytest.param(partial(founded_later, Both), run_decisions, id="decisions with a basis"),
    ],
)
def test_both_implementations_derive_the_same_headers(
    begin: Callable[[], Chain], run: Callable[[Chain, int], Counter[str]], seeds: range
):
    first, counted = begin(), Counter[str]()
    for seed in seeds:
        print(f"seed {seed}")
        counted += run(copied(first), seed)
    print(dict(counted))
    assert counted["COMMITTED"] * 50 > counted.total()


def test_both_grant_move_and_take_back_namespaces_and_require_models_alike():
    chain = Both()
    grants = [(["dtmi:a", "dtmi:b"], "maker"), (["dtmi:a"], "utility"), (["dtmi:a", "dtmi:b"], "")]
    changes = [{"grant_namespaces": GrantNamespaces(namespaces=n, member=m)} for n, m in grants]
    for number, change in enumerate([*changes, ruling(1, "require_models")], start=1):
        chain.submit(Operation(propose=Propose(ground=ground(chain), **change)))
        deciding = chain.sign(voting(chain, number, approve=True), by=[signer("maker/admin")])
        judgements = chain.append(deciding, chain.sign(create(f"twin-{number}")))
        assert all(each.committed for each in judgements)
    assert chain.outcome(create("late")) == "MODEL_REQUIRED"


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds",
    [range(3), pytest.param(MANY_SEEDS, marks=[pytest.mark.full, pytest.mark.timeout(3_600)])],
    ids=["some", "many"],
)
def test_both_agree_on_every_event_and_refusal_of_protocol_2(seeds: range):
    counted = Counter[str]()
    for limits in (ROOMY, CRAMPED):
        first = about_to_upgrade(Both(limits))
        for seed in seeds:
            print(f"seed {seed}, {limits.max_block_work} work")
            counted += run_protocol_2(copied(first), seed)
    events = dropwhile(lambda kind: kind is not EventKind.SAMPLES_RECOUNTED, EventKind)
    events = takewhile(lambda kind: kind is not EventKind.SERIES_BOUND, events)
    assert {*events, *NEW_REFUSALS, "BLOCK_FULL", "RULE_FIRED"} - set(counted) == OF_RULES


@pytest.mark.parametrize(("size", "most"), [(1, 256), (32_000, 32)], ids=["number", "bytes"])
def test_both_bound_the_open_approvals_of_a_member_until_they_expire(size: int, most: int):
    chain = upgraded(Both())
    inner = create("pump", set_("x", bytes(size)))
    ask = operations.ask_approval([inner], ["member:maker"], "why", lifetime_us=DAY_US)
    first, batch_size = asked(chain, inner), 51 if size == 1 else 5
    for start in range(1, most, batch_size):
        assert chain.outcome(*[ask] * min(batch_size, most - start)) == "COMMITTED"
    chain.append(time_us=chain.now_us + DAY_US)
    assert chain.outcome(ask) == "TOO_MANY_APPROVALS"
    chain.append(time_us=chain.now_us + 1)
    assert chain.outcome(ask) == "COMMITTED"
    assert approving(chain, first, MAKER).events[1].kind == "APPROVAL_EXECUTED"


@pytest.mark.parametrize(
    ("models", "path", "most"),
    [(65, "", 64), (1, "", 256), (1, "reported" + f"/{'p' * 64}" * 8, 88)],
    ids=["models", "rules", "bytes"],
)
def test_both_bound_the_fleet_rules_of_a_member(models: int, path: str, most: int):
    chain = upgraded(Both())
    rules = [
        put_rule("any", f"member:m{n:03}", Permission.READ, path=path) for n in range(most + 1)
    ]
    *fitting, last = [
        operations.put_fleet_rule(f"M{number % models}", each.put_access_rule.rule)
        for number, each in enumerate(rules)
    ]
    assert chain.outcome(*fitting, create("pump", model="M0")) == "COMMITTED"
    assert chain.outcome(last) == "POLICY_TOO_LARGE"
    assert chain.outcome(update("pump", set_("x", 1))) == "COMMITTED"


@pytest.mark.parametrize("emptied", [0, 1], ids=["first", "last"])
def test_both_look_for_a_neighbouring_hour_that_is_decades_away(emptied: int):
    chain, samples = upgraded(Both()), [(5, 1), (START_US, 2.0)]
    batches = [batch("s", [time_us], [value]) for time_us, value in samples]
    assert chain.outcome(create("pump"), record("pump", *batches)) == "COMMITTED"
    sample, other = samples[emptied], samples[1 - emptied]
    withdrawal = correcting("pump", "s", [sample], SampleChange(*sample, None, withdrawn=True))
    assert chain.outcome(*withdrawal) == "RECOUNT_MISSING"
    neighbour = operations.recount_samples("pump", "s", Samples([other[0]], [other[1]]))
    assert chain.outcome(neighbour, *withdrawal) == "COMMITTED"


def test_both_execute_an_approval_only_with_an_answer_of_its_transaction():
    chain, brief = upgraded(Both()), [update("pump", set_("x", 2))]
    operator = admitted(chain, "maker/op", Role.OPERATOR)
    assert chain.outcome(create("pump")) == "COMMITTED"
    parties = ["identity:maker/admin", "identity:maker/op"]
    approval = asked(chain, update("pump", set_("x", 1), expected=2), parties=parties)
    assert approving(chain, approval, MAKER).events[1].kind == "APPROVAL_DEFERRED"
    ask = operations.ask_approval(brief, parties, "why", lifetime_us=1)
    assert chain.outcome(*brief, ask) == "COMMITTED"
    chain.append(time_us=chain.now_us + 2)
    approve = operations.approve(approval.number, approval.hash)
    rotate = operations.rotate_key(operator.identity, signer("another key").key.public_key)
    assert len(chain.submit(approve, rotate, by=[operator]).events) == 2
    assert approving(chain, approval, MAKER).events[1].kind == "APPROVAL_EXECUTED"
    assert record_at(chain, "open-approvals/utility") is None


def test_both_end_the_rules_of_a_removed_member_in_a_ground_within_the_same_block():
    chain, (a, b, c, e) = founded_later(Both), [signer(f"{name}/admin") for name in "abce"]
    adopt(chain, "require true", scope='twin "pump"', by=e, owner=a)
    approval = asked(chain, update("pump", set_("x", 2)), parties=["member:b"], by=a)
    proposed = chain.submit(
        Operation(propose=Propose(ground=ground(chain), **removing("e"))), by=[a]
    )
    vote = voting(chain, int(proposed.events[0].subject), approve=True)
    approve = operations.approve(approval.number, approval.hash)
    results = chain.append(
        *[chain.sign(vote, by=[who]) for who in (b, c)], chain.sign(approve, by=[b])
    )
    assert [each.outcome for each in results] == ["COMMITTED", "COMMITTED", "APPROVAL_OUTDATED"]
