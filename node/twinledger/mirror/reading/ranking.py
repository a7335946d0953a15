"""Ranks twins by the numbers of a series or property in a period."""

from enum import StrEnum

from twinledger.mirror.reading.answers import Ranking
from twinledger.mirror.reading.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.view import View


class Statistic(StrEnum):
    """The figure by which twins are ranked."""

    COUNT = "count"
    MIN = "min"
    MAX = "max"
    MEAN = "mean"
    SUM = "sum"


def rank(
    view: View,
    path: str,
    where: Filter = EVERY_TWIN,
    *,
    from_us: int | None = None,
    to_us: int | None = None,
    by: Statistic = Statistic.MEAN,
    ascending: bool = False,
    limit: int = 20,
) -> Ranking:
    """Returns the twins with the greatest statistic, or with the least."""
    raise NotImplementedError
