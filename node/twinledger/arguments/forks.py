"""Refuses to use gRPC in a process that was forked while gRPC was in use.

gRPC completes all asynchronous calls of a process in one thread, which runs for as long as any
channel or call exists. A forked child inherits gRPC's belief that this thread runs, but not the
thread. So every call would wait for ever, whatever its timeout, also on a new channel. Freeing an
inherited channel would hang or crash the child too.
"""

import gc
import os
import threading
from dataclasses import dataclass, field
from typing import Final
from weakref import WeakSet

from twinledger.ledger.errors import Code, LedgerError

_POLLER: Final = "(_poll_wrapper)"
"""How the name of gRPC's thread ends. gRPC has no public way to ask whether it runs."""


@dataclass(slots=True)
class _Process:
    was_polling_before_fork: bool = False
    has_lost_poller: bool = False
    channels: WeakSet[object] = field(default_factory=WeakSet)


_process: Final = _Process()


def noted[Channel](channel: Channel) -> Channel:
    """Returns a new channel, which a forked child will never free."""
    _process.channels.add(channel)
    return channel


def is_forked() -> bool:
    """Returns whether this process has inherited connections, which only its parent can use."""
    return _process.has_lost_poller


def refuse_if_forked() -> None:
    """Raises the error of `forked` if no call of this process could ever end."""
    if _process.has_lost_poller:
        raise forked()


def forked() -> LedgerError:
    """Returns the error for a client in a forked process."""
    return LedgerError(
        Code.BAD_REQUEST,
        "this process was forked while a client or another gRPC channel existed, and gRPC does"
        " not survive a fork",
        next_step="Nothing was sent. Connect only after the fork, or start workers with"
        ' multiprocessing\'s "spawn" or "forkserver".',
    )


def _is_polling() -> bool:
    return any(each.name.endswith(_POLLER) for each in threading.enumerate())


def _note_poller() -> None:
    if _is_polling():
        gc.collect()  # the channels of closed clients may be garbage, which keeps the thread alive
    _process.was_polling_before_fork = _is_polling()


def _note_child() -> None:
    if _process.was_polling_before_fork:
        _process.has_lost_poller = True
        # A frozen cycle outlives all other references, also while the interpreter exits.
        kept: list[object] = [*_process.channels]
        kept.append(kept)
        gc.freeze()


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(before=_note_poller, after_in_child=_note_child)
