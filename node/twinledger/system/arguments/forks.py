"""Refuses to use gRPC in a process that was forked while gRPC was in use.

gRPC completes all asynchronous calls of a process in one thread, which runs for as long as any
channel or call exists. A forked child inherits gRPC's belief that this thread runs, but not the
thread. So every call would wait for ever, whatever its timeout, also on a new channel. Freeing an
inherited channel would hang or crash the child too.

The child must not run a channel's event loop either. The two processes share its sockets, so the
child would take the parent's wake-ups, and both would wait for ever. No exception could end that,
because `asyncio.run` runs the loop again to cancel its tasks. So such a child is ended.
"""

import gc
import os
import sys
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NoReturn
from weakref import WeakKeyDictionary

from twinledger.core.ledger.errors import Code, LedgerError

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

_POLLER: Final = "(_poll_wrapper)"
"""How the name of gRPC's thread ends. gRPC has no public way to ask whether it runs."""
_INHERITED_LOOP: Final = (
    "twinledger: this process was forked while a client existed, and cannot run its parent's event"
    ' loop. Connect only after the fork, or start workers with multiprocessing\'s "spawn" or'
    ' "forkserver". A child that needs no client ends with os._exit.\n'
)


@dataclass(slots=True)
class _Process:
    was_polling_before_fork: bool = False
    has_lost_poller: bool = False
    channels: "WeakKeyDictionary[object, AbstractEventLoop]" = field(
        default_factory=WeakKeyDictionary
    )


_process: Final = _Process()


def noted[Channel](channel: Channel, loop: "AbstractEventLoop") -> Channel:
    """Returns a new channel. A forked child will never free it, and never run its loop."""
    _process.channels[channel] = loop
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
    return any(thread.name.endswith(_POLLER) for thread in threading.enumerate())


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
        for loop in set(_process.channels.values()):
            if not loop.is_closed():
                loop.call_soon_threadsafe(_end_child)


def _end_child() -> NoReturn:
    with suppress(AttributeError, OSError, ValueError):  # they may be absent or closed
        sys.stderr.write(_INHERITED_LOOP)
        sys.stderr.flush()
        sys.stdout.flush()
    os._exit(1)


if hasattr(os, "register_at_fork"):  # Windows does not fork
    os.register_at_fork(before=_note_poller, after_in_child=_note_child)
