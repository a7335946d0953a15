"""Rows are counted once each, and repeated ones lose no quantity."""

import pytest

from tests.support.bulk.tables import read
from tests.support.ledger.refusals import refused
from twinledger.bulk.importing.accounts import Accounts
from twinledger.bulk.records import Fate
from twinledger.bulk.tables.row_counts import SampleRows
from twinledger.bulk.tables.table import Block, Table
from twinledger.client import ImportAccount
from twinledger.core.ledger.errors import Code


def test_a_line_of_many_readings_is_one_row_and_a_footer_is_listed():
    rows, accounts = SampleRows(Table("a.csv", [], list)), Accounts()
    last = Block([3, 4, 4], [], remarks=[((5, ["End"]), "footers")])
    for block, faults in ((Block([2, 2, 3], []), [0]), (last, [0, 1, 2])):
        for each in rows.count(block, 1, dict.fromkeys(faults, Fate.REFUSED)):
            accounts.add(*each)
    assert accounts.totals()["rows"] == ImportAccount(4, with_data=2, left_out=1, refused=1)
    assert str(accounts.totals()["readings"]) == "2 refused + 2 not accounted for"
    assert [*map(str, accounts.listed(Fate.LEFT_OUT))] == ["1 x footers (a.csv, line 5)"]


@pytest.mark.parametrize(("option", "total"), [("Menge", 0.3), ("none", 0.1)])
def test_a_repeated_quantity_stops_until_it_is_added_up_or_counted_once(tmp_path, option, total):
    text = "Part,Menge\n" + "glue,0.1\n" * 3
    with refused(Code.FILE_AMBIGUOUS, "line 3: 'glue' repeats line 2"):
        read(tmp_path, text, id="Part")
    assert read(tmp_path, text, id="Part", sum=option).twins["glue"].reported == {"Menge": total}


def test_words_are_not_added_up(tmp_path):
    with refused(Code.BAD_REQUEST, "--sum cannot add"):
        read(tmp_path, "Part,Qty\nglue,some\nglue,more\n", id="Part", sum="Qty")
