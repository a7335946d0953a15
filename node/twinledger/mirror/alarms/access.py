"""Decides which details of an alarm a reader may see, beyond the right to read event/NAME.

Its figures are for those who may read all inputs of its rule. An alarm of private samples exists
only for those who may read each sample that has a part in it.

A mirror reads without a rule's rights. So if a rule is *guarded*, which means that it needs grants
to read, an alarm that the ledger has not fired is only for the readers of its inputs too.
"""

from collections import Counter
from functools import partial
from typing import Final

from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.access_rules import EVENTS
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.losses import hidden_overhangs, holes, possibly_used
from twinledger.mirror.episodes.sources import Inputs, Source, inputs_of
from twinledger.mirror.episodes.stores import Head
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.view import View

IS_GUARDED: Final = """(rule, rule_version) IN (
    SELECT rule, version FROM rule_inputs WHERE substr(path, 1, 8) = 'related/'
    UNION SELECT rule, version FROM rule_versions WHERE follows IS NULL)"""
"""`is_guarded`, as a condition on a table with `rule` and `rule_version`."""


def is_guarded(inputs: Inputs) -> bool:
    """Returns whether a rule reads a related twin, or is of the first edition."""
    second = inputs.condition.rule.second
    return second is None or bool(second.relationships)


def inputs_for(view: View, twin_id: str, rule: str, version: int) -> Inputs:
    """Returns what a version reads of a twin, with the periods that the reader cannot have."""
    load = partial(inputs_of, view, condition_of(view, rule, version), twin_id)
    return view.once((inputs_for, twin_id, rule, version), load)


def reads_inputs(view: View, twin_id: str, inputs: Inputs) -> bool:
    """Returns whether the access rules let the reader read all of them."""
    second = inputs.condition.rule.second
    keys = [
        (twin_id, RELATIONSHIP_PREFIX + relationship)
        for relationship in (second.relationships if second else ())
    ]
    keys += [(source.twin_id, source.key) for source in inputs.sources]
    return view.visibility.sees_all or all(view.visibility.reads(TwinId(a), b) for a, b in keys)


def reads_figures(view: View, row: Alarm) -> bool:
    """Returns whether the reader may have the figures of an alarm that it may see."""
    return view.visibility.sees_all or reads_inputs(
        view, row.twin_id, inputs_for(view, row.twin_id, row.rule, row.rule_version)
    )


def reads_event(view: View, row: Alarm) -> bool:
    """Returns whether the reader may read the events of an alarm's twin and name."""
    key = f"{EVENTS}/{row.name}"
    return view.visibility.sees_all or view.visibility.reads(TwinId(row.twin_id), key)


def sees_public(view: View, row: Alarm) -> bool:
    """Returns whether the reader may know of a row of the database."""
    if view.visibility.sees_all or row.firings or not row.to_us:  # only readings give it a period
        return reads_event(view, row)
    inputs = inputs_for(view, row.twin_id, row.rule, row.rule_version)
    return reads_event(view, row) and (not is_guarded(inputs) or reads_figures(view, row))


def unreadable(view: View, source: Source, head: Head) -> list[tuple[int, int, str]]:
    """Returns the periods in which the private tables at a head may rest on unreadable samples."""
    return [*source.lost, *_overhangs(view, source, head)]


def _overhangs(view: View, source: Source, head: Head) -> list[tuple[int, int, str]]:
    periods = [  # until the keeper has deleted what rests on them
        overhang[:3]
        for overhang in source.overhangs
        if overhang.is_after(head.height, head.time_us)
    ]
    if (series := source.private) and series.hidden:
        key = unreadable, series.number, view.height
        periods += view.once(key, lambda: [*hidden_overhangs(view, series)])
    return periods


def sees_private(view: View, row: Alarm, head: Head) -> bool:
    """Returns whether the reader may know of a row of the private tables, which have a head."""
    if row.height > view.newest_height or not reads_event(view, row):
        return False
    inputs = inputs_for(view, row.twin_id, row.rule, row.rule_version)
    return (
        reads_inputs(view, row.twin_id, inputs)
        and any(source.private for source in inputs.sources)
        and not any(_rests_on_unreadable(view, row, source, head) for source in inputs.sources)
    )


def _rests_on_unreadable(view: View, row: Alarm, source: Source, head: Head) -> bool:
    used = Counter(stretch[:2] for stretch in possibly_used(view, source.private))
    # Two bindings can have one period, and the mirror may have lost only one of them.
    left_out = used.keys() - (used - Counter(holes(view, source.private, head) if used else ()))
    return any(row.rests_on(*period, left_out) for period in used) or any(
        row.rests_on(*overhang[:2]) for overhang in _overhangs(view, source, head)
    )
