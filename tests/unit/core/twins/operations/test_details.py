"""The detail of a rejection names the thing, and nothing that its first author may not read."""

from dataclasses import replace

import pytest

from tests.support.execution.chain import UTILITY, Chain, signer
from tests.support.ledger.wire import (
    admit,
    create,
    delete,
    increment,
    put_rule,
    put_sign_off,
    relate,
    retire,
    set_,
    unrelate,
    update,
)
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.receipt import DETAIL_LENGTH_MAX, decode_refusals, encode_refusals
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.v1.operation_pb2 import SECTION_DESIRED, Operation, PropertyChange

DEVICE = signer("utility/device")


def hide(path: str = "") -> Operation:
    return put_rule("pump", "everyone:device", Permission.READ, path=path, effect=Effect.REVOKE)


@pytest.fixture
def chain() -> Chain:
    chain = Chain(replace(DEFAULT_LIMITS, max_properties=3))
    assert chain.submit(
        admit(DEVICE.identity, DEVICE.key.public_key, Role.DEVICE),
        create("pump", set_("motor", "on"), set_("starts", 2**63 - 1)),
        put_sign_off("pump", 1, ["member:maker"], Permission.WRITE, path="reported/price"),
    ).committed
    return chain


def detail(chain: Chain, operation: Operation, *authors: Signer) -> str:
    chain.submit(operation, by=authors or [DEVICE])
    (refusal,) = chain.newest.refusals
    return refusal.detail


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (update("pump", delete("flow")), "pump has no property flow"),
        (
            update("pump", PropertyChange(path="motor", section=SECTION_DESIRED, delete=True)),
            "pump has no desired property motor",
        ),
        (update("pump", increment("motor", 1)), "the property motor of pump is not a number"),
        (
            update("pump", increment("starts", 1)),
            "the property starts of pump cannot hold the result of adding 1",
        ),
        (retire("pump"), "utility/device has no transfer permission for pump"),
        (
            relate("pump", "feeds", "tank"),
            "utility/device has no relate permission for relationship/feeds/tank of pump",
        ),
        (create("tank"), "creating tank needs the signature of an admin or operator of utility"),
    ],
)
def test_a_detail_repeats_the_operation_to_anybody(
    chain: Chain, operation: Operation, expected: str
):
    assert detail(chain, operation) == expected
    assert chain.submit(hide()).committed
    assert detail(chain, operation) == expected


@pytest.mark.parametrize(
    ("operation", "for_a_reader", "for_others"),
    [
        (
            update("pump", set_("a", 1), expected=1),
            "pump is at version 2, not the expected 1",
            "pump is not at the expected version 1",
        ),
        (
            update("pump", set_("a", 1), set_("b", 1)),
            "pump would have 4 properties; the limit is 3",
            "pump would have too many properties; the limit is 3",
        ),
        (
            update("pump", set_("motor/a/b", 1)),
            "in pump, motor/a/b lies below motor",
            "in pump, another property lies above or below motor/a/b",
        ),
        (
            update("pump", set_("price", 1)),
            "to change reported/price of pump, 1 of these must sign: member:maker",
            "this change of pump needs more signatures",
        ),
    ],
)
def test_a_detail_quotes_the_twin_only_if_the_first_author_may_read_it(
    chain: Chain, operation: Operation, for_a_reader: str, for_others: str
):
    assert detail(chain, operation) == for_a_reader
    assert chain.submit(hide()).committed
    assert detail(chain, operation) == for_others
    assert detail(chain, operation, DEVICE, UTILITY) == for_others


def test_a_conflict_does_not_name_a_hidden_property_of_a_visible_twin(chain: Chain):
    below = put_rule("pump", "everyone:device", Permission.READ, path="reported/motor/a")
    assert chain.submit(hide("reported/motor"), below).committed
    assert "above or below" in detail(chain, update("pump", set_("motor/a/b", 1)))


def test_a_missing_relationship_is_named(chain: Chain):
    expected = "pump has no relationship feeds to tank"
    assert detail(chain, unrelate("pump", "feeds", "tank"), UTILITY) == expected


def test_a_long_detail_is_cut_and_can_be_stored(chain: Chain):
    longest = update("pump", delete("/".join(["x" * 64] * 16)))
    assert len(detail(chain, longest)) == DETAIL_LENGTH_MAX
    assert decode_refusals(encode_refusals(chain.newest.refusals)) == chain.newest.refusals
