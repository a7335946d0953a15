"""The times that a write states, and the warnings for late and repeated ones. It is pure."""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Final, TypeAlias

from twinledger.client.operations import Operation
from twinledger.client.sending.plain_values import SERIES
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.segments.scans import surely_ascends
from twinledger.core.twins.operations.exposure import path_of

TwinKey: TypeAlias = tuple[str, str]
"""A twin's id, and a path that begins with its section."""

BOTH_COUNT: Final = "A second sample for a time replaces nothing: both stay, and both count."
_DATED: Final = frozenset({"update_twin", "create_twin", "put_content"})


def stated_times(operations: Iterable[Operation]) -> dict[TwinKey, list[int]]:
    """Returns the times of each part in their order. Increments are left out: they commute."""
    times: dict[TwinKey, list[int]] = {}
    for operation in operations:
        kind = operation.WhichOneof("kind") or ""
        if kind == "record":
            twin_id = operation.record.twin_id
            for batch in operation.record.batches[:]:
                if times_us := batch.times_us[:]:
                    times.setdefault((twin_id, SERIES + batch.series), []).extend(times_us)
        elif kind in _DATED and (message := getattr(operation, kind)).HasField("observed_at_us"):
            changes = getattr(message, "changes", ())[:]
            paths = [path_of(change) for change in changes if not change.HasField("increment")]
            for path in [message.path] if kind == "put_content" else paths:
                times.setdefault((message.twin_id, path), []).append(message.observed_at_us)
    return times


def guarded_parts(operations: Iterable[Operation]) -> set[TwinKey]:
    """Returns the properties for which the ledger itself refuses a late value."""
    return {
        *stated_times(operation for operation in operations if operation.update_twin.unless_late)
    }


def replaced_times(path: str, stored: Iterable[tuple[str, int]]) -> list[int]:
    """Returns the times of those stored values that lie at, above or below a path."""
    return [
        time_us
        for other, time_us in stored
        if f"{other}/".startswith(f"{path}/") or path.startswith(f"{other}/")
    ]


def time_warning(
    part: TwinKey, times_us: Sequence[int], earlier_us: Iterable[int]
) -> Finding | None:
    """Returns the warning for a part's new times, given those of its samples or its value."""
    twin_id, path = part
    if path.startswith(SERIES):
        code = "SAMPLE_REPEATED"
        text = _repeated(part, times_us, earlier_us)
    else:
        code = "VALUE_IS_LATE"
        text = _late(part, [max(earlier_us, default=times_us[0]), *times_us])
    return Finding(code, text, twin=twin_id, path=path) if text else None


def subject(part: TwinKey) -> str:
    """Returns a part's name for the beginning of a sentence."""
    twin_id, path = part
    return f"{twin_id}'s {path.removeprefix(SERIES if path.startswith(SERIES) else 'reported/')}"


def _late(part: TwinKey, times_us: Sequence[int]) -> str | None:
    for previous_us, time_us in pairwise(times_us):
        if time_us < previous_us:
            return (
                f"{subject(part)} gets a change observed at {_text(time_us)} in place of a newer"
                f" value, of {_text(previous_us)}. A property shows what was written last; a series"
                " of samples keeps the order of time."
            )
    return None


def _repeated(part: TwinKey, times_us: Sequence[int], recorded_us: Iterable[int]) -> str | None:
    if not recorded_us and surely_ascends(times_us):
        return None
    distinct = set(times_us)
    if repeated := distinct.intersection(recorded_us):
        verb = "already has a sample"
    elif len(distinct) < len(times_us):
        repeated = {time_us for time_us, count in Counter(times_us).items() if count > 1}
        verb = "gets several samples"
    else:
        return None
    more = f", and for {len(repeated) - 1:,} more of these times" if len(repeated) > 1 else ""
    return f"{subject(part)} {verb} for {_text(min(repeated))}{more}. {BOTH_COUNT}"


def _text(time_us: int) -> str:
    try:
        return Timestamp(time_us).isoformat()
    except ValueError, OverflowError:  # the ledger accepts any time of observation
        return f"{time_us} microseconds"
