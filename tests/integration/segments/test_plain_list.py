"""Late samples, corrections, changes of readers and sales, read through nodes alone."""

import pytest

from tests.integration.segments.plain_list import UNWARNED, History
from tests.support.lengths import seeds
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def members():
    with TestLedger(["plant", "maker", "rival"], protocol=3) as ledger:
        names = ledger.members
        yield {it: ledger.client(it) for it in names}, {it: ledger.identity(it) for it in names}


@UNWARNED
@pytest.mark.parametrize("seed", seeds(1, 12))
def test_any_history_gives_each_member_the_answers_of_a_plain_list(members, seed):
    history = History(*members, seed)
    for _ in range(2):
        for _ in range(10):
            history.step()
        for member in history.clients:
            history.check(member)
