"""A seeded walk across features, which compares the members' answers with a model after each step.

`model` and `alarm_model` say what the manual promises, `steps` acts, and `comparing` asks.
TWINLEDGER_WALKS=100-199 runs those seeds.
"""

import ast
import os
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest

from tests.integration.features.companies import Companies
from tests.integration.features.comparing import Comparison
from tests.integration.features.steps import Steps
from tests.support.lengths import endurance, only_full

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")

SHORT = (
    *("record_public", "correct", "record_private", "hand_over", "record_late", "correct"),
    *("export_and_import", "seal", "migrate", "unshare", "restart_mirror", "change_rule"),
    *("erase", "share", "make_model_private", "sell", "record_private", "prune"),
    *("restart_node", "remove_member"),
)
SHORT_SEED = 120
"""With it each step meets what earlier ones have left, so tests/mutants/features.py can use it."""
KINDS = sorted({*SHORT})
FURTHER = {
    "record_public": 2,
    "record_private": 6,
    "record_late": 4,
    "correct": 5,
    "change_rule": 2,
    "share": 2,
    "hand_over": 3,
    "sell": 1,
    "unshare": 1,
    "seal": 1,
    "migrate": 1,
}
"""The weights of the steps that a walk takes besides one of each kind."""
COMPARED = (
    *("samples of nodes", "samples of mirrors", "gaps", "pruned reads", "imported samples"),
    *("public alarms", "private alarms", "corrected alarms", "private values in files"),
    *("excursions in evidence", "evidence in part", "evidence by the command"),
)


def walk(folder, seed, plan, focus=4):
    """Returns how often each kind of step took effect, and how much was compared."""
    plan, log, taken = [*plan], [], Counter()
    with ExitStack() as stack:
        steps = Steps(Companies(folder, stack), Random(seed), focus)
        comparison = Comparison(steps)
        try:
            for kind in plan:
                log.append(f"{steps.clock(steps.now_us)} {steps.doing}")
                steps.pass_time()
                steps.doing, comparison.asking = f"(no case for {kind})", "the step itself"
                if getattr(steps if hasattr(steps, kind) else comparison, kind)():
                    taken[kind] += 1
                    comparison.follow()
                    comparison.compare()
                elif not taken[kind] and plan.count(kind) < 4:
                    plan.append(kind)
            kind = "the last comparison"
            comparison.follow()
            comparison.compare(everything=True)
        except BaseException as error:
            where = f"step {len(log)}, {kind}: {comparison.asking}"
            head = f"Seed {seed} fails at {where}. Day 0 begins at {steps.start_us}."
            error.add_note("\n".join([head, *log, f"{steps.clock(steps.now_us)} {steps.doing}"]))
            raise
    return taken + comparison.counts


def plan_of(seed):
    chance = Random(f"plan {seed}")
    plan = [*KINDS, *chance.choices([*FURTHER], [*FURTHER.values()], k=12)]
    chance.shuffle(plan)
    return [*chance.choices(["record_public", "record_private"], k=2), "record_private", *plan]


def _seeds():
    if chosen := os.environ.get("TWINLEDGER_WALKS"):
        first, _, last = chosen.partition("-")
        return range(int(first), int(last or first) + 1)
    return only_full(range(endurance(full=4, soak=500)))


@pytest.mark.timeout(900)
def test_a_short_walk_takes_every_kind_of_step_and_compares_every_kind_of_answer(tmp_path):
    counts = walk(tmp_path, SHORT_SEED, SHORT, focus=1_000)
    assert [it for it in (*KINDS, *COMPARED) if not counts[it]] == []


@pytest.mark.parametrize("seed", _seeds())
def test_any_walk_gives_each_member_the_answers_of_the_model(tmp_path, seed):
    counts = walk(tmp_path, seed, plan_of(seed))
    assert sum(not counts[it] for it in KINDS) <= 4
    assert counts["samples of mirrors"]
    assert counts["private values in files"]


@pytest.mark.parametrize("name", ["model.py", "alarm_model.py"])
def test_the_model_shares_no_code_with_the_product(name):
    nodes = [*ast.walk(ast.parse(Path(__file__).with_name(name).read_text()))]
    imported = {it.module for it in nodes if isinstance(it, ast.ImportFrom)}
    imported |= {each.name for it in nodes if isinstance(it, ast.Import) for each in it.names}
    assert imported <= {"dataclasses", "itertools", "typing", "tests.integration.features.model"}
