"""A holder's statement counts only for its signer, its ledger and its path."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.keys import SigningKey

KEY = SigningKey.load(bytes(32))
ABOUT: dict[str, Any] = {
    "chain_id": bytes(32),
    "member": "maker",
    "twin_id": "pump-7",
    "path": "reported/price",
}
STATEMENT = Statement(
    **ABOUT, destroyed=5, height=9, holds=7, missing=1, problem=Code.CONTENT_QUOTA, time_us=3
)


def test_a_signed_statement_is_read_back_and_confirms_only_what_it_covers():
    read = Statement.verify(STATEMENT.sign(KEY), KEY.public_key, **ABOUT)
    assert read == STATEMENT
    assert [read.confirms(asked) for asked in (4, 5, 6)] == [True, True, False]


@pytest.mark.parametrize(
    "other",
    [{"chain_id": b"\1" * 32}, {"member": "rival"}, {"twin_id": "pump-8"}, {"path": "file/a"}],
)
def test_a_statement_about_something_else_is_refused(other: dict[str, Any]):
    with refused(Code.MALFORMED, "something else"):
        Statement.verify(replace(STATEMENT, **other).sign(KEY), KEY.public_key, **ABOUT)


def test_an_altered_statement_another_key_and_a_signature_without_the_prefix_are_refused():
    altered, bare = STATEMENT.sign(KEY), STATEMENT.sign(KEY)
    altered.body = replace(STATEMENT, destroyed=6).sign(KEY).body
    bare.signature = KEY.sign(bare.body)
    for message in (altered, bare, STATEMENT.sign(SigningKey.load(b"\1" * 32))):
        with refused(Code.BAD_SIGNATURE, "maker"):
            Statement.verify(message, KEY.public_key, **ABOUT)


@pytest.mark.parametrize(
    "wrong", [{"problem": "\x1b[2J"}, {"missing": -1}, {"holds": True}, {"member": "a\nb"}]
)
def test_a_holder_cannot_sign_what_would_mislead_a_reader(wrong: dict[str, Any]):
    with refused(Code.MALFORMED):
        Statement.decode(replace(STATEMENT, **wrong).sign(KEY).body)
