"""Finds the series and properties for which rules would notice that a sender reorders readings.

It errs towards noticing: a rule for a model counts for every twin, and a field for its whole
object. The rules are read unverified, and decide only the order of sending.
"""

import math
from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.client.plans.consequences.cache import RuleCache
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.consortium_service_pb2 import ListRulesRequest
from twinledger.v1.rule_pb2 import RuleDefinition

_RULES_AGE_SECONDS: Final = 1.0
_RULES_PER_SECOND: Final = 100
"""More rules than these are read less often."""
_OLDER_VERSIONS_MAX: Final = 1_000
_ANY_TWIN: Final = ""


class Needs:
    """How long the readings of each path may wait before a rule would notice."""

    def __init__(self, messages: Iterable[RuleDefinition] = ()) -> None:
        self._seconds: dict[str, dict[str, float]] = {}
        """By the path's section and first segment, and then by twin."""
        rules = [(message.twin_id, read_definition(message)) for message in messages]
        while sum(self._add_waits(*rule) for rule in rules):
            pass  # a rule's inputs are as urgent as the properties that it writes
        for twin_id, rule in rules:
            if rule.watched_paths[1:] or _written(rule):
                compared = (
                    watched_path
                    for watched_path in rule.watched_paths
                    if watched_path.startswith("reported/")
                )
                self._lower(twin_id, compared, 0)

    def __bool__(self) -> bool:
        return bool(self._seconds)

    def seconds(self, twin_id: str, path: str) -> float:
        """Returns the shortest duration that a rule measures; 0 if the order itself matters."""
        by_twin = self._seconds.get(_root(path), {})
        return min(by_twin.get(twin_id, math.inf), by_twin.get(_ANY_TWIN, math.inf))

    def _add_waits(self, twin_id: str, rule: Definition) -> int:
        related = [related_path(path)[1] for path in rule.paths if path.startswith(RELATED)]
        sets_related = any(
            action.relationship and action.kind is ActionKind.SET for action in rule.actions
        )
        waits = [
            seconds for path in _written(rule) for seconds in self._seconds.get(path, {}).values()
        ]
        if related or sets_related or rule.expression.reads_now:
            waits.append(0)
        if rule.second and rule.second.duration_us:
            waits.append(rule.second.duration_us / SECOND_US)
        count = self._lower(twin_id, rule.watched_paths, min(waits, default=math.inf))
        return count + self._lower(_ANY_TWIN, related, 0)

    def _lower(self, twin_id: str, paths: Iterable[str], seconds: float) -> int:
        """Limits the wait of `paths`, and returns for how many that is new."""
        longer = [path for path in paths if self.seconds(twin_id, path) > seconds]
        for path in longer:
            self._seconds.setdefault(_root(path), {})[twin_id] = seconds
        return len(longer)


class NeedsReader:
    """Keeps the needs of a ledger's rules up to date."""

    def __init__(self) -> None:
        self._rules: Sequence[RuleDefinition] = []
        self._needs = Needs()
        self._older: dict[tuple[str, int], list[RuleDefinition]] = {}
        """Each unlisted version, if its terms can still bind a twin."""

    async def read(self, writer: Writer) -> Needs | None:
        """Returns the needs; None if not all rules could be read."""
        cache = writer.planner.lookout.cache
        async with best_effort(writer.session, None):
            await cache.refresh(max(_RULES_AGE_SECONDS, len(cache.offered) / _RULES_PER_SECOND))
            if await self._read_older(cache):
                rules = [rule.definition for rule in cache.rules]
                rules += [definition for own in self._older.values() for definition in own]
                if rules != self._rules:
                    self._rules, self._needs = rules, Needs(rules)
                return self._needs
        return None

    async def _read_older(self, cache: RuleCache) -> bool:
        """Reads each unlisted version once, and returns False if they are too many."""
        listed = {(record.name, record.version) for record in cache.offered}
        for name, latest in cache.newest.items():
            for version in range(1, latest):
                if (name, version) in listed or (name, version) in self._older:
                    continue
                if len(self._older) >= _OLDER_VERSIONS_MAX:
                    return False
                request = ListRulesRequest(name=name, version=version)
                self._older[name, version] = [
                    record.definition
                    for record in (await cache.reads.rule_page(request, None)).versions
                    if record.version == version and record.has_terms and not record.disabled
                ]
        return True


def _root(path: str) -> str:
    return "/".join(path.split("/", 2)[:2])


def _written(rule: Definition) -> list[str]:
    sets = (action for action in rule.actions if action.kind is ActionKind.SET)
    paths = [rule.path, *(path for group in sets for path, _ in group.assignments)]
    return [_root(path) for path in paths if path]
