"""Operations as they are read from the wire, with every check that needs no state."""

import pytest

from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import (
    admit,
    create,
    delete,
    increment,
    relate,
    retire,
    revoke,
    set_,
    unrelate,
    update,
)
from tests.support.twins.bad_operations import BAD, KEY, rule_at
from twinledger.core.consortium.operations.identities import AdmitIdentity, RevokeIdentity
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import (
    IdentityName,
    PropertyPath,
    RelationshipName,
    Section,
    TwinId,
)
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.operations.lifecycle import (
    Change,
    CreateTwin,
    RetireTwin,
    UpdateTwin,
)
from twinledger.core.twins.operations.policy import PutAccessRule
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.operations.relationships import Relate, Unrelate
from twinledger.core.twins.records import Action
from twinledger.v1 import access_pb2
from twinledger.v1 import operation_pb2 as wire

PUMP, TANK = TwinId("pump-7"), TwinId("tank-1")
FEEDS = RelationshipName("feeds")
LEVEL = PropertyPath("level")


def change(kind: Action, value: int | None, section: Section = Section.REPORTED) -> Change:
    return Change(LEVEL, section, kind, value)


GOOD: dict[str, tuple[wire.Operation, object]] = {
    "create": (
        create("pump-7", set_("level", 1), model="dtmi:x;1"),
        CreateTwin(PUMP, "dtmi:x;1", (change(Action.SET, 1),), None),
    ),
    "create nothing more": (create("pump-7"), CreateTwin(PUMP, "", (), None)),
    "update": (
        update("pump-7", set_("level", 1), delete("level"), increment("level", 2)),
        UpdateTwin(
            PUMP,
            None,
            None,
            (
                change(Action.SET, 1),
                change(Action.DELETE, None),
                change(Action.INCREMENT, 2),
            ),
        ),
    ),
    "update with both clocks": (
        update("pump-7", set_("level", None, wire.SECTION_DESIRED), expected=0, observed=-5),
        UpdateTwin(PUMP, 0, -5, (change(Action.SET, None, Section.DESIRED),)),
    ),
    "reported": (
        update("pump-7", set_("level", 1, wire.SECTION_REPORTED)),
        UpdateTwin(PUMP, None, None, (change(Action.SET, 1),)),
    ),
    "relate": (relate("pump-7", "feeds", "tank-1"), Relate(PUMP, FEEDS, TANK, None, None)),
    "unrelate": (
        unrelate("pump-7", "feeds", "tank-1", expected=3),
        Unrelate(PUMP, FEEDS, TANK, 3, None),
    ),
    "retire": (retire("pump-7"), RetireTwin(PUMP, None, None, None)),
    "retire for another": (retire("pump-7", "tank-1", 2), RetireTwin(PUMP, TANK, 2, None)),
    "admit": (
        admit("utility/gateway", KEY, Role.DEVICE),
        AdmitIdentity(IdentityName("utility/gateway"), KEY, Role.DEVICE),
    ),
    "revoke": (revoke("utility/gateway"), RevokeIdentity(IdentityName("utility/gateway"))),
}


@pytest.mark.parametrize(("message", "operation"), GOOD.values(), ids=GOOD)
def test_a_good_operation_is_read(message: wire.Operation, operation: object):
    assert read_operation(message, DEFAULT_LIMITS).value == operation


@pytest.mark.parametrize(
    "path",
    ["", "reported", "reported/a/b", "desired/x", "relationship", "relationship/x/y:1"],
)
def test_a_rule_may_apply_to_every_part_of_a_twin(path: str):
    operation = read_operation(rule_at(path), DEFAULT_LIMITS).value
    assert isinstance(operation, PutAccessRule)
    assert operation.rule.path == path


def test_permissions_have_the_numbers_of_the_wire():
    for permission in Permission:
        number = access_pb2.Permission.Value(f"PERMISSION_{permission.name}")
        assert permission == 1 << (number - 1)
    assert len(access_pb2.Permission.keys()) == len(Permission) + 1


@pytest.mark.parametrize(("message", "code"), BAD.values(), ids=BAD)
def test_a_bad_operation_is_refused_with_its_code(message: wire.Operation, code: Code):
    with refused(code):
        read_operation(message, DEFAULT_LIMITS)


def test_roles_have_the_numbers_of_the_wire():
    for role in Role:
        assert wire.Role.Value(f"ROLE_{role.name}") == role.value
    assert len(wire.Role.keys()) == len(Role) + 1
