"""The values of a series or property over time. `to_us` is excluded."""

from twinledger.mirror.reading.answers import Chart, Page, Reporters, Sample
from twinledger.mirror.reading.view import View


def page(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    limit: int = 1000,
    after: str | None = None,
) -> Page[Sample]:
    """Returns samples, or a property's values, by time."""
    raise NotImplementedError


def chart(
    view: View,
    twin_id: str,
    path: str,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    every_us: int | None = None,
    points: int = 300,
) -> Chart:
    """Returns buckets of `every_us`, or else at most `points` buckets of a round length."""
    raise NotImplementedError


def reporters(
    view: View, twin_id: str, path: str, *, from_us: int | None = None, to_us: int | None = None
) -> Reporters:
    """Returns the authors of the values in a period."""
    raise NotImplementedError


def parse_every(text: str) -> int:
    """Returns the microseconds of a length such as `5m`, or raises BAD_REQUEST."""
    raise NotImplementedError
