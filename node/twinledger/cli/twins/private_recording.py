"""The part of `twin record` for a series that is private, or is to become so."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from twinledger.cli.shell.asking.options import refuse_to_ask
from twinledger.client import Ledger, Samples
from twinledger.client.internal import writing
from twinledger.client.internal.connection import session_of
from twinledger.client.internal.writing import (
    Privacy,
    audience,
    has_private_series,
    writer_of,
)

if TYPE_CHECKING:
    from twinledger.client.internal.writing import PrivateWrite


class Readership(NamedTuple):
    """Who gets some samples, and how long they are kept; 0 is for ever."""

    readers: Sequence[str]
    keep_days: int

    def __str__(self) -> str:
        return audience(*self)


async def private_write(
    ledger: Ledger, twin_id: str, series: str, privacy: Privacy
) -> "PrivateWrite | None":
    """Returns None if the samples are public."""
    if not (privacy.is_asked or await has_private_series(session_of(ledger))):
        return None
    write = await writing.PrivateWrite.of(
        writer_of(ledger), twin_id, series, privacy, may_begin=True
    )
    if write:
        refuse_to_ask("it would hold samples of a private series")
    return write


async def readership(write: "PrivateWrite", samples: Samples, *, dry_run: bool) -> list[Readership]:
    """Checks samples, warns, and returns who would get them."""
    if not samples:
        write.skip()
        return []
    bindings = (await write.check(samples, dry_run=dry_run)).bindings
    return [*dict.fromkeys(Readership(it.standing_readers, it.keep_days) for it in bindings)]
