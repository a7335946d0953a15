"""Works out which model a migrated twin had when each of its samples was recorded.

A migration keeps the samples, so a twin's present model may lack their series, or give it another
type or unit. An export notes the models in a file of their own. An archive without that file may
have a history that tells the same.
"""

import heapq
from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import groupby, repeat
from operator import itemgetter

from twinledger.bulk.records import EarlierModels
from twinledger.core.twins.models.describing import Part


class ModelTimeline:
    """Follows the updates of one twin, in order."""

    def __init__(self, twin_id: str) -> None:
        self._twin_id = twin_id
        self._models: list[str] = []
        self._times_us = defaultdict[str, dict[int, "array[int]"]](dict)
        self._withdrawn = defaultdict[str, Counter[tuple[int, int]]](Counter)

    def note_model(self, model: str) -> None:
        """Notes the twin's creation, or a migration."""
        self._models.append(model)

    def note_samples(self, series: str, times_us: Iterable[int]) -> None:
        """Notes the times of samples that were recorded under the newest model."""
        self._times_us[series].setdefault(len(self._models) - 1, array("q")).extend(times_us)

    def note_sample(self, series: str, time_us: int, model_index: int) -> None:
        """Notes a sample that is in no update, such as a private one."""
        self._times_us[series].setdefault(model_index, array("q")).append(time_us)

    def note_withdrawal(self, series: str, time_us: int, model_index: int) -> None:
        """Notes that a sample no longer counts, so that an archive lacks it."""
        self._withdrawn[series][time_us, model_index] += 1

    def forget(self, series: str) -> None:
        """Drops a series whose samples are not all known."""
        self._times_us.pop(series, None)

    def records(self, *, has_all_times: bool) -> Iterator[EarlierModels]:
        """Yields a record for each series. Only the ends of its batches may have been noted."""
        for series, by_model in sorted(self._times_us.items()):
            columns = [zip(sorted(times_us), repeat(index)) for index, times_us in by_model.items()]
            kept = _without(heapq.merge(*columns), self._withdrawn[series].copy())
            starts: list[tuple[int, int, int]] = []
            for time_us, of_time in groupby(kept, itemgetter(0)):
                for number, (_, index) in enumerate(of_time):
                    if not starts or starts[-1][2] != index:
                        starts.append((time_us, number, index))
            is_apart = len(starts) == len(by_model) and not any(start[1] for start in starts)
            if starts:
                yield EarlierModels(
                    self._twin_id, series, self._models, starts, has_all_times or is_apart
                )


def _without(
    samples: Iterable[tuple[int, int]], withdrawn: Counter[tuple[int, int]]
) -> Iterator[tuple[int, int]]:
    for sample in samples:
        if withdrawn.get(sample):
            withdrawn[sample] -= 1
        else:
            yield sample


def units_of(part: Part | None) -> frozenset[tuple[str, str]]:
    """Returns the unit of a series and those of all fields inside it, each with its name."""
    if part is None or part.kind != "telemetry":
        return frozenset()
    units = set[tuple[str, str]]()
    seen = set[int]()
    unread = [("", part.content.telemetry)]
    while unread:
        name, quantity = unread.pop()
        if quantity.unit:
            units.add((name, quantity.unit))
        if quantity.schema.HasField("complex") and quantity.schema.complex not in seen:
            seen.add(quantity.schema.complex)
            inner = part.model.schemas[quantity.schema.complex]
            unread += [(field.name, field.quantity) for field in inner.object.fields]
            unread += [("", inner.map), ("", type(quantity)(schema=inner.array))]
    return frozenset(units)
