"""The differences between two states of one twin, for `twins.diff` and simulations."""

from collections.abc import Iterator
from enum import StrEnum
from typing import Any

from twinledger.client.records.twins import Twin
from twinledger.client.wire import PropertyValue
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.twins.commands import command_leaf_key
from twinledger.core.twins.content.records import content_leaf_key
from twinledger.core.twins.private.bindings import SeriesBinding, private_leaf_key
from twinledger.core.twins.state_keys import series_leaf_key


class DifferenceKind(StrEnum):
    """How a part of a twin differs in the second state."""

    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"


@frozen
class Difference:
    """One part of a twin that differs between two states.

    Attributes:
        key: The part: `owner`, `model`, `retired`, `successor`, or a key as in proofs, such as
            `reported/flow`, `relationship/feeds/tank-1` or `telemetry/temperature`.
        kind: Whether it was added, removed or changed.
        before: Its value in the first state; None if it was added. A relationship's is a map of its
            properties, or True if it has none; a series' is a map of its `count` and its latest
            sample's `time` and `value`; a request's one of its `value` and, once it is answered,
            its `result` or `error`; that of `content/PATH` one of its `commitment` and `readers`,
            or else of `erased_through`; that of `private/telemetry/SERIES` a list with the `from`,
            present `readers` and `keep_days` of each binding, and its `to` once it has ended.
            A private series has `private`, and its latest sample's `time` or the code of why that
            is `unknown`. Its value is only in the two states.
        after: Its value in the second state; None if it was removed.
    """

    key: str
    kind: DifferenceKind
    before: PropertyValue
    after: PropertyValue

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        before = value_to_json(self.before)
        after = value_to_json(self.after)
        return record_to_json(self, before=before, after=after)


@frozen
class TwinDiff:
    """Two states of a twin and their differences.

    Attributes:
        twin_id: The twin.
        before: The first state; None if the twin did not exist yet.
        after: The second state; None if the twin did not exist yet.
        differences: The differences in the parts that this identity may read.
    """

    twin_id: str
    before: Twin | None
    after: Twin | None
    differences: tuple[Difference, ...]


def differences(before: Twin | None, after: Twin | None) -> tuple[Difference, ...]:
    """Returns what differs: first the twin's own fields, then its other parts in order of key.

    None stands for a twin that does not exist. Values differ if their types do, as 5 and 5.0.
    Versions and origins are not compared, so a value that was written again is no difference.
    """
    old = _parts(before)
    new = _parts(after)
    return tuple(
        Difference(key, _kind(key in old, key in new), old.get(key), new.get(key))
        for key in sorted(old | new, key=lambda key: ("/" in key, key))
        if key not in old or key not in new or encode(old[key]) != encode(new[key])
    )


def _kind(existed: bool, exists: bool) -> DifferenceKind:
    if existed and exists:
        return DifferenceKind.CHANGED
    return DifferenceKind.ADDED if exists else DifferenceKind.REMOVED


def _parts(twin: Twin | None) -> dict[str, PropertyValue]:
    return {} if twin is None else dict(_keys_and_values(twin))


def _keys_and_values(twin: Twin) -> Iterator[tuple[str, PropertyValue]]:
    """Yields all that is compared. A new part of `Twin` needs a line here, and nothing else."""
    own: dict[str, PropertyValue] = {
        "owner": twin.owner,
        "model": twin.model,
        "retired": twin.retired,
        "successor": twin.successor,
    }
    yield from ((key, value) for key, value in own.items() if value)
    yield from ((f"{prop.section}/{prop.path}", prop.value) for prop in twin.properties)
    for link in twin.relationships:
        yield f"relationship/{link.name}/{link.target_id}", dict(link.properties) or True
    for series in twin.series:
        key = series_leaf_key(series.name)
        time = Timestamp(series.latest_us)
        yield key, {"count": series.count, "time": time, "value": series.value}
    for request in twin.commands:
        content = {"value": request.value}
        if request.error is not None:
            content["error"] = request.error
        elif request.answered:
            content["result"] = request.result
        yield command_leaf_key(request.name, request.number), content
    for record in twin.contents:
        present: PropertyValue = {"commitment": record.commitment, "readers": [*record.readers]}
        erased: PropertyValue = {"erased_through": record.erased_through}
        yield content_leaf_key(record.path), erased if record.erased else present
    for latest_sample in twin.private_latest:
        sample: dict[str, PropertyValue] = (
            {"unknown": latest_sample.error.code.value} if latest_sample.error else {}
        )
        sample |= (
            {} if latest_sample.time_us is None else {"time": Timestamp(latest_sample.time_us)}
        )
        yield series_leaf_key(latest_sample.name), {"private": True, **sample}
    for private in twin.private_series:
        yield private_leaf_key(private.name), [_period(binding) for binding in private.bindings]


def _period(binding: SeriesBinding) -> PropertyValue:
    end = {"to": Timestamp(binding.to_us)} if binding.ended else {}
    start = Timestamp(binding.from_us)
    return {
        "from": start,
        **end,
        "readers": [*binding.present_readers],
        "keep_days": binding.keep_days,
    }
