"""Holds the risks that the caller of a write has accepted, for every transaction of that call.

It is a context variable, since one call may sign in many places. The command line sets it for a
whole command.
"""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path

OLD_US: Final = 600_000_000
"""A sample is old if it was taken longer than this before the caller handed it over."""


class Consent(NamedTuple):
    """The options of a call that override a refusal.

    Attributes:
        public: Its plain values are meant for every member, also where a path is or was private.
        allow_commands: Its old samples may make rules send commands and set desired values.
        ignore_rules: A series may be private although a rule reads it.
        allow_implausible: Its times in 1970 are meant, and so are its latitudes and longitudes.
    """

    public: bool = False
    allow_commands: bool = False
    ignore_rules: bool = False
    allow_implausible: bool = False


NO_CONSENT: Final = Consent()
_consent: Final = ContextVar("consent", default=NO_CONSENT)
_UNCHANGED: Final = nullcontext()
current_consent: Final = _consent.get


def consenting(
    public: bool = False,
    allow_commands: bool = False,
    ignore_rules: bool = False,
    allow_implausible: bool = False,
) -> AbstractContextManager[None]:
    """Adds to the consent of the current call, for a block and the tasks that it starts."""
    if public or allow_commands or ignore_rules or allow_implausible:
        return _added(Consent(public, allow_commands, ignore_rules, allow_implausible))
    return _UNCHANGED


def declared_paths(public: Iterable[str] | bool) -> frozenset[str]:
    """Returns the paths of the names that a batcher, an outbox or a connector declares public.

    Such a writer cannot declare everything, since it does not know the names that it will get.

    Raises:
        LedgerError: BAD_REQUEST unless it is a list or False; BAD_PATH.
    """
    if public is False:
        return frozenset()
    if isinstance(public, bool | str):
        detail = "public must be a list of names here, so that a mistyped name is not published"
        step = 'List the series and properties that every member may see: public = ["battery"].'
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
    return frozenset(map(escape_path, public))


def allow_implausible() -> AbstractContextManager[None]:
    """Lets a `with` block write times in 1970, and latitudes and longitudes that are out of range.

    It must enclose the whole of a batcher's block, and both the plan and the run of an import.
    """
    return consenting(allow_implausible=True)


@contextmanager
def _added(more: Consent) -> Iterator[None]:
    token = _consent.set(Consent(*map(max, current_consent(), more, strict=False)))
    try:
        yield
    finally:
        _consent.reset(token)
