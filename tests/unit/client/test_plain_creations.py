"""The foreseen cost of a creation is never below that of the operation that is sent."""

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from twinledger.bulk.importing.graph.creations import PlainCosts, plain_creation
from twinledger.client.sending.packing import Cost
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.limits import DEFAULT_LIMITS, Limits

PLAIN = st.one_of(
    st.booleans(),
    st.integers(-(2**63) + 1, 2**63 - 1),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(st.characters(categories=["L"])),
    st.integers(0, 20_000).map(lambda length: "x" * length),
)
PATHS = st.sampled_from(["a", "b/c", "b/d/e", "f" * 60 + "/" + "g" * 60])


@settings(derandomize=True, max_examples=200, deadline=None)
@given(st.dictionaries(PATHS, PLAIN | st.lists(PLAIN, max_size=5)), st.integers(1, 128))
def test_the_work_is_exact_and_the_size_is_enough(values, length):
    foreseen = PlainCosts(DEFAULT_LIMITS).of("t" * length, "Wall", values)
    real = Cost.of(plain_creation("t" * length, "Wall", values), DEFAULT_LIMITS)
    assert foreseen.work == real.work
    assert foreseen.size >= real.size


@pytest.mark.parametrize(
    "values",
    [
        {"a": math.nan},
        {"a": [math.inf]},
        {"a": 2**63},
        {"a": "\ud800"},
        {"a": Timestamp(1)},
        {"a": {"b": 1}},
        {"a": [[1]]},
        {"a": 1, "a/b": 2},
        {"site/lat": 151},
    ],
    ids=ascii,
)
def test_values_that_may_be_refused_or_doubted_get_no_foreseen_cost(values):
    assert PlainCosts(DEFAULT_LIMITS).of("t", "", values) is None


def test_a_list_gets_no_foreseen_cost_where_the_ledger_takes_none():
    assert PlainCosts(Limits(max_value_depth=0)).of("t", "", {"a": [1]}) is None
