"""Asks the installed formats before private content is erased, unshared or shared.

An import may keep a second copy of private data, such as the documents from which it derived a
series. Only its format knows where, so each format can refuse a change that would miss the copy.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING

from twinledger.core.ledger.frozen import frozen
from twinledger.system.plugins import FORMATS, load_plugins

if TYPE_CHECKING:  # every format imports this module, and the help of a command loads those
    from twinledger.client.connection.session import Session
    from twinledger.client.content.changing import Selection
    from twinledger.client.content.opening import Opener
    from twinledger.client.plans.writer import Writer
    from twinledger.client.reading.verified_reads import Reads
    from twinledger.client.records.twins import Twin


@frozen
class ContentChange:
    """An erasure or a change of readers that is about to be sent.

    Attributes:
        twin: The twin as it is now.
        name: The path at or below which the change applies; empty for all of the twin.
        selection: The private values, files and series that the name reaches.
        writer: With `reads` and `opener`, the parts of the client that makes the change.
        timeout_seconds: How long to try each read.
    """

    twin: "Twin"
    name: str
    selection: "Selection"
    writer: "Writer"
    reads: "Reads"
    opener: "Opener"
    timeout_seconds: float | None

    @property
    def session(self) -> "Session":
        """The client's connection to the nodes."""
        return self.writer.session


@frozen
class Sharing:
    """The terms of a share, as `Contents.share` takes them. `keep_days` is 0 for ever."""

    readers: frozenset[str]
    keep_days: int | None
    share_labels: Collection[str]
    share_narratives: bool


class ContentGuard:
    """The checks of one format. Each refuses a change by raising a `LedgerError`."""

    async def check_erasure(self, change: ContentChange) -> None:
        """Raises if a copy of the erased data would stay."""

    async def check_unsharing(self, change: ContentChange, readers: frozenset[str]) -> None:
        """Raises if one of the removed readers would go on reading a copy."""

    async def check_sharing(self, change: ContentChange, sharing: Sharing) -> None:
        """Raises if the new readers would get what an import has kept back from them.

        It is called only for the twins of ``share_exposure``, whose unchecked shares nodes refuse.
        """


def all_guards() -> list[ContentGuard]:
    """Returns the guard of every format. Raises PLUGIN_FAILED if one cannot be asked."""
    return load_plugins(FORMATS, ContentGuard).complete()
