"""Warns a program of a likely mistake that the ledger would accept. The call goes on."""

import sys
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, cast

from twinledger.core.inputs.findings import Finding

_REMEMBERED_MAX: Final = 1024
_NEVER_RAISED: Final = frozenset(
    {"READER_LEFT_OUT", "SENSOR_UNCERTAIN", "SERIES_STAYS", "STILL_STORED"}
)
"""Correct programs meet these, as when they share a value first and grant the right next."""
_NOT_THE_CALLER: Final = frozenset({"twinledger", "asyncio", "contextlib"})


class LedgerWarning(UserWarning):
    """A call is valid, but its effect or its answer is probably not what the caller expects.

    With ``warnings.simplefilter("error", LedgerWarning)`` it is raised, before anything is signed.
    After a transaction has taken effect it is only displayed: raising it would lose the receipt.
    """

    @property
    def finding(self) -> Finding:
        """Its sentence, with a code and fields."""
        return cast("Finding", self.args[0])


class _Line(NamedTuple):
    file: str
    number: int
    module: str


_waiting_line: Final = ContextVar[_Line | None]("waiting_line", default=None)
_receiver: Final = ContextVar[Callable[[Finding], None] | None]("receiver", default=None)
_registry: Final[dict[Any, Any]] = {}
"""What Python has displayed. Its own registries never forget, and our texts name twins."""


def warn(findings: Iterable[Finding], *, may_raise: bool = True) -> None:
    """Issues each finding as a `LedgerWarning`, at the line of the program that called the SDK."""
    for text in findings:
        if receive := _receiver.get():
            receive(text)
            continue
        if len(_registry) > _REMEMBERED_MAX:
            _registry.clear()
        line = _waiting_line.get() or _calling_line()
        try:
            warnings.warn_explicit(text, LedgerWarning, *line, _registry)
        except LedgerWarning as warning:
            if may_raise and text.code not in _NEVER_RAISED:
                raise
            warnings.showwarning(warning, LedgerWarning, line.file, line.number)


@contextmanager
def redirected(receive: Callable[[Finding], None]) -> Iterator[None]:
    """Hands the warnings of a block, and of the tasks that it starts, to a function instead."""
    token = _receiver.set(receive)
    try:
        yield
    finally:
        _receiver.reset(token)


@contextmanager
def from_this_line() -> Iterator[None]:
    """Makes tasks that a block starts in another thread warn at the line that waits for them."""
    token = _waiting_line.set(_calling_line())
    try:
        yield
    finally:
        _waiting_line.reset(token)


def _calling_line() -> _Line:
    frame = sys._getframe(1)  # noqa: SLF001 - `inspect.stack` would read the source files
    while frame.f_back and _module(frame.f_globals).partition(".")[0] in _NOT_THE_CALLER:
        frame = frame.f_back
    return _Line(frame.f_code.co_filename, frame.f_lineno, _module(frame.f_globals))


def _module(variables: dict[str, Any]) -> str:
    return str(variables.get("__name__", "twinledger"))  # generated code has no name
