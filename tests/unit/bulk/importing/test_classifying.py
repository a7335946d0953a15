"""One classifier of samples serves the import and `twin record`."""

import pytest

from twinledger.bulk.importing.samples.classifying import FileKind, classify
from twinledger.client.reading.series.corrected_hours import FormerSamples, sample_identity

REPLACED, WITHDRAWN = 8, 9
FORMER = FormerSamples(
    frozenset(sample_identity(0, each) for each in (REPLACED, WITHDRAWN)),
    frozenset({sample_identity(0, WITHDRAWN)}),
)


def verdicts(file, ledger, kind=FileKind.SERIES, *, corrects=False, may_undo=False):
    given = [0] * len(file), file, [(0, each) for each in ledger], FORMER, kind
    lacking, clashes = classify(*given, comparison_key=float, corrects=corrects, may_undo=may_undo)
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
    ],
)
def test_each_option_changes_only_its_own_case(file, ledger, option, without, with_it):
    assert (verdicts(file, ledger), verdicts(file, ledger, **{option: True})) == (without, with_it)


@pytest.mark.parametrize(
    ("file", "ledger", "of_table", "of_series", "of_export"),
    [
        ([WITHDRAWN], [], "withdrawn", "withdrawn", "withdrawn"),
        ([REPLACED, 2], [2], "in_file", "replaced", "new"),
        ([1, 2], [1], "in_file", "new", "new"),
        ([1, 2], [1, 1], "differs", "differs", "differs"),
    ],
)
def test_the_kind_of_file_decides_on_a_second_value(file, ledger, of_table, of_series, of_export):
    assert [verdicts(file, ledger, kind) for kind in FileKind] == [of_table, of_series, of_export]
