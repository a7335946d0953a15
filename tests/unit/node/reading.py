"""Threads that read, and callers for whom they do, for tests of services without a port."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

from twinledger.node.calls.intake import Sender
from twinledger.node.calls.readers import THREADS, Readers


def new_readers() -> Readers:
    """Its threads end with the test's process, or when nobody has them any more."""
    return Readers(ThreadPoolExecutor(THREADS))


def sender(caller: str = "utility/device", party: str = "utility") -> Sender:
    return Sender(caller, party, lambda: None)


def a_caller() -> Any:
    """Stands for a caller of whom nothing is asked but whose turn it is."""
    return SimpleNamespace(sender=sender())
