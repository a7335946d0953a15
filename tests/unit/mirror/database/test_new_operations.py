"""`changes` is derived from operations, so it would silently lack what a new kind changes."""

from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.registry import KINDS

IN_CHANGES = {
    *("create_twin", "update_twin", "migrate_twin", "transfer_twin", "retire_twin"),
    *("relate", "unrelate"),
}
"""The kinds for which mirror/database/deriving/changes.py derives rows."""
NOT_IN_CHANGES = {
    "put_access_rule",
    "delete_access_rule",
    "put_sign_off",
    "delete_sign_off",
    *("record", "correct_samples"),
    "send_command",
    "answer_command",
    *("raise_event", "close_alarm", "end_rule"),
    *("put_content", "share_content", "erase_content"),
    *("bind_series", "unshare_series", "erase_series"),
    *("hand_over", "report_custody"),
}
"""The kinds that change no public property, no relationship and no field of the twin itself."""


def test_somebody_has_decided_for_each_operation_whether_it_has_rows_in_changes():
    of_twins = {name for name, kind in KINDS.items() if isinstance(kind, TwinOperationKind)}
    assert of_twins == IN_CHANGES | NOT_IN_CHANGES
