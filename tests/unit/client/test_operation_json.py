"""Operations as JSON: every kind there and back, and every mistake named."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, Chain
from tests.support.execution.protocol_2 import upgraded
from tests.support.ledger.refusals import refused
from tests.support.twins.every_operation import EVERY_KIND
from twinledger.client import Code, LedgerError, Operation, operations
from twinledger.core.ledger.json_form import parse, to_json
from twinledger.core.ledger.limits import Limits
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.registry import KINDS, read_operation


@pytest.mark.parametrize("operation", EVERY_KIND, ids=lambda each: each.WhichOneof("kind"))
def test_an_operation_comes_back_from_json_as_it_was(operation: Operation) -> None:
    assert operations.from_json(to_json(operation)) == operation


def test_every_kind_of_the_contract_is_covered() -> None:
    kinds = {field.name for field in Operation.DESCRIPTOR.oneofs_by_name["kind"].fields}
    assert {operation.WhichOneof("kind") for operation in EVERY_KIND} == kinds


@pytest.mark.parametrize("operation", EVERY_KIND)
def test_no_operation_changes_a_twin_of_another_member_without_a_grant(operation) -> None:
    kind = operation.WhichOneof("kind")
    if isinstance(KINDS[kind], TwinOperationKind) and kind != "create_twin":
        chain = upgraded(Chain(), 3)
        chain.submit(*map(operations.create_twin, ("pump-7", "pump-8", "tank-1")))
        assert chain.outcome(operation, by=[MAKER]) == "ACCESS_DENIED"


def test_the_short_forms_stand_for_changes() -> None:
    content = {
        "operation": "update",
        "twin": "pump-7",
        "set": {"flow": 13.0},
        "delete": ["note"],
        "increment": {"starts": 1},
        "desired": {"flow": 15.0},
        "changes": [{"path": "last", "section": "reported", "set": None}],
    }
    last = operations.set_property("last", None)
    assert operations.from_json(content) == operations.update_twin(
        "pump-7",
        [last],
        set={"flow": 13.0},
        desired={"flow": 15.0},
        delete=["note"],
        increment={"starts": 1},
    )


UPDATE: dict[str, Any] = {"operation": "update", "twin": "pump-7"}


@pytest.mark.parametrize(
    ("content", "code"),
    [
        ("text", Code.BAD_REQUEST),
        (["list"], Code.BAD_REQUEST),
        ({}, Code.UNKNOWN_OPERATION),
        ({"operation": "explode"}, Code.UNKNOWN_OPERATION),
        ({"operation": ["create"]}, Code.UNKNOWN_OPERATION),
        ({"operation": "create", "twin": 7}, Code.BAD_REQUEST),
        ({"operation": "create", "twin": "a", "colour": "red"}, Code.BAD_REQUEST),
        ({"operation": "create", "twin": "\ud800"}, Code.BAD_REQUEST),
        ({**UPDATE, "expected_version": True}, Code.BAD_REQUEST),
        ({**UPDATE, "expected_version": -1}, Code.BAD_REQUEST),
        ({**UPDATE, "expected_version": 2**64}, Code.BAD_REQUEST),
        ({**UPDATE, "observed_at_us": 1.5}, Code.BAD_REQUEST),
        ({"operation": "retire", "twin": "a", "set": {"a": 1}}, Code.BAD_REQUEST),
        ({**UPDATE, "set": [1]}, Code.BAD_REQUEST),
        ({**UPDATE, "delete": [1]}, Code.BAD_REQUEST),
        ({**UPDATE, "changes": [{"path": "a", "set": 1, "delete": True}]}, Code.BAD_REQUEST),
        ({**UPDATE, "changes": [{"path": "a", "section": "side", "set": 1}]}, Code.BAD_REQUEST),
        ({**UPDATE, "changes": ["a"]}, Code.BAD_REQUEST),
        ({**UPDATE, "set": {"a": {"$bytes": 1}}}, Code.BAD_VALUE),
        ({**UPDATE, "set": {"a": 2**63}}, Code.BAD_VALUE),
        (
            {"operation": "admit", "identity": "a/b", "public_key": "zz", "role": "device"},
            Code.BAD_REQUEST,
        ),
        (
            {"operation": "admit", "identity": "a/b", "public_key": "", "role": "king"},
            Code.BAD_REQUEST,
        ),
    ],
)
def test_a_mistake_has_a_code(content: Any, code: Code) -> None:
    with refused(code):
        operations.from_json(content)


@pytest.mark.parametrize(
    ("content", "code"),
    [
        ({"operation": "create"}, Code.BAD_TWIN_ID),
        ({**UPDATE, "changes": [{"set": 1}]}, Code.BAD_PATH),
        ({**UPDATE, "changes": [{"path": "a", "delete": False}]}, Code.BAD_CHANGE),
    ],
)
def test_an_incomplete_operation_is_refused_by_the_ledger(content: Any, code: Code) -> None:
    operation = operations.from_json(content)
    with refused(code):
        read_operation(operation, Limits())


def test_a_fault_in_a_shorthand_is_named_by_its_path() -> None:
    with pytest.raises(LedgerError, match=r"\[1\]\.set\.flow\[0\]: "):
        operations.from_json({**UPDATE, "set": {"flow": [{"$bytes": 1}]}}, "[1]")


def test_no_operation_has_a_field_that_its_json_form_reserves() -> None:
    reserved = {"operation", "set", "delete", "increment", "desired"}
    for kind in Operation.DESCRIPTOR.fields:
        assert kind.message_type is not None
        assert not reserved & set(kind.message_type.fields_by_name)


def test_the_documented_examples_are_valid_operations() -> None:
    page = (Path(__file__).parents[3] / "docs" / "json.md").read_text(encoding="utf-8")
    examples = [line for line in page.splitlines() if line.startswith('{"operation"')]
    assert examples
    for line in examples:
        read_operation(operations.from_json(parse(line)), Limits())


def test_the_page_has_an_example_of_each_operation_on_samples_commands_and_models() -> None:
    page = (Path(__file__).parents[3] / "docs" / "json.md").read_text(encoding="utf-8")
    for kind in ("record", "send_command", "answer_command", "migrate"):
        assert f'\n{{"operation": "{kind}", ' in page
