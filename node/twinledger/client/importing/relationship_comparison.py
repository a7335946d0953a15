"""Decides which relationships to add, and foresees the limits that they would exceed."""

from collections import Counter
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.importing.comparison import Comparison, Write
from twinledger.client.importing.findings import TWIN_REFUSED
from twinledger.client.importing.lookups import whole
from twinledger.client.operations import Operation
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.sending.packing import Cost
from twinledger.exchange.records import Position
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.escapes import relationship_name, twin_name
from twinledger.queries.trace import MAX_TWINS, Direction

_HUBS_MAX: Final = 20
"""For so many existing targets, those that gain the most, the incoming relationships are read."""
_RAISE: Final = "a vote can raise max_relationships"


class RelationshipComparison:
    """Plans the relationships of an import, after its twins."""

    def __init__(self, comparison: Comparison) -> None:
        self._comparison = comparison
        self._stored: set[tuple[str, str, str]] = {
            (twin.id, each.name, each.target_id)
            for twin in filter(None, map(whole, comparison.existing.values()))
            for each in twin.relationships
        }
        self._outgoing = Counter(source for source, _, _ in self._stored)
        self._named = Counter((source, name) for source, name, _ in self._stored)
        # Only those of this import are known to count towards this member's share of a target.
        wanted = self._stored.intersection(comparison.staging.relationships)
        self._incoming = Counter(target for _, _, target in wanted)
        self._gains = Counter[str]()

    def add(self, source: str, name: str, target: str, position: Position) -> None:
        """Plans one relationship, or refuses it."""
        comparison = self._comparison
        if (source, name, target) in self._stored:
            comparison.present["relationships"] += 1
            return
        if cause := self._fault_of_ends(source, target) or self._fault(source, name, target):
            cells = [twin_name(source), relationship_name(name), twin_name(target)]
            comparison.refuse(position, cause, " ".join(cells), cells)
            return
        self._outgoing[source] += 1
        self._named[source, name] += 1
        self._incoming[target] += 1
        if target in comparison.existing:
            self._gains[target] += 1
        operation = Operation()
        relate = operation.relate
        relate.source_id, relate.name, relate.target_id = source, name, target
        raw, cost = operation.SerializeToString(), Cost.of(operation, comparison.limits)
        write = Write(raw, cost, "relationships", 1, (source, target), position)
        comparison.plan(comparison.changes, write)

    def _fault_of_ends(self, source: str, target: str) -> str:
        comparison = self._comparison
        for end in (source, target):
            if end not in comparison.models:
                if end in comparison.refused_twins:
                    return TWIN_REFUSED
                return (
                    "a relationship names a twin that does not exist; --create-missing creates it"
                )
            if comparison.is_retired(end):
                return "a twin at one end of the relationship is retired"
        return ""

    def _fault(self, source: str, name: str, target: str) -> str:
        comparison = self._comparison
        limit = comparison.limits.max_relationships
        if self._outgoing[source] >= limit:
            return f"a twin may have {limit:,} relationships; {_RAISE}"
        if self._incoming[target] >= limit:
            return f"one member may add {limit:,} relationships to a twin; {_RAISE}"
        if model := comparison.model_of(source):
            try:
                rule, of_target = (
                    model.compiled.relationship_rule(name),
                    comparison.model_of(target),
                )
                rule.check_target("the target", of_target.compiled if of_target else None)
                rule.check_count(self._named[source, name] + 1)
            except LedgerError as error:
                return error.detail
        return ""

    async def warn_of_hubs(self, session: Session, timeout_seconds: float | None) -> None:
        """Warns of targets that have many relationships already. Whose they are is not known."""
        limit = self._comparison.limits.max_relationships
        async with best_effort(session, timeout_seconds):
            for target, gain in self._gains.most_common(_HUBS_MAX):
                request = twin_requests.trace(target, Direction.UPSTREAM, 1, (), MAX_TWINS)
                trace = await PlainReads(session).trace(request, timeout_seconds)
                count = sum(each.target_id == target for each in trace.relationships)
                if count + trace.truncated + gain > limit:
                    self._comparison.warnings.append(
                        f"{twin_name(target)} is the target of {count:,} relationships or more, and"
                        f" gains {gain:,}. One member may add {limit:,}; {_RAISE}."
                    )
