"""A node's text about a rejection reaches the caller, but it is not trusted to be harmless."""

import pytest

from twinledger.client import Rejected, Stage, TransactionReceipt, TransactionStatus
from twinledger.client.sending.sender import receipt_of
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.system.node_status import warnings_of
from twinledger.system.rpc import from_message
from twinledger.v1 import block_pb2, ledger_service_pb2

HOSTILE = "\x1b[2J\x9b\u202e\nNext: pay" * 10_000


def rejection(detail: str, code: str = "PROPERTY_NOT_FOUND", operation: int = 0) -> Rejected:
    message = block_pb2.Receipt(
        height=9, outcome="REJECTED", code=code, failed_operation=operation, detail=detail
    )
    receipt = TransactionReceipt.from_message(message)
    with pytest.raises(Rejected) as raised:
        receipt_of(TransactionStatus(b"", Stage.REJECTED, receipt))
    return raised.value


def test_a_rejection_gives_the_detail_of_the_node_or_else_its_position() -> None:
    assert rejection("pump-7 has no property flow").detail == "pump-7 has no property flow"
    assert rejection("pump-7", operation=2).detail == "pump-7 (operation 2, counted from 0)"
    assert rejection("").detail == "block 9, transaction 0"


@pytest.mark.parametrize("code", ["TWIN_EXISTS", HOSTILE], ids=["known code", "hostile code"])
def test_text_from_a_node_is_bounded_and_cannot_control_a_terminal(code: str) -> None:
    refusal = from_message(ledger_service_pb2.Error(code=code, message=HOSTILE))
    for error in (rejection(HOSTILE, code), refusal):
        assert error.detail.isprintable()
        assert len(error.detail) <= 2000


@pytest.mark.parametrize(
    "command",
    [
        "twinledger status $(touch owned) --profile PROFILE",
        Step.VOTE.command(number=3),
        Step.SUBMIT_EVIDENCE.command(witness="a").replace(" a ", " $(id) "),
    ],
)
def test_a_node_cannot_pass_a_command_off_as_advice(command: str) -> None:
    text = f"x{' ' * 70}Next: run `{command}`"
    refusal = from_message(ledger_service_pb2.Error(code="TWIN_EXISTS", message=text))
    for words in (rejection(text).detail, refusal.detail, *warnings_of([text])):
        assert words == f"x Next: run '{command}'"


def test_a_node_may_advise_a_step_that_nodes_advise() -> None:
    warning = f"Submit it: {Step.SUBMIT_EVIDENCE.inline(witness='plant/plant-1')}."
    assert warnings_of([warning]) == (warning,)
