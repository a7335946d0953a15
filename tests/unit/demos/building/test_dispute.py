"""The adjudicator's reading of a proven history."""

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.demos.building.dispute import contractor_pays_by_proof

DESIGN = {"changes": [{"section": "desired", "path": "depth", "set": 200}]}
REVISION = {"changes": [{"section": "desired", "path": "depth", "set": 240}]}
ORDER = {"changes": [{"path": "orderedDepth", "set": 200}]}


def history(*operations):
    updates = [{"version": n, "operation": each} for n, each in enumerate(operations, start=1)]
    return {"twin": {"id": "girder-1"}, "updates": updates}


def test_the_contractor_pays_only_if_the_revision_came_before_its_order():
    assert contractor_pays_by_proof("girder-1", history(DESIGN, REVISION, ORDER))
    assert not contractor_pays_by_proof("girder-1", history(DESIGN, ORDER, REVISION))


@pytest.mark.parametrize(
    ("girder", "facts", "reason"),
    [
        ("girder-1", history(DESIGN, None, ORDER), "leaves out update 2"),
        ("girder-1", history(DESIGN), "shows no order"),
        ("girder-5", history(DESIGN, ORDER), "not about girder-5"),
    ],
)
def test_a_valid_proof_that_hides_the_revision_or_misses_the_point_decides_nothing(
    girder, facts, reason
):
    with pytest.raises(LedgerError, match=reason):
        contractor_pays_by_proof(girder, facts)
