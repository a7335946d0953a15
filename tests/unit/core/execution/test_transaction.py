"""Transactions: naming, signing, and every structural check."""

from dataclasses import replace
from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.execution.transactions import (
    ADMIN,
    BAD,
    CHAIN,
    GATEWAY,
    SALT,
    UNKNOWN_FIELD,
    UPDATE,
    signed,
)
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import create, set_, update
from twinledger.core.execution.transaction import check_signatures, parse
from twinledger.core.ledger import transaction as transactions
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import (
    Author,
    Signer,
    assemble,
    build_body,
    operation_messages,
    sign,
    signature,
)
from twinledger.v1.transaction_pb2 import SignedTransaction
from twinledger.v1.value_pb2 import ListValue, Value


def test_a_signed_transaction_is_read_and_its_signatures_pass():
    raw = signed(ADMIN, GATEWAY)
    transaction = parse(raw, DEFAULT_LIMITS)
    check_signatures(transaction)
    assert transaction.raw == raw
    assert transaction.body == SignedTransaction.FromString(raw).body
    assert transaction.chain_id == CHAIN
    assert transaction.expires_at_us == 1_000
    assert transaction.salt == SALT
    assert [author.identity for author in transaction.authors] == ["utility/admin", "maker/gateway"]
    assert [author.public_key for author in transaction.authors] == [
        ADMIN.key.public_key,
        GATEWAY.key.public_key,
    ]
    assert len(transaction.operations) == 1


def test_the_id_is_the_hash_of_the_body_in_its_domain():
    transaction = parse(signed(), DEFAULT_LIMITS)
    assert transaction.id == sha256(b"twinledger/v1/transaction\0" + transaction.body).digest()


def test_the_id_does_not_depend_on_the_signatures():
    body = parse(signed(), DEFAULT_LIMITS).body
    other = parse(assemble(body, [bytes(64)]), DEFAULT_LIMITS)
    assert other.id == parse(signed(), DEFAULT_LIMITS).id


def test_separate_authors_can_sign_the_same_bytes():
    authors = [Author(s.identity, s.key.public_key, 1) for s in (ADMIN, GATEWAY)]
    body = build_body(CHAIN, authors, [UPDATE], 1_000, SALT)
    raw = assemble(body, [signature(body, ADMIN.key), signature(body, GATEWAY.key)])
    assert raw == signed(ADMIN, GATEWAY)


def test_a_reader_sees_the_operations_as_they_were_signed():
    assert list(operation_messages(parse(signed(), DEFAULT_LIMITS).body)) == [UPDATE]
    with refused(Code.MALFORMED):
        operation_messages(b"\xff")


@pytest.mark.parametrize("index", [0, 1])
def test_each_signature_is_checked_and_the_author_is_named(index: int):
    transaction = parse(signed(ADMIN, GATEWAY), DEFAULT_LIMITS)
    signatures = list(transaction.signatures)
    signatures[index] = transaction.signatures[1 - index]
    with refused(Code.BAD_SIGNATURE, transaction.authors[index].identity):
        check_signatures(replace(transaction, signatures=tuple(signatures)))


def test_a_signature_for_another_purpose_is_refused():
    body = parse(signed(), DEFAULT_LIMITS).body
    for message in (body, b"twinledger/v1/transaction\0" + body):
        transaction = parse(assemble(body, [ADMIN.key.sign(message)]), DEFAULT_LIMITS)
        with refused(Code.BAD_SIGNATURE):
            check_signatures(transaction)


def deep_value(levels: int) -> Value:
    value = Value(int_value=1)
    for _ in range(levels):
        value = Value(list_value=ListValue(items=[value]))
    return value


@pytest.mark.parametrize(("raw", "code"), BAD.values(), ids=BAD)
def test_a_malformed_transaction_is_refused_with_its_code(raw: bytes, code: Code):
    with refused(code):
        parse(raw, DEFAULT_LIMITS)


def test_the_refusal_of_an_operation_says_which_one():
    raw = sign(CHAIN, [ADMIN], [UPDATE, create("a b")], 1_000, SALT)
    with refused(Code.BAD_TWIN_ID, "in operation 1, 'a b'"):
        parse(raw, DEFAULT_LIMITS)


