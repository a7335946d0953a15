"""Signed bytes have one meaning, whichever library reads them."""

import os
import random
import struct
import subprocess
import sys
from collections.abc import Iterator
from itertools import islice

import pytest
from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto

from tests.support.execution.transactions import ADMIN, CHAIN, GATEWAY, SALT
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import (
    admit,
    batch,
    create,
    delete,
    increment,
    put_rule,
    put_sign_off,
    record,
    relate,
    set_,
    update,
)
from tests.support.lengths import only_full
from tests.unit.core.ledger.mutations import STRANGE, fields_of, mutated, tag, varint
from tests.unit.core.ledger.one_form import has_one_form, well_formed
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import assemble, sign, signature
from twinledger.core.ledger.wire import read_message
from twinledger.core.twins.access_rules import Permission
from twinledger.v1.block_pb2 import BlockBody
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.read_token_pb2 import ReadToken, ReadTokenBody
from twinledger.v1.telemetry_pb2 import Batch
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

SIGNED = (SignedTransaction, TransactionBody, BlockBody, ReadToken, ReadTokenBody)
MUTATIONS = 3_000
VALUES: dict[str, CanonicalValue] = {
    "a": None,
    "b": True,
    "c": -5,
    "d": 2.5,
    "e": "text",
    "f": b"raw",
    "g": [Timestamp(7)],
}
OPERATIONS = [
    create("pump-7", set_("all", VALUES), set_("empty", ""), model="pump"),
    update("pump-7", increment("n", 1), delete("old"), expected=0, observed=0),
    relate("pump-7", "feeds", "tank-1", expected=3),
    record("pump-7", batch("t", [0, 300], [0.0, -2.5]), batch("n", [1, 1], [0, -(2**63)])),
    admit("utility/gateway", ADMIN.key.public_key, Role.DEVICE),
    put_rule("pump-7", "everyone", Permission.READ, Permission.WRITE, expires=5),
    put_sign_off("pump-7", 1, ["member:maker"], Permission.TRANSFER),
]
HONEST = sign(CHAIN, [ADMIN, GATEWAY], OPERATIONS, 1_000, SALT)


def signed_anew(body: bytes) -> bytes:
    """A changed body with the right signatures: its form alone can be wrong."""
    return assemble(body, [signature(body, signer.key) for signer in (ADMIN, GATEWAY)])


def mutations() -> Iterator[bytes]:
    chance = random.Random(7)
    body = SignedTransaction.FromString(HONEST).body
    for number in range(MUTATIONS):
        yield mutated(HONEST, chance) if number % 4 == 0 else signed_anew(mutated(body, chance))


def test_an_honest_message_has_its_one_form():
    assert well_formed(HONEST)
    assert has_one_form(SignedTransaction.DESCRIPTOR, HONEST)
    body = read_message(SignedTransaction, HONEST).body
    assert has_one_form(TransactionBody.DESCRIPTOR, body)
    assert read_message(TransactionBody, body).SerializeToString() == body


@pytest.mark.parametrize("strange", STRANGE, ids=bytes.hex)
def test_an_unknown_field_is_refused_whatever_it_looks_like(strange: bytes):
    assert not well_formed(HONEST + strange)
    assert not well_formed(signed_anew(SignedTransaction.FromString(HONEST).body + strange))


def test_a_field_twice_out_of_order_or_longer_than_need_be_is_refused():
    body, first, second = fields_of(HONEST)
    content = SignedTransaction.FromString(HONEST).body
    for raw in (
        body + body + first + second,
        first + body + second,
        tag(1, 2, padding=1) + varint(len(content)) + content + first + second,
        tag(1, 2) + varint(len(content), padding=1) + content + first + second,
    ):
        with refused(Code.MALFORMED, "not canonically encoded"):
            read_message(SignedTransaction, raw)


def test_a_default_that_is_written_is_refused():
    with refused(Code.MALFORMED, "not canonically encoded"):
        read_message(BlockBody, tag(1, 0) + b"\x00")
    with refused(Code.MALFORMED, "not canonically encoded"):
        read_message(ReadToken, tag(1, 2) + b"\x00")


def sized(number: int, content: bytes) -> bytes:
    return tag(number, 2) + varint(len(content)) + content


