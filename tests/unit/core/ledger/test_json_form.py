"""The JSON dialect: every message survives it, records follow it, and faults are located."""

import json
import pkgutil
from dataclasses import dataclass
from enum import IntEnum, IntFlag, StrEnum
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

import twinledger.v1
from tests.support.ledger.refusals import refused
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import MAX_DEPTH, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.wire import is_repeated
from twinledger.v1 import access_pb2, operation_pb2, transaction_pb2

MODULES = [
    import_module(f"twinledger.v1.{each.name}")
    for each in pkgutil.iter_modules(twinledger.v1.__path__)
    if each.name.endswith("_pb2")
]
MESSAGE_TYPES = [
    getattr(module, name) for module in MODULES for name in module.DESCRIPTOR.message_types_by_name
]
SAMPLES = {
    FieldDescriptor.TYPE_BOOL: True,
    FieldDescriptor.TYPE_STRING: "é",
    FieldDescriptor.TYPE_BYTES: b"\x00\xff",
    FieldDescriptor.TYPE_UINT64: 2**64 - 1,
    FieldDescriptor.TYPE_INT64: -(2**63),
}


def fill(message: Any, choice: int) -> None:
    """Sets every field; `choice` selects the member of each oneof."""
    if message.DESCRIPTOR.name == "Value":
        message.bytes_value = b"\xff"
        return
    message.SetInParent()
    for field in message.DESCRIPTOR.fields:
        members = field.containing_oneof.fields if field.containing_oneof else [field]
        if field != members[choice % len(members)]:
            continue
        target = getattr(message, field.name)
        if field.message_type == message.DESCRIPTOR:  # an expression's arguments
            target.add(call="now")
        elif field.full_name == "twinledger.v1.AskApproval.operations":
            fill(target.add(), 0)
        elif field.message_type and field.message_type.GetOptions().map_entry:
            target["twin"] = "é"
        elif field.message_type:
            fill(target.add() if is_repeated(field) else target, choice)
        elif is_repeated(field):
            target.append(SAMPLES.get(field.type, 1))
        else:
            setattr(message, field.name, SAMPLES.get(field.type, 1))


def through_json(message: Message) -> Message:
    text = json.dumps(json_form.to_json(message))
    return json_form.message_from_json(type(message), json_form.parse(text))


@pytest.mark.parametrize("message_type", MESSAGE_TYPES, ids=lambda each: each.__name__)
def test_every_message_of_the_contract_comes_back_as_it_was(message_type: Any) -> None:
    for choice in range(len(operation_pb2.Operation.DESCRIPTOR.fields)):
        message = message_type()
        fill(message, choice)
        assert through_json(message) == message


def test_an_enum_value_without_a_name_is_kept_as_its_number() -> None:
    rule = access_pb2.AccessRule(effect=access_pb2.Effect.ValueType(9))
    assert json_form.to_json(rule) == {"effect": 9}
    assert through_json(rule) == rule


def test_an_operation_is_written_flat_under_the_name_of_its_kind() -> None:
    operation = operation_pb2.Operation()
    operation.retire_twin.twin_id, operation.retire_twin.expected_version = "pump-7", 0
    expected = {"operation": "retire", "twin": "pump-7", "expected_version": 0}
    assert json_form.to_json(operation) == expected


def test_a_withheld_operation_has_no_kind() -> None:
    assert json_form.to_json(operation_pb2.Operation()) == {"operation": None}


def test_null_means_absent_except_as_a_value() -> None:
    content = {"path": "a", "section": None, "set": None}
    change = json_form.message_from_json(operation_pb2.PropertyChange, content)
    assert json_form.to_json(change) == {"path": "a", "set": None}


class Colour(IntEnum):
    DARK_RED = 1


class Phase(StrEnum):
    FIRST = "pre-vote"


class Right(IntFlag):
    READ = 1
    WRITE = 2


