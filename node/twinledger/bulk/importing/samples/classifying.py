"""Decides which samples of a file are new, are there already, correct one, or conflict. It is pure.

The import and `twin record` both ask here, each in its `Dialect`, and only word the answer.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

from twinledger.client.reading.series.corrected_hours import FormerSamples, sample_identity


class Dialect(NamedTuple):
    """The released differences between the commands that record a file.

    Attributes:
        identity: Returns what equal values share.
        one_value_a_time: Whether two values for one time in the file itself conflict.
        surplus_conflicts: Whether a value that is recorded more often than the file has it stands
            against the file's other values of that time.
        replaced_may_return: Whether a replaced value is new if the file has its replacement too.
    """

    identity: Callable[[Any], Hashable]
    one_value_a_time: bool = False
    surplus_conflicts: bool = False
    replaced_may_return: bool = False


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
    dialect: Dialect,
    *,
    corrects: bool,
    may_undo: bool,
) -> tuple[list[int], dict[int, tuple[Clash, list[Any]]]]:
    """Returns the indexes of the samples that the ledger lacks, and each clash with other values.

    Each recorded sample stands for one of the file, so a resumed file with two values for a time
    meets no conflict. An old file would undo corrections, which it does only if it `may_undo`.
    """
    lacking, others = _unmatched(times_us, values, recorded, dialect)
    counts = Counter(times_us[each] for each in lacking if times_us[each] in others)
    in_file = defaultdict[int, list[int]](list)
    for index, time_us in enumerate(times_us if dialect.one_value_a_time else ()):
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
            clashes[index] = Clash.IN_FILE, [next(values[it] for it in alike if it != index)]
        elif sample in former.withdrawn:
            clashes[index] = Clash.WITHDRAWN, []
        elif sample in former.every and not dialect.replaced_may_return:
            clashes[index] = Clash.REPLACED, []
    return lacking, clashes


def _unmatched(
    times_us: Sequence[int],
    values: Sequence[Any],
    recorded: Iterable[tuple[int, Any]],
    dialect: Dialect,
) -> tuple[list[int], dict[int, list[Any]]]:
    """Returns the indexes that only the file has, and by time what only the ledger has."""
    known = [((time_us, dialect.identity(value)), value) for time_us, value in recorded]
    keys = [*zip(times_us, map(dialect.identity, values), strict=True)]
    left, lacking = Counter(key for key, _ in known), []
    for index, key in enumerate(keys):
        if left.get(key):
            left[key] -= 1
        else:
            lacking.append(index)
    excused = set(keys if lacking and known and not dialect.surplus_conflicts else ())
    others = defaultdict[int, list[Any]](list)
    for key, value in known if lacking else ():
        if left[key] and key not in excused:
            left[key] -= 1
            others[key[0]].append(value)
    return lacking, others
