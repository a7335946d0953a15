"""Requests and answers, as both implementations of the ledger execute them."""

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain, signer
from tests.support.ledger.wire import (
    admit,
    create,
    migrate,
    put_rule,
    put_sign_off,
    retire,
    revoke,
    transfer,
)
from tests.support.reference.comparison import Both
from tests.support.twins.build import command, component, model, prop
from tests.support.twins.content import commands
from twinledger.client import Operation, Value
from twinledger.client.operations import answer_command, register_model, send_command
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.commands import Command
from twinledger.core.twins.operations.commands import KEPT_MAX

DEVICE, OTHER_DEVICE = signer("utility/device"), signer("utility/other")
FOREIGN_DEVICE = signer("maker/device")
OPERATORS = [signer(f"utility/op{number}") for number in range(2)]
GUESTS = [signer(f"maker/op{number}") for number in range(3)]


@pytest.fixture
def chain() -> Chain:
    chain = Both()
    roles = {Role.DEVICE: [DEVICE, OTHER_DEVICE, FOREIGN_DEVICE], Role.OPERATOR: OPERATORS + GUESTS}
    admits = [
        admit(who.identity, who.key.public_key, role) for role in roles for who in roles[role]
    ]
    assert chain.submit(*admits, create("pump"), by=[UTILITY, MAKER]).committed
    return chain


def request(chain: Chain, value: Value = None, *, seconds: int = 1, device: str = "") -> Operation:
    deadline_us = chain.now_us + seconds * SECOND_US
    return send_command("pump", "reboot", value, deadline=deadline_us, device=device)


def sent(chain: Chain, operation: Operation) -> int:
    (event,) = chain.submit(operation).events
    return event.version


def answered(chain: Chain, number: int, *by: Signer) -> str:
    return chain.outcome(answer_command("pump", "reboot", number), by=by or [DEVICE])


def kept(chain: Chain) -> tuple[Command, ...]:
    return commands(chain.state, TwinId("pump"))


def test_a_request_is_numbered_by_the_version_that_it_made_and_keeps_its_answer(chain: Chain):
    (asked,) = chain.submit(request(chain, {"delay": 5})).events
    (done,) = chain.submit(answer_command("pump", "reboot", 2, [1.5]), by=[DEVICE]).events
    assert (asked.kind, asked.version) == ("COMMAND_SENT", 2)
    assert (done.kind, done.version) == ("COMMAND_ANSWERED", 3)
    (stored,) = kept(chain)
    assert (stored.number, stored.value, stored.sender) == (2, {"delay": 5}, UTILITY.identity)
    assert (stored.answered, stored.result, stored.error) == (True, [1.5], None)
    assert stored.origin.authors == (DEVICE.identity,)


def test_the_owners_admins_and_operators_send_and_others_need_a_grant(chain: Chain):
    def outcomes() -> list[str]:
        return [chain.outcome(request(chain), by=[who]) for who in (OPERATORS[0], DEVICE, MAKER)]

    assert outcomes() == ["COMMITTED", "ACCESS_DENIED", "ACCESS_DENIED"]
    chain.submit(put_rule("pump", "member:maker", Permission.COMMAND, path="command/reboot"))
    assert outcomes() == ["COMMITTED", "ACCESS_DENIED", "COMMITTED"]
    other = send_command("pump", "open", deadline=chain.now_us + 1)
    assert chain.outcome(other, by=[MAKER]) == "ACCESS_DENIED"


def test_a_sign_off_guards_sending_and_not_answering(chain: Chain):
    chain.submit(put_sign_off("pump", 1, ["member:maker"], Permission.COMMAND, path="command"))
    assert chain.outcome(request(chain)) == "SIGN_OFF_MISSING"
    assert chain.outcome(request(chain), by=[UTILITY, MAKER]) == "COMMITTED"
    assert answered(chain, 3) == "COMMITTED"


