"""One classifier of samples serves the import and `twin record`."""

import pytest

from twinledger.bulk.importing.samples.classifying import Dialect, classify
from twinledger.client.reading.series.corrected_hours import FormerSamples, sample_identity

REPLACED, WITHDRAWN = 8, 9
FORMER = FormerSamples(
    frozenset(sample_identity(0, each) for each in (REPLACED, WITHDRAWN)),
    frozenset({sample_identity(0, WITHDRAWN)}),
)


def verdicts(file, ledger, *, corrects=False, may_undo=False, **options):
    given = [0] * len(file), file, [(0, each) for each in ledger], FORMER, Dialect(float, **options)
    lacking, clashes = classify(*given, corrects=corrects, may_undo=may_undo)
    return " ".join(clashes[it][0].name.lower() if it in clashes else "new" for it in lacking)


@pytest.mark.parametrize(
    ("file", "ledger", "option", "without", "with_it"),
    [
        ([1], [1], "corrects", "", ""),
        ([1, 1], [1], "corrects", "new", "new"),
        ([1], [2], "corrects", "differs", "corrects"),
        ([1], [2, 2], "corrects", "differs", "unclear"),
        ([1, 3], [2], "corrects", "differs differs", "unclear unclear"),
        ([REPLACED], [2], "corrects", "undoes", "undoes"),
        ([REPLACED], [2], "may_undo", "undoes", "differs"),
        ([WITHDRAWN], [], "replaced_may_return", "withdrawn", "withdrawn"),
        ([REPLACED, 2], [2], "replaced_may_return", "replaced", "new"),
        ([1, 2], [1], "one_value_a_time", "new", "in_file"),
        ([1, 2], [1, 1], "surplus_conflicts", "new", "differs"),
    ],
)
def test_each_option_changes_only_its_own_case(file, ledger, option, without, with_it):
    assert (verdicts(file, ledger), verdicts(file, ledger, **{option: True})) == (without, with_it)
