"""An approver is told when the words for an operation leave something out."""

import pytest

from twinledger.cli.shell.asking.rendering import operation_lines
from twinledger.client import Timestamp
from twinledger.client import operations as op

SAMPLE = Timestamp(1_773_388_800_000_000), 1.0


@pytest.mark.parametrize(
    ("operation", "is_shortened"),
    [
        (op.update_twin("a", set={"p": "a list of 3 parts"}), False),
        (op.update_twin("a", set={"p": ["x" * 2_000]}), True),
        (op.update_twin("a", set={"p": {"q": [1]}}), True),
        (op.update_twin("a", set={"p": b"x"}), True),
        (op.record("a", {"p": [SAMPLE], "q": [SAMPLE]}), False),
        (op.record("a", {"p": [SAMPLE, SAMPLE]}), True),
    ],
)
def test_the_values_decide_and_not_their_words(operation, is_shortened):
    assert ("--full" in "".join(operation_lines([operation], full=False))) == is_shortened
