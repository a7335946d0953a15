"""The faults of content reach the operator, without what they were about."""

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.replication.alarms import ALARM_S, ContentAlarms


def test_a_fault_is_logged_once_and_reported_until_it_has_not_recurred_for_a_while(caplog):
    now_s = [0.0]
    alarms = ContentAlarms(lambda: now_s[0])
    for now_s[0] in (0.0, ALARM_S - 1):
        alarms.refused(LedgerError(Code.CONTENT_QUOTA, "reported/price of pump"))
        alarms.refused(LedgerError(Code.NOT_A_READER))
    now_s[0] += ALARM_S - 1
    (warning,) = alarms.warnings()
    assert "quota" in warning
    assert "pump" not in warning
    assert [record.code for record in caplog.records] == ["CONTENT_QUOTA"]
    now_s[0] += 1
    assert alarms.warnings() == []


def test_only_counts_above_zero_are_reported():
    (warning,) = ContentAlarms(lost=2).warnings()
    assert warning.endswith("no remaining member has: 2.")
