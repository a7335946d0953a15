"""Lists of twins, and one twin."""

from collections.abc import Sequence

from twinledger.mirror.reading.answers import ListedTwin, Page, Point, TwinDetail
from twinledger.mirror.reading.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.view import View


def page(
    view: View,
    where: Filter = EVERY_TWIN,
    *,
    sort: str = "id",
    columns: Sequence[str] = (),
    limit: int = 100,
    after: str | None = None,
) -> Page[ListedTwin]:
    """Returns twins, sorted by `id` or a path; `-` before it reverses. `columns` are paths."""
    raise NotImplementedError


def count(view: View, where: Filter = EVERY_TWIN, *, most: int = 10_000) -> int:
    """Returns the number of twins that match, but no more than `most`."""
    raise NotImplementedError


def get(view: View, twin_id: str, *, time_us: int | None = None) -> TwinDetail:
    """Returns a twin at the view's height, or at an effective time."""
    raise NotImplementedError


def values_at(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    *,
    time_us: int | None = None,
    limit: int = 10_000,
) -> dict[str, Point]:
    """Returns the value at a path by twin id, now or at an effective time."""
    raise NotImplementedError
