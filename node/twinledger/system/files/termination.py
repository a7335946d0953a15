"""Runs a command's clean-up when SIGTERM or a closed terminal ends it."""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from twinledger.system.files import platform

_actions: Final = list[Callable[[], None]]()


@contextmanager
def before_termination(action: Callable[[], None]) -> Iterator[None]:
    """Has those signals run a function first, unless the process has handlers of its own."""
    with ExitStack() as stack:
        _actions.append(action)
        stack.callback(_actions.remove, action)
        for number in platform.termination_signals():
            if signal.getsignal(number) is signal.SIG_DFL:
                with suppress(ValueError):  # outside the main thread
                    stack.callback(signal.signal, number, signal.signal(number, _end))
        yield


def _end(number: int, _frame: object) -> None:
    try:
        with ExitStack() as stack:  # each runs, even if another cannot write to its terminal
            for action in _actions:
                stack.callback(action)
    finally:
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        os._exit(128 + number)  # a container's first process survives that signal
