"""Merges small files. A sample is rewritten each time its day has grown eightfold."""

from collections import defaultdict
from typing import Final

from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.lake.keeping import figures
from twinledger.mirror.lake.keeping.store import runs_of
from twinledger.mirror.lake.keeping.work import Work
from twinledger.mirror.lake.manifest import DayId, File, Kind

_FACTOR: Final = 8
_RUNS_MAX: Final = 16
"""Each run that a merge or a seal reads takes about 10 MB."""
_SMALL_ROWS: Final = 1 << 12
_QUICK_ROWS: Final = 1 << 20


def compact_quickly(work: Work, at: DayId) -> None:
    """Keeps the newest files few, and their totals ready. It never pauses."""
    fresh = [file for file in work.store.manifest.files_of(Kind.SAMPLES, at) if not file.is_summed]
    if len(fresh) >= _FACTOR or _rows(fresh) > _QUICK_ROWS:
        _sum(work, at)
    if 0 < _rows(files := _crowded_tier(work, at)) <= _QUICK_ROWS:
        _merge(work, at, files)


def compact(work: Work, at: DayId) -> None:
    """Merges eight or more runs of about one size, if there are such."""
    if files := _crowded_tier(work, at):
        _merge(work, at, files)
        work.changed.add(at)


def limit_runs(work: Work, at: DayId) -> None:
    """Merges a day's smallest runs until all can be read together. They pile up in a long job."""
    while len(runs := sorted(_free_runs(work, at), key=_rows)) > _RUNS_MAX:
        _merge(work, at, [file for run in runs[: -_RUNS_MAX // 2][:_RUNS_MAX] for file in run])


def settle(work: Work, at: DayId) -> None:
    """Leaves a quiet day with one run, or with two if few samples came after a large one."""
    limit_runs(work, at)
    _sum(work, at)
    runs = sorted(_free_runs(work, at), key=_rows)
    if runs and _rows(runs[-1]) > max(_FACTOR * sum(map(_rows, runs[:-1])), _QUICK_ROWS):
        runs.pop()
    if len(runs) > 1:
        _merge(work, at, [file for run in runs for file in run])


def sum_spans(work: Work, at: DayId) -> None:
    """Writes the wider totals around a day and just before it, as far as their days are over."""
    for span in figures.SPANS:
        for first in (at.day - at.day % span - span, at.day - at.day % span):
            start = DayId(at.collection, first)
            if first + span <= work.now_us // DAY_US and work.holds(start):
                with work.store.manifest.transaction():
                    figures.sum_span(work.store, start, span)


def _rows(files: list[File]) -> int:
    return sum(file.rows for file in files)


def _free_runs(work: Work, at: DayId) -> list[list[File]]:
    runs = runs_of(work.store.manifest.files_of(Kind.SAMPLES, at))
    return [files for run, files in runs.items() if run not in work.store.pinned]


def _crowded_tier(work: Work, at: DayId) -> list[File]:
    tiers = defaultdict[int, list[list[File]]](list)
    for run in _free_runs(work, at):
        tiers[len(f"{max(_rows(run), _SMALL_ROWS):o}")].append(run)
    crowded = next((runs for _, runs in sorted(tiers.items()) if len(runs) >= _FACTOR), [])
    return [file for run in crowded[:_RUNS_MAX] for file in run]


def _sum(work: Work, at: DayId) -> None:
    manifest = work.store.manifest
    if not all(file.is_summed for file in manifest.files_of(Kind.SAMPLES, at)):
        with manifest.transaction():
            figures.sum_day(work.store, at)


def _merge(work: Work, at: DayId, files: list[File]) -> None:
    store = work.store
    _sum(work, at)
    with store.merging(files) as tables:
        is_long = _rows(files) > _QUICK_ROWS
        new = store.write(Kind.SAMPLES, at, work.paced(tables) if is_long else tables)
    with store.manifest.transaction():
        store.replace(files, new)
