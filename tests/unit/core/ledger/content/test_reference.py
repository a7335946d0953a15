"""References and descriptions of staged content come from anybody, and are checked."""

from dataclasses import replace
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import IdentityName, TwinId

REFERENCE = Reference(TwinId("pump-7"), "reported/price", IdentityName("maker/admin"), bytes(32))
STAGED = Staged(REFERENCE, ("member:maker", "member:utility"), 3, 1_000_000)


def test_staged_content_survives_its_message():
    assert Staged.from_message(STAGED.to_message()) == STAGED


@pytest.mark.parametrize(
    ("wrong", "code"),
    [
        ({"twin_id": "a/b"}, Code.BAD_TWIN_ID),
        ({"path": "telemetry/flow"}, Code.BAD_CONTENT),
        ({"path": "file"}, Code.BAD_PATH),
        ({"path": "file/a b"}, Code.BAD_PATH),
        ({"path": "file" + "/a" * 17}, Code.PATH_TOO_DEEP),
        ({"author": "maker/service@2"}, Code.BAD_IDENTITY),
        ({"commitment": bytes(31)}, Code.BAD_CONTENT),
    ],
)
def test_a_reference_with_a_wrong_field_is_refused(wrong: dict[str, Any], code: Code):
    with refused(code):
        Reference.from_message(replace(REFERENCE, **wrong).to_message())


@pytest.mark.parametrize(
    "readers",
    [(), ("b", "a"), ("a", "a"), ("a" * 161,), tuple(f"member:{n:02}" for n in range(33))],
)
def test_staged_readers_are_few_short_and_ascending(readers: tuple[str, ...]):
    with refused(Code.BAD_READERS):
        Staged.from_message(replace(STAGED, readers=readers).to_message())


def test_staged_content_holds_no_number_that_could_not_be_stored():
    with refused(Code.BAD_CONTENT):
        Staged.from_message(replace(STAGED, erased_through=1 << 63).to_message())
