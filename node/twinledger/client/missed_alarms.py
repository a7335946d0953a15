"""Rules out, from a twin's history, that a mirror has an open alarm without an event."""

import time
from contextlib import aclosing
from typing import Final, NamedTuple

from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_requests, twin_rules
from twinledger.client.records.twins import Action, Twin, TwinUpdate
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.limits import MINUTE_US
from twinledger.twins.rules.deciding import NOTICE_FAILED, Budget, entry_at, leaf_keys, truth_of
from twinledger.twins.rules.definitions import ActionKind, Definition, RuleKind
from twinledger.twins.rules.expressions import own_paths
from twinledger.twins.rules.well_formed import read_definition

_WRITES: Final = frozenset({"create_twin", "update_twin", "record"})
_IDLE: Final = frozenset({"close_alarm", "raise_event"})


class LastClosing(NamedTuple):
    """The twin's version and the block's time at a closing. Both are 0 if there was none."""

    version: int = 0
    time_us: int = 0


NO_CLOSING: Final = LastClosing()


async def may_be_open(
    writer: Writer, twin: Twin, name: str, last: LastClosing, timeout_seconds: float | None
) -> bool:
    """Returns False if no rule can have raised an alarm of a name since a closing."""
    reported = await twin_rules.reported(writer.session, twin.id, timeout_seconds)
    rules = [it for each in reported if _raises(it := read_definition(each.definition), name)]
    if not rules or twin.private_series:
        return bool(rules)
    if time.time_ns() // 1_000 - last.time_us > MINUTE_US and any(map(_needs_no_write, rules)):
        return True
    if twin.version <= last.version:
        return False
    request = twin_requests.history(twin.id, last.version)
    async with aclosing(writer.reads.history(request)) as updates:
        async for update in updates:
            if any(_may_meet(it, update) for it in rules):
                return True
            if update.version >= twin.version:
                break
    return False


def _raises(rule: Definition, name: str) -> bool:
    names = [it.name for it in rule.actions if it.kind is ActionKind.RAISE]
    return name in (*names, NOTICE_FAILED)


def _needs_no_write(rule: Definition) -> bool:
    """An episode that has begun in a dead time becomes an alarm when that ends."""
    second = rule.second
    return bool(rule.dead_time_us or (second and (second.is_restless or second.in_total)))


def _may_meet(rule: Definition, update: TwinUpdate) -> bool:
    """Returns False if an update can neither make a rule's condition true nor make it fail."""
    if update.kind not in _WRITES:
        return update.kind not in _IDLE
    paths, second = rule.expression.paths, rule.second
    if rule.kind is not RuleKind.WHEN or (second and second.is_restless):
        return True
    written = [(f"telemetry/{name}", it.values) for name, it in update.samples.items()]
    written += [
        (f"{it.section.value}/{it.path}", [it.value] if it.action is Action.SET else [])
        for it in update.changes
    ]
    for key, values in written:
        if any(key in leaf_keys(it) or it in leaf_keys(key) for it in own_paths(paths)):
            is_only_input = len(paths) == 1 and key in leaf_keys(paths[0])
            if not (is_only_input and values and all(_is_false(rule, key, it) for it in values)):
                return True
    return False


def _is_false(rule: Definition, key: str, value: object) -> bool:
    """A mirror reads an int as a double if the series has those."""
    (path,), budget = rule.expression.paths, Budget(INT_MAX)
    forms = (value, float(value)) if type(value) is int else (value,)
    reads = ({path: entry_at(it, key, path)}.get for it in forms)
    return all(truth_of(rule.expression, it, 0, budget) is False for it in reads)
