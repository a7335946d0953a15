"""Every client encodes every operation exactly as the ledger demands."""

from collections.abc import Iterator
from typing import Any

import pytest
from google.protobuf import message_factory
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from tests.integration.clients.site import Site, fails, messages
from tests.support.clients.drivers import Client, Driver
from tests.support.execution.ruling import adopted, definition
from tests.support.twins.every_operation import EVERY_KIND, SINCE_PROTOCOL_3
from twinledger.client import Identity, Operation, Role, SyncLedger
from twinledger.client import operations as op
from twinledger.v1.governance_pb2 import Propose
from twinledger.v1.operation_pb2 import AnswerCommand
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

OBSERVED_US = 1_700_000_000_000_000
FAILING = op.retire_twin("absent")
"""Ends each transaction, so that all languages meet the same state."""


def with_valid_key(operation: Operation) -> Operation:
    copy = Operation.FromString(operation.SerializeToString())
    if (kind := copy.WhichOneof("kind")) in ("admit_identity", "rotate_key"):
        message = getattr(copy, kind)
        identity = Identity.generate(message.identity)
        message.public_key = identity.public_key
        if message.HasField("endorsement"):
            message.key_proof = identity.key_proof
    return copy


CASES = [with_valid_key(each) for each in EVERY_KIND if each not in SINCE_PROTOCOL_3]
"""The others are sent in the tests of private series, whose ledger has protocol 3."""


def test_every_operation_and_every_kind_of_proposal_has_a_case():
    kinds = {each.WhichOneof("kind") for each in EVERY_KIND}
    assert kinds == {*Operation.DESCRIPTOR.fields_by_name}
    changes = {each.propose.WhichOneof("change") for each in EVERY_KIND if each.HasField("propose")}
    assert changes == {each.name for each in Propose.DESCRIPTOR.oneofs_by_name["change"].fields}


def signed_operations(signed: dict[str, str]) -> list[Operation]:
    """Returns the operations of a transaction whose body is in the canonical encoding."""
    raw = SignedTransaction.FromString(bytes.fromhex(signed["raw"])).body
    body = TransactionBody.FromString(raw)
    assert raw == body.SerializeToString(), body.operations
    return [*body.operations]


@pytest.fixture(scope="module")
def verdicts(site: Site) -> list[str]:
    """The ledger's verdict on each case, when the ledger's own code has encoded it."""
    return [site.node.outcome(site.node.transaction(each, FAILING)) for each in CASES]


@pytest.fixture
def client(site: Site, driver: Driver) -> Iterator[Client]:
    """The examples have times in 1970."""
    with site.connect(driver, allow_implausible=True) as client:
        yield client


def test_every_operation_is_executed_and_gets_the_same_verdict(client: Client, verdicts):
    signed = [client.call("sign", operations=messages(each, FAILING)) for each in CASES]
    assert [signed_operations(each) for each in signed] == [[each, FAILING] for each in CASES]
    answers = [client.begin("send", transaction=each["id"]) for each in signed]
    for answer, verdict in zip(answers, verdicts, strict=True):
        with fails(verdict, type="Rejected") as rejected:
            answer.result()
        assert rejected.value.height > 0 or "kept_out" in rejected.value.fields


_SCALARS = {
    FieldDescriptor.CPPTYPE_BOOL: (True, False),
    FieldDescriptor.CPPTYPE_DOUBLE: (-0.0, 0.0),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 0),
    FieldDescriptor.CPPTYPE_UINT64: (2**64 - 1, 0),
    FieldDescriptor.CPPTYPE_UINT32: (2**32 - 1, 0),
    FieldDescriptor.CPPTYPE_ENUM: (1, 0),
}


def examples(field: FieldDescriptor, above: tuple[Descriptor, ...]) -> list[Any]:
    if field.message_type:
        empty = message_factory.GetMessageClass(field.message_type)()
        return [*(() if field.message_type in above else filled(field.message_type, above)), empty]
    if field.cpp_type == FieldDescriptor.CPPTYPE_STRING:
        return [b"\xff", b""] if field.type == FieldDescriptor.TYPE_BYTES else ["\ufeffü😀", ""]
    return [*_SCALARS[field.cpp_type]]


def filled(kind: Descriptor, above: tuple[Descriptor, ...] = ()) -> Iterator[Message]:
    """Yields messages in which each field has each of its examples, beside all other fields."""
    choices = {each: examples(each, (*above, kind)) for each in kind.fields}
    for varied, values in choices.items():
        for value in values:
            chosen = {each.containing_oneof or each: (each, choices[each][0]) for each in choices}
            chosen[varied.containing_oneof or varied] = varied, value
            fields = {key.name: [it, it] if key.is_repeated else it for key, it in chosen.values()}
            yield message_factory.GetMessageClass(kind)(**fields)


def test_every_field_is_encoded_in_its_order_also_when_it_is_empty(client: Client):
    """These make no sense, but they follow the .proto files and so cover each new field."""
    operations = [each for each in filled(Operation.DESCRIPTOR) if isinstance(each, Operation)]
    assert len(operations) > 1000
    for start in range(0, len(operations), 50):
        some = operations[start : start + 50]
        assert signed_operations(client.call("sign", operations=messages(*some))) == some


def test_a_rule_with_an_operator_is_added_and_enforced(client: Client, twin: str):
    rule = definition("require flow <= 120 && flow >= 0", twin, f'model "{twin}"')
    client.call("submit", operations=messages(*adopted(rule)))
    client.call("create", twin=twin, model=twin, set={"flow": 120})
    with fails("RULE_VIOLATED", type="Rejected"):
        client.call("update", twin=twin, set={"flow": 121})


def test_an_answer_with_an_error_and_a_time_takes_effect(
    site: Site, ledger: SyncLedger, driver: Driver, twin: str
):
    ledger.twins.create(twin)
    number = ledger.twins.command(twin, "start", within_seconds=600, wait=False).number
    answer = AnswerCommand(
        twin_id=twin, name="start", number=number, error="jammed", observed_at_us=OBSERVED_US
    )
    with site.connect(driver, site.admit(ledger, Role.DEVICE)) as device:
        device.call("submit", operations=messages(Operation(answer_command=answer)))
    ledger.linearize()
    (request,) = ledger.twins.get(twin).commands
    assert (request.error, request.origin.observed_at_us) == ("jammed", OBSERVED_US)
