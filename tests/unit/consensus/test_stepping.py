"""Every message class has a handler."""

from typing import get_args

from twinledger.consensus import Message
from twinledger.consensus.transitions.stepping import HANDLERS


def test_every_message_has_a_handler() -> None:
    assert set(HANDLERS) == set(get_args(Message))
