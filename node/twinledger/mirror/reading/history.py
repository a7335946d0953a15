"""The updates of twins."""

from collections.abc import Sequence

from twinledger.client.records.receipts import Cursor
from twinledger.mirror.reading.answers import HistoryEntry, Page, UpdateBatch
from twinledger.mirror.reading.view import View


def of_twin(
    view: View,
    twin_id: str,
    *,
    until_us: int | None = None,
    limit: int = 100,
    after: str | None = None,
) -> Page[HistoryEntry]:
    """Returns a twin's updates, the newest first; `until_us` is an effective time."""
    raise NotImplementedError


def recent(view: View, *, limit: int = 10) -> tuple[HistoryEntry, ...]:
    """Returns the newest updates that the reader may read."""
    raise NotImplementedError


def updates_after(
    view: View, cursor: Cursor | None, *, twin_ids: Sequence[str] = (), prefix: str = ""
) -> UpdateBatch:
    """Returns the next updates after a cursor. Without one it only returns the newest cursor."""
    raise NotImplementedError