ONE, TWO = struct.pack("<d", 1), struct.pack("<d", 2)
TIMES = sized(2, b"\x01\x02")
OTHER_COLUMNS = {
    "times not packed": tag(2, 0) + b"\x01" + tag(2, 0) + b"\x02" + sized(3, ONE + TWO),
    "times in two parts": sized(2, b"\x01") + sized(2, b"\x02") + sized(3, ONE + TWO),
    "a time longer than need be": sized(2, b"\x01\x82\x00") + sized(3, ONE + TWO),
    "doubles not packed": TIMES + tag(3, 1) + ONE + tag(3, 1) + TWO,
    "half a double": TIMES + sized(3, ONE + TWO + ONE[:4]),
    "a NaN with a payload": TIMES + sized(3, ONE + b"\x01\0\0\0\0\0\xf0\x7f"),
    "an empty column": TIMES + sized(3, ONE + TWO) + sized(4, b""),
    "an int of 65 bits": TIMES + sized(4, b"\x01" + b"\xff" * 9 + b"\x03"),
    "an int that goes on in the next field": TIMES + sized(4, b"\x01\x81") + sized(4, b"\x01"),
}


def with_operation(operation: bytes) -> bytes:
    body = TransactionBody.FromString(SignedTransaction.FromString(HONEST).body)
    del body.operations[:]
    return signed_anew(body.SerializeToString() + sized(5, operation))


def with_columns(columns: bytes) -> bytes:
    """A transaction that records one batch with these bytes after its name."""
    return with_operation(sized(8, sized(1, b"pump-7") + sized(4, sized(1, b"t") + columns)))


def with_nested_rule(levels: int, *, in_literal: bool = False) -> bytes:
    """A transaction that adds a rule with so many levels of messages, its definition included."""
    inner = b""
    for level in range(levels, 2, -1):  # a literal is a Value, then lists and Values in turn
        inner = sized((1 if level % 2 else 8) if in_literal else 5, inner)
    return with_operation(sized(80, sized(1, sized(4, inner))))


@pytest.mark.parametrize("in_literal", [False, True])
def test_a_rule_is_malformed_long_before_it_nests_too_deeply_for_any_parser(in_literal: bool):
    """Else it would use up its id on nodes whose parser reads it, and not on the others."""
    raws = {levels: with_nested_rule(levels, in_literal=in_literal) for levels in range(40, 110)}
    assert [levels for levels, raw in raws.items() if well_formed(raw)] == [*range(40, 49)]


def in_body(*operations: bytes) -> bytes:
    return b"".join(sized(5, each) for each in operations)


def in_rule(expression: bytes) -> bytes:
    return sized(80, sized(1, sized(4, expression)))


CREATION = create("pump-7").SerializeToString()
ANSWER = Operation.DESCRIPTOR.fields_by_name["answer_command"].number
LONGER = "is written twice, unpacked, or with more bytes than it needs"
SURPLUS = "has its default value, is written twice, or is not the only field of its oneof"
WRONG_FORMS = {
    # The first two are what Go's library writes.
    "operations[1].answer_command.observed_at_us must come after error": in_body(
        CREATION, sized(ANSWER, tag(6, 0) + b"\x07" + sized(5, b"jammed"))
    ),
    "operations[0].add_rule.definition.require.arguments[0] must come after call": in_body(
        in_rule(sized(5, b"") + sized(4, b"_<=_"))
    ),
    f"operations[900].record.twin_id {SURPLUS}": in_body(
        *[CREATION] * 900, sized(8, sized(1, b""))
    ),
    f"chain_id {SURPLUS}": sized(1, b"") + sized(4, b"salt"),
    f"salt {LONGER}": sized(4, b"salt") + sized(4, b"pepper"),
    f"expires_at_us {LONGER}": tag(3, 0) + varint(5, padding=1),
    f"operations[0] {LONGER}": tag(5, 2) + varint(len(CREATION), padding=1) + CREATION,
}


@pytest.mark.parametrize("expected", WRONG_FORMS)
def test_the_error_for_a_wrong_encoding_names_the_field(expected: str):
    with refused(Code.MALFORMED) as caught:
        read_message(TransactionBody, WRONG_FORMS[expected])
    assert caught.value.detail == f"a TransactionBody is not canonically encoded: {expected}"


def test_the_error_for_an_unknown_field_names_its_message_and_number():
    detail = "in TransactionBody: operations[1].record has no field 99"
    with refused(Code.UNKNOWN_FIELD, detail):
        read_message(TransactionBody, in_body(CREATION, sized(8, tag(99, 0) + b"\x01")))


