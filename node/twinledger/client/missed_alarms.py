"""Rules out, from a twin's history, that a mirror has an open alarm without an event."""

import time
from contextlib import aclosing
from typing import Final, NamedTuple

from twinledger.client.connection.session import Session
from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_requests
from twinledger.client.reading.rule_pages import rule_page
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.records import Action
from twinledger.core.twins.rules.deciding import (
    NOTICE_FAILED,
    Budget,
    entry_at,
    leaf_keys,
    truth_of,
)
from twinledger.core.twins.rules.definitions import ActionKind, Definition, RuleKind, twin_scope
from twinledger.core.twins.rules.expressions import own_paths
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.consortium_service_pb2 import ListRulesRequest

_RULES_MAX: Final = 1_000
_EARLIER_VERSIONS_MAX: Final = 50
_WRITES: Final = frozenset({"create_twin", "update_twin", "record"})
_IDLE: Final = frozenset({"close_alarm", "raise_event"})


class Closing(NamedTuple):
    """A closing in a twin's history. One that `is_dated` covers only what its author had seen."""

    through_version: int = 0
    version: int = 0
    time_us: int = 0
    is_dated: bool = False


NO_CLOSING: Final = Closing()


async def may_be_open(writer: Writer, twin: Twin, name: str, through: int, last: Closing) -> bool:
    """Returns False if no alarm up to a version can be open. `last` reaches the furthest."""
    # A closing that goes further than the last one may be for the readings in between.
    after = last.through_version if through > last.through_version else last.version
    is_recent = time.time_ns() // 1_000 - last.time_us < MINUTE_US
    versions = await _versions(writer.session)
    if versions is None:
        return not (is_recent and last.through_version + 1 == twin.version)
    rules = [version for version in versions if _raises(version, twin.id, name)]
    if not rules or twin.private_series or last.is_dated:
        return bool(rules)
    if not is_recent and any(_needs_no_write(rule, last) for rule in rules):
        return True
    if twin.version <= after:
        return False
    async with aclosing(writer.reads.history(twin_requests.history(twin.id, after))) as updates:
        async for update in updates:
            if any(_may_meet(rule, update, _shows_in_values(rule, twin, last)) for rule in rules):
                return True
            if update.version >= twin.version:
                break
    return False


async def _versions(session: Session) -> list[Definition] | None:
    """Returns every version of every rule, since an alarm outlasts its own; None if too many."""
    page = await rule_page(session, None, ListRulesRequest(page_size=_RULES_MAX), None)
    known = {(version.name, version.version): version for version in page.versions}
    latest = {version.name: version.latest for version in page.versions}
    if page.next_after_name or sum(latest.values()) - len(known) > _EARLIER_VERSIONS_MAX:
        return None
    for name, number in {
        (k, index + 1) for k in latest for index in range(latest[k])
    } - known.keys():
        earlier = await rule_page(session, None, ListRulesRequest(name=name, version=number), None)
        known |= {(version.name, version.version): version for version in earlier.versions}
    return [read_definition(record.definition) for record in known.values()]


def _raises(rule: Definition, twin_id: str, name: str) -> bool:
    if rule.scope.startswith(twin_scope("")) and rule.scope != twin_scope(twin_id):
        return False
    names = [action.name for action in rule.actions if action.kind is ActionKind.RAISE]
    return name in names or (name == NOTICE_FAILED and rule.kind is not RuleKind.REQUIRE)


def _needs_no_write(rule: Definition, last: Closing) -> bool:
    """An episode from before a closing becomes an alarm when its duration or a dead time ends."""
    second = rule.second
    if second and second.is_restless:
        return True
    return last != NO_CLOSING and bool(rule.dead_time_us or (second and second.duration_us))


def _shows_in_values(rule: Definition, twin: Twin, last: Closing) -> bool:
    """Before a closing, a duration may have begun, or a migration may have changed the unit."""
    has_own_units = not twin.model or rule.scope == f"model/{twin.model}"
    is_at_once = not (rule.second and rule.second.duration_us)
    return rule.kind is RuleKind.WHEN and (last == NO_CLOSING or (has_own_units and is_at_once))


def _may_meet(rule: Definition, update: TwinUpdate, shows_in_values: bool) -> bool:
    """Returns False if an update can neither make a rule's condition true nor make it fail."""
    if update.kind not in _WRITES:
        return update.kind not in _IDLE
    paths, second = rule.expression.paths, rule.second
    if (second and second.is_restless) or (update.kind == "create_twin" and not paths):
        return True
    written = [(f"telemetry/{name}", samples.values) for name, samples in update.samples.items()]
    written += [
        (
            f"{change.section.value}/{change.path}",
            [change.value] if change.action is Action.SET else [],
        )
        for change in update.changes
    ]
    for key, values in written:
        if any(key in leaf_keys(path) or path in leaf_keys(key) for path in own_paths(paths)):
            is_only_input = shows_in_values and len(paths) == 1 and key in leaf_keys(paths[0])
            if not (
                is_only_input and values and all(_is_false(rule, key, value) for value in values)
            ):
                return True
    return False


def _is_false(rule: Definition, key: str, value: object) -> bool:
    """A mirror reads an int as a double if the series has those."""
    (path,), budget = rule.expression.paths, Budget(INT_MAX)
    forms = (value, float(value)) if type(value) is int else (value,)
    reads = ({path: entry_at(form, key, path)}.get for form in forms)
    return all(truth_of(rule.expression, read, 0, budget) is False for read in reads)