class OwnForm:
    def to_json(self) -> bytes:
        return b"\x01"


@dataclass
class Record:
    twin_id: str
    digest: bytes
    parts: tuple[Any, ...]
    absent: None = None
    _private: int = 0


def test_a_record_is_written_by_the_rules_of_messages() -> None:
    parts = (Colour.DARK_RED, Phase.FIRST, Right(3), Path("a/b"), Timestamp(5), {1: OwnForm()})
    written = json_form.to_json(Record("pump-7", b"\xab", parts))
    assert written == {
        "twin": "pump-7",
        "digest": "ab",
        "parts": ["dark_red", "pre-vote", ["read", "write"], "a/b", {"$time_us": 5}, {"1": "01"}],
        "absent": None,
    }
    assert json_form.to_json(written) == written


def test_fields_of_a_record_can_be_left_out_replaced_and_added() -> None:
    record = Record("pump-7", b"", ())
    written = json_form.record_to_json(record, without=("digest", "absent"), parts=1, more=b"\x02")
    assert written == {"twin": "pump-7", "parts": 1, "more": "02"}


def test_an_object_without_a_form_is_a_fault_of_the_program() -> None:
    with pytest.raises(TypeError, match="object has no JSON form"):
        json_form.to_json(object())


def update(**change: Any) -> dict[str, Any]:
    return {"operations": [{"operation": "update", "changes": [{}, change]}]}


CHANGE = "operations[0].changes[1]"


@pytest.mark.parametrize(
    ("content", "code", "path"),
    [
        ({"salt": "zz"}, Code.BAD_REQUEST, "salt"),
        ({"authors": {}}, Code.BAD_REQUEST, "authors"),
        ({"authors": [None]}, Code.BAD_REQUEST, "authors[0]"),
        ({"authors": [{"suite": 2**32}]}, Code.BAD_REQUEST, "authors[0].suite"),
        ({"authors": [{"suite": 1.0}]}, Code.BAD_REQUEST, "authors[0].suite"),
        ({"\x1b": 1}, Code.BAD_REQUEST, "\\u001b"),
        ({"operations": [{}]}, Code.UNKNOWN_OPERATION, "operations[0].operation"),
        (update(section="left"), Code.BAD_REQUEST, f"{CHANGE}.section"),
        (update(delete=1), Code.BAD_REQUEST, f"{CHANGE}.delete"),
        (update(set=1, delete=True), Code.BAD_REQUEST, f"{CHANGE}.delete"),
        (update(set={"a": [float("inf")]}), Code.NOT_FINITE, f"{CHANGE}.set.a[0]"),
        (update(set=[{"$time_us": 2**63}]), Code.BAD_VALUE, f"{CHANGE}.set[0]"),
        (update(set="\ud800"), Code.BAD_VALUE, f"{CHANGE}.set"),
    ],
)
def test_a_fault_is_named_by_its_path(content: Any, code: Code, path: str) -> None:
    with refused(code) as raised:
        json_form.message_from_json(transaction_pb2.TransactionBody, content)
    assert raised.value.detail.startswith(f"{path}: ")


def test_the_depth_of_a_value_is_bounded() -> None:
    deepest = json_form.parse("[" * MAX_DEPTH + "]" * MAX_DEPTH)
    assert json_form.value_from_json(deepest) == deepest
    with pytest.raises(LedgerError, match="VALUE_TOO_DEEP"):
        json_form.value_from_json([deepest])


def test_the_depth_of_messages_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_form, "MAX_MESSAGE_DEPTH", 3)
    with pytest.raises(LedgerError, match="VALUE_TOO_DEEP"):
        json_form.message_from_json(transaction_pb2.TransactionBody, update())


def test_the_size_of_the_text_is_bounded() -> None:
    with pytest.raises(LedgerError, match="TOO_LARGE"):
        json_form.parse("1" + " " * json_form.MAX_CHARACTERS)
