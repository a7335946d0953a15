"""Where one twin has been: its last positions, as far as the reader may have them."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.mirror.graphs import coordinates
from twinledger.mirror.graphs.coordinates import Source
from twinledger.mirror.graphs.layout import Point
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import Page, Sample
from twinledger.mirror.reading.series import plots, samples
from twinledger.mirror.reading.view import View

POSITIONS_MAX: Final = 1_000
_HALF_TURN: Final = 180


class Fix(NamedTuple):
    """A position with its time."""

    time_us: int
    point: Point


@dataclass(frozen=True, slots=True)
class Route:
    """The positions of a twin, in order of time. It has at least one.

    Attributes:
        stretches: A new one begins after a time that the reader lacks, and at the date line.
        is_cut: Whether there are earlier positions.
        has_gaps: Whether the reader lacks a part of a private series.
    """

    twin_id: str
    model: str
    source: Source
    stretches: tuple[tuple[Fix, ...], ...]
    is_cut: bool
    has_gaps: bool

    @property
    def fixes(self) -> list[Fix]:
        """All its positions."""
        return [fix for stretch in self.stretches for fix in stretch]

    @property
    def is_moving(self) -> bool:
        """Whether any two positions differ."""
        return len({fix.point for fix in self.fixes}) > 1


def of_twin(view: View, twin_id: str) -> Route | None:
    """Returns a twin's route; None if it has no position. Raises TWIN_NOT_FOUND."""
    twin = twins.get(view, twin_id)
    source = coordinates.source_in({key: value.value for key, value in twin.values.items()})
    if source is None:
        return None
    since_us = [plots.time_of_recent(view, twin_id, key, POSITIONS_MAX) for key in source.keys]
    from_us = max((time_us for time_us in since_us if time_us is not None), default=None)
    # With room for values that share the first time.
    limit = 2 * POSITIONS_MAX
    pages = [samples.page(view, twin_id, key, from_us=from_us, limit=limit) for key in source.keys]
    if any(page.next for page in pages):  # its end would not be where the twin is
        return None
    gaps_us = [gap.from_us for page in pages for gap in page.gaps]
    stretches = list[list[Fix]]()
    for fix in _fixes(source, pages):
        last = stretches[-1][-1] if stretches else None
        if (
            last is None
            or any(last.time_us < gap_us <= fix.time_us for gap_us in gaps_us)
            or (source.geographic and abs(fix.point[0] - last.point[0]) > _HALF_TURN)
        ):
            stretches.append([])
        stretches[-1].append(fix)
    if not stretches:
        return None
    is_cut = from_us is not None
    has_gaps = any(page.gaps for page in pages)
    return Route(twin.id, twin.model, source, tuple(map(tuple, stretches)), is_cut, has_gaps)


def _fixes(source: Source, pages: list[Page[Sample]]) -> Iterator[Fix]:
    """Yields a position for each time. Of two coordinates, each holds until its next value."""
    values = [
        (sample.time_us, n, sample.value) for n, page in enumerate(pages) for sample in page.items
    ]
    present: dict[int, CanonicalValue] = {}
    for time_us, at_once in groupby(sorted(values, key=itemgetter(0)), itemgetter(0)):
        present |= {n: value for _, n, value in at_once}
        if point := source.point([present.get(n) for n in range(len(pages))]):
            yield Fix(time_us, point)
