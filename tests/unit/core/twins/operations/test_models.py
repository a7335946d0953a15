"""Registering models, and writing to twins that have one."""

from collections.abc import Sequence

import pytest

from tests.support.execution.chain import MAKER, UTILITY, Chain, signer
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import (
    admit,
    create,
    delete,
    increment,
    put_rule,
    relate,
    set_,
    unrelate,
    update,
)
from tests.support.twins import content
from tests.support.twins.build import array, command, component, enum, model, prop, relationship
from twinledger.client.operations import register_model
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.models import ModelRecord, model_key
from twinledger.core.twins.tallies import named_count
from twinledger.v1.operation_pb2 import Operation

PUMP, MOTOR, TANK = (f"dtmi:utility:{name};1" for name in ("Pump", "Motor", "Tank"))
DEVICE, OPERATOR = signer("utility/device"), signer("utility/operator")
PUMP_MODEL = model(
    PUMP,
    prop("flow", "double"),
    prop("starts", "integer"),
    prop("modes", array(enum(0, 1))),
    command("stop"),
    component("motor", MOTOR),
    relationship("feeds", TANK, most=1),
)
PUMP_MODEL.labels.description.add(language="de", text="Förderpumpe")


@pytest.fixture
def chain() -> Chain:
    chain = Chain()
    assert chain.submit(
        admit(DEVICE.identity, DEVICE.key.public_key, Role.DEVICE),
        admit(OPERATOR.identity, OPERATOR.key.public_key, Role.OPERATOR),
        register_model(model(MOTOR, relationship("drives"))),
        register_model(PUMP_MODEL),
        create("pump", set_("flow", 5), model=PUMP),
    ).committed
    return chain


def stored(chain: Chain) -> str:
    return str({each.path: each.value for each in content.properties(chain.state, TwinId("pump"))})


def detail(chain: Chain, operation: Operation, by: Sequence[Signer] = (UTILITY,)) -> str:
    assert chain.outcome(operation, by=by) == "MODEL_VIOLATION"
    return chain.newest.refusals[0].detail


@pytest.mark.parametrize("message", [PUMP_MODEL, model(MOTOR, relationship("drives"))])
def test_the_state_gives_back_the_message_and_who_registered_it(chain: Chain, message):
    record = ModelRecord.decode(chain.state.leaves[model_key(message.id)])
    assert record.model == message
    assert (record.origin.authors, record.origin.height) == ((UTILITY.identity,), 1)


@pytest.mark.parametrize("raw", [b"", encode(b"x"), encode("é"), encode("x") + b"x"])
def test_a_damaged_table_stops_the_node_and_refuses_nothing(chain: Chain, raw: bytes):
    chain.state.leaves[f"compiled/{PUMP}".encode()] = raw
    with refused(Code.DATA_DAMAGED):
        chain.submit(update("pump", set_("flow", 1)))


def test_only_admins_and_operators_register_and_only_in_their_namespace(chain: Chain):
    operation = register_model(model(TANK))
    assert not chain.submit(operation, by=[DEVICE]).committed
    assert not chain.submit(operation, by=[MAKER]).committed
    events = chain.submit(operation, by=[OPERATOR]).events
    assert events == (Event(EventKind.MODEL_REGISTERED, TANK, 0),)


def test_a_model_never_changes_and_one_of_a_failed_transaction_never_existed(chain: Chain):
    assert chain.outcome(register_model(model(PUMP))) == "MODEL_EXISTS"
    first = [register_model(model(TANK, prop("x", "long"))), create("t", set_("x", 1), model=TANK)]
    assert chain.outcome(*first, create("pump")) == "TWIN_EXISTS"
    assert chain.outcome(first[1]) == "MODEL_NOT_FOUND"
    assert chain.outcome(register_model(model(TANK)), first[1]) == "MODEL_VIOLATION"


def test_every_member_may_use_a_model_and_a_label_is_not_checked(chain: Chain):
    assert chain.submit(create("theirs", model=PUMP), by=[MAKER]).committed
    assert chain.submit(create("free", set_("flow", "yes"), model="Pump")).committed


def test_the_model_decides_what_is_a_double(chain: Chain):
    assert stored(chain) == "{'flow': 5.0}"
    chain.submit(update("pump", delete("flow"), increment("flow", 2), increment("starts", 2)))
    assert stored(chain) == "{'flow': 2.0, 'starts': 2}"
    assert "flow must be a double" in detail(chain, update("pump", set_("flow", 2**53 + 1)))


@pytest.mark.parametrize("amount", [1, 0.0])
def test_the_result_of_an_increment_must_fit(chain: Chain, amount: float):
    assert chain.submit(update("pump", set_("starts", 2**31 - 1))).committed
    assert "of 32 bits" in detail(chain, update("pump", increment("starts", amount)))


def test_a_target_is_or_extends_some_version_of_the_declared_model(chain: Chain):
    assert chain.submit(
        register_model(model("dtmi:utility:Tank;2")),
        register_model(model("dtmi:utility:Tower;1", extends=["dtmi:utility:Tank;2"])),
        create("tower", model="dtmi:utility:Tower;1"),
        create("motor", model=MOTOR),
        create("free", model="Tank"),
    ).committed
    for target in ("motor", "free"):
        rule = f"needs a twin whose model is or extends dtmi:utility:Tank, which {target} is not"
        assert detail(chain, relate("pump", "feeds", target)) == f"in {PUMP}, feeds {rule}"
    assert "did you mean feeds?" in detail(chain, relate("pump", "feed", "tower"))
    assert chain.submit(relate("pump", "feeds", "tower")).committed
    assert chain.submit(relate("pump", "motor.drives", "free")).committed


def test_removing_a_relationship_makes_room_under_its_multiplicity(chain: Chain):
    chain.submit(register_model(model(TANK)), create("a", model=TANK), create("b", model=TANK))
    assert chain.submit(relate("pump", "motor.drives", "a"), relate("pump", "feeds", "a")).committed
    assert "maxMultiplicity is 1" in detail(chain, relate("pump", "feeds", "b"))
    assert chain.submit(unrelate("pump", "feeds", "a"), relate("pump", "feeds", "b")).committed


def test_relationships_are_counted_by_name_before_a_twin_has_a_model(chain: Chain):
    chain.submit(create("free"), relate("free", "a", "pump"), relate("free", "a", "free"))
    assert named_count(chain.state, TwinId("free"), "a") == 2


@pytest.mark.parametrize(
    "operation", [update("pump", set_("flwo", 1)), relate("pump", "feeds", "pump")]
)
def test_an_author_who_may_not_read_the_twin_learns_nothing_of_its_model(
    chain: Chain, operation: Operation
):
    assert PUMP in detail(chain, operation, [OPERATOR])
    chain.submit(put_rule("pump", "everyone:operator", Permission.READ, effect=Effect.REVOKE))
    hidden = detail(chain, operation, [OPERATOR])
    assert hidden.endswith(" of pump; only its readers are given the reason")
    assert "dtmi" not in hidden
