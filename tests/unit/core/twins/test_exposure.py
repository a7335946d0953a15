"""Every operation that carries a property's value is screened, by nodes and by clients."""

from google.protobuf.descriptor import Descriptor

from tests.support.twins.every_operation import EVERY_KIND
from twinledger.client.operations import ask_approval, retire_twin, set_property, update_twin
from twinledger.client.sending.disclosure import PlainValues
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.twins.operations.exposure import (
    CARRIERS,
    PutPaths,
    kept_out,
    kept_out_operation,
    plain_values,
)
from twinledger.core.twins.operations.registry import KINDS, read_operation
from twinledger.v1.operation_pb2 import MigrateTwin, Operation, PropertyChange

WITHOUT_PROPERTY_VALUES = {
    *("relate", "unrelate", "retire_twin", "transfer_twin", "register_model"),
    *("record", "send_command", "answer_command", "raise_event"),
    *("put_content", "share_content", "erase_content"),
    *("bind_series", "unshare_series", "erase_series"),
    *("set_private_model", "commit_segment", "seal_day", "answer_seal"),
    *("admit_identity", "revoke_identity", "rotate_key"),
    *("propose", "vote", "withdraw", "update_node", "replace_node", "submit_evidence"),
    *("put_access_rule", "delete_access_rule", "put_sign_off", "delete_sign_off"),
    *("add_rule", "accept_rule", "disable_rule"),
    *("recount_samples", "correct_samples", "put_fleet_rule", "delete_fleet_rule"),
    *("approve", "decline", "close_alarm", "trigger_rule", "end_rule"),
    *("hand_over", "report_custody"),
}
"""Samples, requests and events have values too, but none of them can be private."""


def messages_within(message: Descriptor, seen: set[Descriptor]) -> set[Descriptor]:
    for field in message.fields:
        if field.message_type is not None and field.message_type not in seen:
            seen.add(field.message_type)
            messages_within(field.message_type, seen)
    return seen


def test_every_operation_is_a_carrier_of_property_values_or_known_to_be_none():
    """A new one belongs in CARRIERS, or here: docs/architecture/extending.md, step 8."""
    others = {name: kind.message for name, kind in KINDS.items() if kind.message not in CARRIERS}
    del others["ask_approval"]  # its values are those of the operations in it
    assert others.keys() == WITHOUT_PROPERTY_VALUES
    for name, message in others.items():
        assert PropertyChange.DESCRIPTOR not in messages_within(message.DESCRIPTOR, set()), name


def test_a_node_and_a_client_find_the_same_values_in_every_carrier():
    carrying = set()
    migration = MigrateTwin(twin_id="a", changes=[set_property("x", 1)])
    for operation in [*EVERY_KIND, Operation(migrate_twin=migration)]:
        message = type(getattr(operation, operation.WhichOneof("kind") or ""))
        if message in CARRIERS:
            values = plain_values([read_operation(operation, DEFAULT_LIMITS)])
            paths = {(each.twin_id, each.change.rule_path) for each in values}
            of_client = PlainValues([operation]).paths
            assert paths == {(twin, path.removesuffix("/$x")) for twin, path in of_client}
            carrying |= {message} if paths else set()
    assert carrying == CARRIERS


def test_the_values_in_an_approval_are_those_of_its_operations():
    inner = [retire_twin("a"), update_twin("b", set={"x": 1})]
    operations = [retire_twin("c"), retire_twin("d"), ask_approval(inner, ["member:m"], "why")]
    [value] = plain_values([read_operation(each, DEFAULT_LIMITS) for each in operations])
    assert (value.operation, value.twin_id, value.change.rule_path) == (2, "b", "reported/x")


def test_a_put_meets_the_paths_at_above_and_below_it_in_its_own_twin():
    puts = PutPaths([("a", "reported/x/y")])
    assert all(puts.meets("a", f"reported/{path}") for path in ("x", "x/y", "x/y/z"))
    assert not any(puts.meets("a", path) for path in ("reported/x/yy", "desired/x/y"))
    assert not puts.meets("b", "reported/x/y")


def test_a_client_tells_the_refusal_from_others_with_the_same_code():
    assert kept_out_operation(kept_out(Code.WRONG_TYPE, 12, "x of a")) == 12
    assert kept_out_operation(LedgerError(Code.WRONG_TYPE, "in operation 12")) is None
