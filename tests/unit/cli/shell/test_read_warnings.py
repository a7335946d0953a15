"""The warning that members' nodes keep what an operation hides."""

from twinledger.cli.shell.rendering import read_warnings
from twinledger.client import Effect, Permission
from twinledger.client import operations as op
from twinledger.core.twins.operations.registry import KINDS

RESTRICTING = [
    op.put_rule("a", op.rule("member:b", [Permission.READ], effect=Effect.REVOKE)),
    op.delete_rule("a", "member:b"),
    op.transfer_twin("a", "b"),
    op.put_fleet_rule("Pump", op.rule("member:b", [Permission.READ], effect=Effect.REVOKE)),
    op.delete_fleet_rule("Pump", "member:b"),
]
"""One that takes away the right to read, of each kind that can."""
NEVER_RESTRICTING = {
    *("create_twin", "update_twin", "migrate_twin", "retire_twin", "relate", "unrelate"),
    *("record", "send_command", "answer_command", "raise_event", "register_model"),
    *("put_sign_off", "delete_sign_off", "add_rule", "accept_rule", "disable_rule"),
    # Only holders have content, and they are asked to destroy it.
    *("put_content", "share_content", "erase_content"),
    *("bind_series", "unshare_series", "erase_series"),
    *("set_private_model", "commit_segment", "seal_day", "answer_seal"),
    # These end a key or a membership, and hide no twin from a member that stays.
    *("admit_identity", "revoke_identity", "rotate_key"),
    *("propose", "vote", "withdraw", "update_node", "replace_node", "submit_evidence"),
    *("recount_samples", "correct_samples", "ask_approval", "approve", "decline"),
    *("trigger_rule", "end_rule", "close_alarm"),
    # A custodian's right to read is only for its leg, and nobody takes it for secrecy.
    *("hand_over", "report_custody"),
}


def test_every_operation_warns_or_is_known_to_take_away_no_right_to_read():
    """A new one belongs in one of the two lists: docs/architecture/extending.md, step 5."""
    assert all(read_warnings([each]) for each in RESTRICTING)
    assert KINDS.keys() - {each.WhichOneof("kind") for each in RESTRICTING} == NEVER_RESTRICTING
