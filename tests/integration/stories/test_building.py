"""The story `building`, on four real nodes."""

import pytest

from tests.integration.stories.playing import figures_of


@pytest.mark.parametrize(
    ("short", "early", "late"), [(True, 1, 1), pytest.param(False, 4, 2, marks=pytest.mark.full)]
)
def test_the_order_of_blocks_and_not_the_written_dates_decides_who_pays(
    tmp_path, short, early, late
):
    assert figures_of("building", tmp_path / "D", short=short) == {
        "elements in the shared model": 68,
        "IFC files that the contractor got intact": 3,
        "lone changes refused": 4,
        "girders that differ from the design": early + late,
        "contractor's fault, by the dates written down": early + late,
        "contractor's fault, by the ledger's order": late,
        "proven offline: the designers pay for": early,
        "proven offline: the contractor pays for": late,
        "revision A as the drawing at the first order": "accepted",
        "revision B as the drawing at the first order": "FILE_DIFFERS",
    }