def test_no_field_is_searched_for_among_a_flood_of_empty_ones():
    with refused(Code.MALFORMED) as caught:
        read_message(TransactionBody, in_body(*[b""] * 1_000) + sized(4, b""))
    assert caught.value.detail == "a TransactionBody is not canonically encoded"


def test_a_column_has_one_form():
    assert well_formed(with_columns(TIMES + sized(3, ONE + TWO)))
    for name, columns in OTHER_COLUMNS.items():
        assert not well_formed(with_columns(columns)), name
        assert not has_one_form(Batch.DESCRIPTOR, columns), name


def test_a_reader_of_accepted_transactions_may_know_fewer_fields():
    raw = BlockBody(time_us=1).SerializeToString() + tag(99, 0) + b"\x01"
    with refused(Code.UNKNOWN_FIELD, "BlockBody"):
        read_message(BlockBody, raw)
    assert read_message(BlockBody, raw, newer=True).time_us == 1


@pytest.mark.slow
def test_the_rule_on_the_page_is_the_one_that_the_ledger_keeps():
    bodies = [SignedTransaction.FromString(HONEST).body]
    chance = random.Random(11)
    bodies += [mutated(bodies[0], chance) for _ in range(MUTATIONS)]
    verdicts = [has_one_form(TransactionBody.DESCRIPTOR, raw) for raw in bodies]
    assert verdicts == [read(raw) for raw in bodies]
    assert 50 < sum(verdicts) < MUTATIONS // 2


def read(raw: bytes) -> bool:
    try:
        read_message(TransactionBody, raw)
    except LedgerError:
        return False
    return True


@pytest.mark.slow
@pytest.mark.parametrize("count", [MUTATIONS // 3, *only_full([MUTATIONS])])
def test_both_runtimes_of_protobuf_take_the_same_transactions_for_well_formed(count: int):
    raws = [HONEST, *map(with_columns, OTHER_COLUMNS.values()), *islice(mutations(), count)]
    here = [well_formed(raw) for raw in raws]
    assert count // 60 < sum(here) < count // 2
    other = subprocess.run(
        [sys.executable, "-m", "tests.unit.core.ledger.one_form"],
        input="\n".join(raw.hex() for raw in raws),
        env={**os.environ, "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert [line == "1" for line in other.stdout.split()] == here


def messages(descriptor: Descriptor, seen: dict[str, Descriptor]) -> dict[str, Descriptor]:
    if descriptor.full_name not in seen:
        seen[descriptor.full_name] = descriptor
        for field in descriptor.fields:
            if field.message_type is not None:
                messages(field.message_type, seen)
    return seen


def test_every_library_writes_signed_messages_in_one_order():
    """No maps, whose order is open; and the fields of a oneof stand together, for some libraries
    write whichever is set where the first one would stand."""
    seen: dict[str, Descriptor] = {}
    for kind in SIGNED:
        messages(kind.DESCRIPTOR, seen)
    for descriptor in seen.values():
        assert not descriptor.GetOptions().map_entry
        numbers = sorted(field.number for field in descriptor.fields)
        for oneof in descriptor.oneofs:
            own = sorted(field.number for field in oneof.fields)
            start = numbers.index(own[0])
            assert numbers[start : start + len(own)] == own, descriptor.full_name


def order_in_go(descriptor: Descriptor) -> list[int]:
    """Returns the field numbers as Go's library writes them: each oneof after all other fields."""
    declared = DescriptorProto()
    descriptor.CopyToProto(declared)
    return [
        number
        for _, number in sorted(
            (each.oneof_index if is_in_oneof(each) else -1, each.number) for each in declared.field
        )
    ]


def is_in_oneof(field: FieldDescriptorProto) -> bool:
    return field.HasField("oneof_index") and not field.proto3_optional


def test_no_new_signed_message_has_a_field_after_a_oneof_which_go_would_write_last():
    seen: dict[str, Descriptor] = {}
    for kind in SIGNED:
        messages(kind.DESCRIPTOR, seen)
    orders = {each.name: order_in_go(each) for each in seen.values()}
    unordered = {name: order for name, order in orders.items() if order != sorted(order)}
    # These two are frozen, and docs/formats warns of them.
    assert unordered == {"AnswerCommand": [1, 2, 3, 6, 4, 5], "Expression": [5, 1, 2, 3, 4]}
