"""Every node must produce the same bytes, whatever its memory looks like."""

import os
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.conftest import require_compiled
from tests.support.execution.chain import MAKER, UTILITY, Chain, MemoryState
from tests.support.ledger.wire import (
    create,
    delete,
    increment,
    relate,
    retire,
    set_,
    unrelate,
    update,
)
from tests.support.lengths import endurance
from tests.support.reference.naive import naive_whole_root
from twinledger.core.ledger.receipt import EventKind
from twinledger.v1.operation_pb2 import Operation

ROOT = Path(__file__).resolve().parents[4]
SURROUNDINGS = (
    {"PYTHONHASHSEED": "1", "LC_ALL": "C.UTF-8", "TZ": "UTC", "TWINLEDGER_INTERPRETED": "1"},
    {"PYTHONHASHSEED": "4711", "LC_ALL": "C", "PYTHONUTF8": "0", "TZ": "NPT-5:45"},
)
"""The two locales that every machine has; the second makes ASCII the default encoding."""
MANY = endurance(full=10_000, soak=1_000_000)

twin_ids = st.sampled_from(["a", "b", "c"])
paths = st.sampled_from(["x", "x/y", "x/y/z", "w"])
numbers = st.integers(-(2**63), 2**63 - 1) | st.floats(allow_nan=False, allow_infinity=False)
set_values = numbers | st.none() | st.dictionaries(st.sampled_from("pqr"), numbers, max_size=3)
changes = (
    st.builds(set_, paths, set_values)
    | st.builds(delete, paths)
    | st.builds(increment, paths, numbers)
)
operations = (
    st.builds(create, twin_ids)
    | st.builds(update, twin_ids, changes, changes)
    | st.builds(relate, twin_ids, st.just("feeds"), twin_ids)
    | st.builds(unrelate, twin_ids, st.just("feeds"), twin_ids)
    | st.builds(retire, twin_ids)
)
transactions = st.lists(operations, min_size=1, max_size=4)
blocks = st.lists(st.lists(transactions, max_size=4), min_size=1, max_size=3)


def run(history: list[list[list[Operation]]], state: MemoryState | None = None) -> Chain:
    chain = Chain()
    if state is not None:
        state.leaves = dict(reversed(chain.state.leaves.items()))
        state.pages = chain.state.pages
        chain.state = state
    for block in history:
        authors = [UTILITY, MAKER]
        chain.append(*[chain.sign(*ops, by=[authors[len(ops) % 2]]) for ops in block])
    return chain


@given(blocks)
@settings(max_examples=settings().max_examples // 3)
def test_the_same_blocks_have_the_same_headers_in_any_memory(history: list[list[list[Operation]]]):
    one, other = run(history), run(history, MemoryState())
    assert one.newest == other.newest
    assert list(one.newest.writes) == list(other.newest.writes)
    assert one.state.leaves == other.state.leaves
    assert one.newest.header.state_root == naive_whole_root(one.state.leaves)


@given(transactions, transactions)
@settings(max_examples=settings().max_examples // 4)
def test_a_rejected_transaction_leaves_no_trace_in_the_state(
    good: list[Operation], bad: list[Operation]
):
    failing = [*bad, update("nobody", set_("x", 1))]
    with_it, without_it = run([[good], [failing]]), run([[good], []])
    assert with_it.state.leaves == without_it.state.leaves
    assert with_it.newest.header.state_root == without_it.newest.header.state_root


@pytest.mark.slow
@pytest.mark.parametrize(
    "transactions",
    [400, pytest.param(MANY, marks=[pytest.mark.full, pytest.mark.timeout(14_400)])],
    ids=["some", "many"],
)
def test_blocks_have_the_same_results_in_both_forms_under_any_hash_seed_and_locale(
    transactions: int,
):
    first, second = [fuzzed(transactions, each) for each in SURROUNDINGS]
    with first, second:
        results = [run.communicate() for run in (first, second)]
    assert [first.returncode, second.returncode] == [0, 0], results
    forms, digests = zip(*[output.split("\n", 1) for output, _ in results], strict=True)
    assert (digests[0], results[0][1]) == (digests[1], results[1][1])
    of_twins = list(takewhile(lambda kind: kind is not EventKind.IDENTITY_ADMITTED, EventKind))
    others = {"PROPOSAL_PASSED", "SAMPLES_CORRECTED", "FLEET_RULES_CHANGED", "APPROVAL_EXECUTED"}
    others |= {"RULE_TRIGGERED", "ALARM_CLOSED"}
    assert not {*of_twins, *others} - set(digests[0].split())
    assert forms[0].startswith("interpreted")
    require_compiled(forms[1])


def fuzzed(transactions: int, surroundings: dict[str, str]) -> subprocess.Popen[str]:
    path = os.pathsep.join(str(ROOT / part) for part in ("node", "consensus", "proto", "."))
    return subprocess.Popen(
        [sys.executable, "-m", "tests.support.execution.fuzzing", "0", str(transactions)],
        env={**os.environ, **surroundings, "PYTHONPATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