@pytest.mark.parametrize(
    ("ahead_us", "outcome"),
    [
        (0, "DEADLINE_PASSED"),
        (1, "COMMITTED"),
        (DAY_US, "COMMITTED"),
        (DAY_US + 1, "DEADLINE_TOO_FAR"),
    ],
)
def test_a_deadline_lies_within_the_next_day(chain: Chain, ahead_us: int, outcome: str):
    assert chain.outcome(send_command("pump", "x", deadline=chain.now_us + ahead_us)) == outcome


def test_a_value_may_have_8_kib(chain: Chain):
    fitting, longer = (request(chain, "x" * length) for length in (8_192 - 5, 8_192 - 4))
    assert (chain.outcome(fitting), chain.outcome(longer)) == ("COMMITTED", "BAD_COMMAND")


def test_a_request_is_answered_once_and_before_its_deadline(chain: Chain):
    first, second = sent(chain, request(chain)), sent(chain, request(chain))
    chain.append(time_us=chain.now_us + SECOND_US - 1)
    assert answered(chain, first) == "COMMITTED"
    assert answered(chain, first, OTHER_DEVICE) == "COMMAND_ANSWERED"
    chain.append(time_us=chain.now_us + 1)
    assert answered(chain, first) == "COMMAND_ANSWERED"
    assert answered(chain, second) == "COMMAND_EXPIRED"


def test_an_answer_names_a_request_by_both_name_and_number(chain: Chain):
    number = sent(chain, request(chain))
    assert answered(chain, number + 1) == "COMMAND_NOT_FOUND"
    assert chain.outcome(answer_command("pump", "open", number), by=[DEVICE]) == "COMMAND_NOT_FOUND"


def test_one_author_must_be_both_a_device_and_allowed_to_write(chain: Chain):
    number = sent(chain, request(chain))
    assert answered(chain, number, UTILITY) == "WRONG_DEVICE"
    assert answered(chain, number, FOREIGN_DEVICE) == "ACCESS_DENIED"
    assert answered(chain, number, UTILITY, FOREIGN_DEVICE) == "WRONG_DEVICE"
    chain.submit(put_rule("pump", "member:maker", Permission.WRITE, path="command/reboot"))
    assert answered(chain, number, FOREIGN_DEVICE) == "COMMITTED"


def test_a_request_that_names_a_device_is_answered_by_no_other(chain: Chain):
    number = sent(chain, request(chain, device=DEVICE.identity))
    assert answered(chain, number, OTHER_DEVICE) == "WRONG_DEVICE"
    assert DEVICE.identity in chain.newest.refusals[0].detail
    chain.submit(
        put_rule("pump", "everyone", Permission.READ, path="command", effect=Effect.REVOKE)
    )
    assert answered(chain, number, OTHER_DEVICE) == "WRONG_DEVICE"
    assert DEVICE.identity not in chain.newest.refusals[0].detail
    assert answered(chain, number) == "COMMITTED"


def test_a_request_cannot_name_an_identity_that_could_never_answer(chain: Chain):
    chain.submit(revoke(OTHER_DEVICE.identity))
    for name in ("utility/misspelt", OTHER_DEVICE.identity, OPERATORS[0].identity):
        assert chain.outcome(request(chain, device=name)) == "WRONG_DEVICE"


def test_neither_one_sender_nor_all_guests_can_crowd_out_the_owner(chain: Chain):
    def taken(who: Signer) -> int:
        receipts = chain.append(*[chain.sign(request(chain), by=[who]) for _ in range(9)])
        assert receipts[-1].outcome == "TOO_MANY_COMMANDS"
        return sum(each.committed for each in receipts)

    chain.submit(put_rule("pump", "member:maker", Permission.COMMAND))
    assert [taken(who) for who in (*GUESTS, *OPERATORS, UTILITY)] == [8, 8, 0, 8, 8, 0]
    assert answered(chain, kept(chain)[0].number) == "COMMITTED"
    assert taken(UTILITY) == 1


def test_requests_that_nobody_answers_neither_pile_up_nor_push_out_open_ones(chain: Chain):
    def flood(rounds: int) -> None:
        for _ in range(rounds):
            assert chain.submit(*[request(chain)] * 7).committed
            chain.append(time_us=chain.now_us + SECOND_US)

    oldest = sent(chain, request(chain, seconds=1_000))
    flood(8)
    assert len(kept(chain)) == KEPT_MAX
    assert answered(chain, oldest) == "COMMITTED"
    flood(1)
    assert kept(chain)[0].number == oldest  # it closed later than those that were dropped
    assert answered(chain, oldest + 1) == "COMMAND_NOT_FOUND"