@pytest.mark.parametrize("levels", [9, 13, 20, 32])
def test_a_deep_value_is_refused_and_an_unknown_field_below_it_changes_nothing(levels: int):
    message = update("p", set_("x", 1))
    message.update_twin.changes[0].set.CopyFrom(deep_value(levels))
    with refused(Code.VALUE_TOO_DEEP):
        parse(sign(CHAIN, [ADMIN], [message], 1_000, SALT), DEFAULT_LIMITS)
    innermost = message.update_twin.changes[0].set
    while innermost.WhichOneof("kind") == "list_value":
        innermost = innermost.list_value.items[0]
    innermost.MergeFromString(UNKNOWN_FIELD)
    with pytest.raises(LedgerError):  # which fault is found first depends on the runtime
        parse(sign(CHAIN, [ADMIN], [message], 1_000, SALT), DEFAULT_LIMITS)


def nested_bytes(levels: int) -> bytes:
    """A Value's bytes, made by hand: the runtime would not write such a deep one."""
    raw = bytes.fromhex("1801")
    for _ in range(levels):
        for tag in (0x0A, 0x42):  # items, list_value
            raw = bytes([tag]) + length(raw) + raw
    return raw


def length(raw: bytes) -> bytes:
    size, out = len(raw), b""
    while size >= 0x80:
        out += bytes([size & 0x7F | 0x80])
        size >>= 7
    return out + bytes([size])


def test_messages_nested_more_than_a_hundred_deep_are_malformed():
    raw = nested_bytes(100)
    for tag in (0x1A, 0x22, 0x12, 0x2A):  # set, changes, update_twin, operations
        raw = bytes([tag]) + length(raw) + raw
    with refused(Code.MALFORMED):
        parse(assemble(raw, [bytes(64)]), DEFAULT_LIMITS)


def test_as_many_authors_and_operations_as_allowed_pass():
    signers = [Signer(IdentityName(f"utility/{n}"), ADMIN.key) for n in range(8)]
    transaction = parse(sign(CHAIN, signers, [UPDATE] * 1_000, 1_000, SALT), DEFAULT_LIMITS)
    assert (len(transaction.authors), len(transaction.operations)) == (8, 1_000)


def test_a_transaction_may_be_exactly_as_large_as_allowed():
    raw = signed()
    parse(raw, replace(DEFAULT_LIMITS, max_transaction_bytes=len(raw)))
    with refused(Code.TOO_LARGE):
        parse(raw, replace(DEFAULT_LIMITS, max_transaction_bytes=len(raw) - 1))


def earns_only_ledger_errors(raw: bytes) -> bool:
    try:
        transaction = parse(raw, DEFAULT_LIMITS)
        check_signatures(transaction)
    except LedgerError:
        return True
    return transaction.raw == raw


@given(st.binary(max_size=300))
def test_hostile_bytes_never_raise_anything_else(raw: bytes):
    assert earns_only_ledger_errors(raw)
    assert earns_only_ledger_errors(assemble(raw, [bytes(64)]))


@given(st.data())
def test_damaged_transactions_never_raise_anything_else(data: st.DataObject):
    raw = bytearray(signed())
    for _ in range(data.draw(st.integers(1, 3))):
        raw[data.draw(st.integers(0, len(raw) - 1))] = data.draw(st.integers(0, 255))
    assert earns_only_ledger_errors(bytes(raw))


@given(st.integers(0, 10_000))
def test_no_changed_byte_of_the_body_passes_with_the_old_signature(seed: int):
    outer = SignedTransaction.FromString(signed())
    body = bytearray(outer.body)
    body[seed % len(body)] ^= 1 + seed % 255
    with pytest.raises(LedgerError):
        check_signatures(parse(assemble(bytes(body), outer.signatures), DEFAULT_LIMITS))


def test_the_sizes_are_those_of_the_wire_contract():
    assert (transactions.CHAIN_ID_SIZE, transactions.SALT_SIZE) == (32, 16)
