"""Decides which samples of a file are new, are there already, correct one, or conflict. It is pure.

The import and `twin record` both ask here, and only word the answer.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from enum import Enum, auto
from typing import Any

from twinledger.client.reading.series.corrected_hours import FormerSamples, sample_identity


class FileKind(Enum):
    """Where a file comes from, which decides whether a time may have two values in it."""

    TABLE = auto()
    """Another program wrote it. Two values for one time conflict."""
    SERIES = auto()
    """It has one series, and may have been read from a ledger. A replaced value conflicts."""
    EXPORT = auto()
    """A ledger held all of its samples at once, also a replaced value beside its replacement."""


class Clash(Enum):
    """Why a sample that the ledger lacks is not simply new."""

    CORRECTS = auto()
    """It takes the place of the other value. All the rest are conflicts."""
    DIFFERS = auto()
    UNCLEAR = auto()
    """It is meant as a correction, but its time has several values."""
    UNDOES = auto()
    """A correction has replaced it by the other value."""
    IN_FILE = auto()
    """The other value is in the file itself."""
    WITHDRAWN = auto()
    REPLACED = auto()
    """A correction has replaced it by a value that the file has too."""


def classify(
    times_us: Sequence[int],
    values: Sequence[Any],
    recorded: Iterable[tuple[int, Any]],
    former: FormerSamples,
    kind: FileKind,
    *,
    comparison_key: Callable[[Any], Hashable],
    corrects: bool,
    may_undo: bool,
) -> tuple[list[int], dict[int, tuple[Clash, list[Any]]]]:
    """Returns the indexes of the samples that the ledger lacks, and each clash with other values.

    Each recorded sample stands for one of the file, so a resumed file with two values for a time
    meets no conflict. An old file would undo corrections, which it does only if it `may_undo`.
    `comparison_key` returns what equal values share.
    """
    lacking, others = _unmatched(times_us, values, recorded, comparison_key)
    counts = Counter(times_us[index] for index in lacking if times_us[index] in others)
    in_file = defaultdict[int, list[int]](list)
    if kind is FileKind.TABLE:
        for index, time_us in enumerate(times_us):
            in_file[time_us].append(index)
    clashes = {}
    for index in lacking:
        time_us = times_us[index]
        sample = former.every and sample_identity(time_us, values[index])
        if against := others.get(time_us):
            is_clear = len(against) == counts[time_us] == 1
            clash = (Clash.CORRECTS if is_clear else Clash.UNCLEAR) if corrects else Clash.DIFFERS
            undoes = sample in former.every and not may_undo
            clashes[index] = Clash.UNDOES if undoes else clash, against
        elif len(alike := in_file.get(time_us, ())) > 1:
            clashes[index] = (
                Clash.IN_FILE,
                [next(values[other] for other in alike if other != index)],
            )
        elif sample in former.withdrawn:
            clashes[index] = Clash.WITHDRAWN, []
        elif sample in former.every and kind is not FileKind.EXPORT:
            clashes[index] = Clash.REPLACED, []
    return lacking, clashes


def _unmatched(
    times_us: Sequence[int],
    values: Sequence[Any],
    recorded: Iterable[tuple[int, Any]],
    comparison_key: Callable[[Any], Hashable],
) -> tuple[list[int], dict[int, list[Any]]]:
    """Returns the indexes that only the file has, and by time what only the ledger has."""
    known = [((time_us, comparison_key(value)), value) for time_us, value in recorded]
    keys = [*zip(times_us, map(comparison_key, values), strict=True)]
    left = Counter(key for key, _ in known)
    lacking = []
    for index, key in enumerate(keys):
        if left.get(key):
            left[key] -= 1
        else:
            lacking.append(index)
    others = defaultdict[int, list[Any]](list)
    for key, value in known if lacking else ():
        if left[key]:
            left[key] -= 1
            others[key[0]].append(value)
    return lacking, others
