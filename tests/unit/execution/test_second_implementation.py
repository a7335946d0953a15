"""Two implementations of execution derive the same headers: the ledger's and that of the page.

A failure names the seed, the block, the transaction and the keys of the state that differ.
"""

import json
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final

import pytest

from tests.support.execution.chain import (
    START_US,
    Chain,
    member,
    signer,
)
from tests.support.execution.hostile import (
    copied,
    founded,
    ground,
    ruling,
    voting,
)
from tests.support.execution.twin_traffic import (
    LIMITS,
    populated,
)
from tests.support.ledger.wire import create
from tests.support.lengths import endurance
from tests.support.reference.comparison import (
    NARROW,
    Both,
    run_a_busy_day,
    run_content,
    run_decisions,
    run_everything,
    run_migrations,
    run_models,
    run_twins,
)
from tests.support.reference.second_implementation import Ledger
from twinledger.consortium.files.genesis import Genesis, build
from twinledger.execution.step import genesis_block
from twinledger.v1.governance_pb2 import GrantNamespaces, Propose
from twinledger.v1.operation_pb2 import Operation

MANY_SEEDS: Final = range(2, endurance(full=16, soak=200))


def test_numbers_that_a_genesis_file_leaves_out_have_their_defaults():
    members = [member("a", 1_000)]
    content = json.loads(build("defaults", START_US, members))
    del content["rules"]
    content["limits"] = {"max_authors": 3}
    genesis = Genesis.parse((json.dumps(content) + "\n").encode())
    assert Ledger(genesis.raw).header == genesis_block(genesis).header.encode()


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