def test_a_retired_twin_takes_neither_requests_nor_answers(chain: Chain):
    number = sent(chain, request(chain))
    chain.submit(retire("pump"))
    assert (chain.outcome(request(chain)), answered(chain, number)) == ("TWIN_RETIRED",) * 2


def test_a_transfer_drops_the_former_owners_requests_for_good(chain: Chain):
    number = sent(chain, request(chain))
    chain.submit(transfer("pump", "maker"), by=[UTILITY, MAKER])
    assert list(chain.state.scan(b"command")) == []
    assert answered(chain, number, FOREIGN_DEVICE) == "COMMAND_NOT_FOUND"


FIRST, SECOND = "dtmi:utility:Pump;1", "dtmi:utility:Pump;2"


@pytest.fixture
def modelled(chain: Chain) -> Chain:
    """The pump has the first of two models, which differ in the response to `reboot`."""
    motor = model("dtmi:utility:Motor;1", command("stop"))
    contents = (component("motor", motor.id), prop("flow", "double"))
    models = [
        model(model_id, command("reboot", "double", response), *contents)
        for model_id, response in ((FIRST, "double"), (SECOND, "string"))
    ]
    assert chain.submit(*map(register_model, (motor, *models)), migrate("pump", FIRST)).committed
    return chain


@pytest.mark.parametrize(
    ("name", "value", "detail"),
    [
        ("rebot", 1, "rebot is not defined"),
        ("flow", 1, "flow is a property"),
        ("reboot", "now", "reboot/request must be"),
        ("reboot", None, "not null"),
        ("motor/stop", 1, "motor/stop has no value in its request"),
    ],
)
def test_a_model_checks_a_requests_name_and_value(
    modelled: Chain, name: str, value: Value, detail: str
):
    refused = send_command("pump", name, value, deadline=modelled.now_us + 1)
    assert modelled.outcome(refused) == "MODEL_VIOLATION"
    assert detail in modelled.newest.refusals[0].detail


def test_a_sender_who_may_not_read_the_twin_does_not_learn_its_model(modelled: Chain):
    modelled.submit(put_rule("pump", "member:maker", Permission.COMMAND))
    assert modelled.outcome(request(modelled, "now"), by=GUESTS[:1]) == "MODEL_VIOLATION"
    assert FIRST not in modelled.newest.refusals[0].detail


def test_a_model_without_values_takes_none_and_an_error_always_fits(modelled: Chain):
    def outcome(name: str, number: int, result: Value = None, error: str | None = None) -> str:
        answer = answer_command("pump", name, number, result, error=error)
        return modelled.outcome(answer, by=[DEVICE])

    stop = sent(modelled, send_command("pump", "motor/stop", deadline=modelled.now_us + 1))
    reboot = sent(modelled, request(modelled, 1))
    assert (outcome("motor/stop", stop, 1), outcome("reboot", reboot)) == ("MODEL_VIOLATION",) * 2
    assert outcome("motor/stop", stop) == outcome("reboot", reboot, error="no") == "COMMITTED"


def test_an_answer_is_checked_against_the_model_of_its_request(modelled: Chain):
    def outcomes(number: int, *results: Value) -> list[str]:
        answers = [answer_command("pump", "reboot", number, each) for each in results]
        return [modelled.outcome(each, by=[DEVICE]) for each in answers]

    before = sent(modelled, request(modelled, 5))
    assert modelled.submit(migrate("pump", SECOND)).committed
    after = sent(modelled, request(modelled, 5))
    assert outcomes(before, "up", 7) == outcomes(after, 7, "up") == ["MODEL_VIOLATION", "COMMITTED"]
    assert (
        repr([(each.value, each.result) for each in kept(modelled)]) == "[(5.0, 7.0), (5.0, 'up')]"
    )
