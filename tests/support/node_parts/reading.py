"""Threads that read, and callers for whom they do, for tests of services without a port."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.roles import Role
from twinledger.server.calls.admission_control import CallSender
from twinledger.server.calls.readers import THREADS, ReaderThreads


def new_readers() -> ReaderThreads:
    """Its threads end with the test's process, or when nobody has them any more."""
    return ReaderThreads(ThreadPoolExecutor(THREADS))


def sender(caller: str = "utility/device", party: str = "utility") -> CallSender:
    return CallSender(caller, party, lambda: None)


def a_caller() -> Any:
    """Stands for a caller of whom nothing is asked but whose turn it is."""
    return SimpleNamespace(sender=sender())


AUDITOR: Any = SimpleNamespace(
    sender=sender(),
    record=SimpleNamespace(
        identity=IdentityName("utility/auditor"), member="utility", role=Role.AUDITOR
    ),
    recheck=lambda: None,
    block_time_us=lambda state: state.header(state.applied_height or 0).time_us,
    now_us=lambda: 0,
)
"""Reads everything."""
