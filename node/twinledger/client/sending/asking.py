"""Tells a write that it runs inside `Approvals.ask_for` (``approvals.adapter``)."""

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Final, NoReturn

from twinledger.core.ledger.errors import Code, LedgerError

ADAPTER: Final = ContextVar[Callable[..., Awaitable[NoReturn]] | None]("ask_for", default=None)
"""Takes a writer, operations and authors, and puts those up for approval."""
current_adapter: Final = ADAPTER.get


def not_approvable(fault: str) -> LedgerError:
    """Returns the error for a write that cannot be put up for approval."""
    return LedgerError(Code.NOT_APPROVABLE, f"{fault}. Nothing was sent")


def refuse_if_asking(fault: str) -> None:
    """Raises NOT_APPROVABLE inside `ask_for`. Call it before anything is sent or stored."""
    if current_adapter() is not None:
        raise not_approvable(fault)
