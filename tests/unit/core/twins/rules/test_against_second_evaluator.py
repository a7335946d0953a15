"""The evaluator agrees with a second one, and with itself in its other form."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.conftest import require_compiled
from tests.support.lengths import endurance, only_full
from tests.support.reference import second_evaluator
from tests.unit.core.twins.rules.generated_expressions import NOW_US, cases, digest, outcome
from twinledger.compiled import FORM
from twinledger.core.ledger.canonical import encode
from twinledger.core.twins.rules.functions import FUNCTIONS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "count"),
    [
        (0, 5_000),
        *(
            pytest.param(seed, 100_000, marks=pytest.mark.full)
            for seed in range(1, endurance(full=2, soak=11))
        ),
    ],
)
def test_a_second_evaluator_has_the_same_results_and_steps(seed: int, count: int):
    kinds: Counter[str] = Counter()
    succeeded = set()
    for tree, twin, limit in cases(seed, count):
        kind, value, steps = outcome(tree, twin, limit)
        expected_kind, expected, expected_steps = second_evaluator.outcome(
            tree, twin, NOW_US, limit
        )
        assert (kind, steps) == (expected_kind, expected_steps), (tree, twin, value)
        kinds[kind] += 1
        if kind == "value":
            assert encode(value) == encode(expected), (tree, twin)
            succeeded.add(tree[0])
    assert kinds["value"] > count * 0.4
    assert min(kinds[kind] for kind in ("missing", "failed", "out of steps")) > count * 0.02
    assert set(FUNCTIONS) - succeeded == {"duration"}  # which is never a result


@pytest.mark.slow
@pytest.mark.parametrize("count", [2_000, *only_full([endurance(full=20_000, soak=100_000)])])
def test_compiled_and_interpreted_have_the_same_results_reasons_and_steps(count: int):
    require_compiled(FORM)
    root = Path(__file__).resolve().parents[5]
    path = os.pathsep.join(str(root / part) for part in ("node", "consensus", "proto", "."))
    output = subprocess.check_output(
        [sys.executable, "-m", "tests.unit.core.twins.rules.generated_expressions", str(count)],
        env={**os.environ, "PYTHONPATH": path, "TWINLEDGER_INTERPRETED": "1"},
        text=True,
    )
    assert output.startswith(f"{digest(count)} interpreted")
