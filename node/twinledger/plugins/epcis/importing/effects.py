"""Plans the changes of properties and relationships that an import's events cause."""

from collections import Counter
from collections.abc import AsyncIterator, Iterable
from typing import Any, NamedTuple, TypeAlias

from twinledger.bulk.importing.comparison import Comparison, Write, comparison_key
from twinledger.bulk.importing.findings import cause_and_detail
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import Loss, Position, RelationshipEntry
from twinledger.client import operations
from twinledger.client.operations import Operation
from twinledger.client.sending.packing import Cost
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.names import overlap
from twinledger.plugins.epcis.documents.facts import (
    CONTAINS,
    Fact,
    Link,
    facts_of,
)
from twinledger.plugins.epcis.importing.log import Entry
from twinledger.plugins.epcis.importing.outcomes import Outcomes
from twinledger.plugins.epcis.importing.things import FOREIGN, Thing, Things
from twinledger.plugins.epcis.importing.vouching import WritersByTwin

_ByTwin: TypeAlias = dict[str, dict[Fact, Position]]


class _Change(NamedTuple):
    operation: Operation
    kind: str
    number: int
    twin_id: str
    position: Position


class Effects:
    """The state that the events of one comparison change. Nothing else is touched.

    Attributes:
        stated: By twin, the facts of the files' events that count.
        withdrawn: By twin, the facts of the events that the files declare wrong.
        begun: The relationships that the import stages.
        ended: The relationships that the import removes.
        outcomes: The state that follows from the facts.
        private_paths: The names of the private properties that the events state. They stay.
    """

    def __init__(
        self,
        live: Iterable[Entry],
        wrong: Iterable[Entry],
        vouching: WritersByTwin,
        *,
        with_properties: bool,
    ) -> None:
        self.stated: _ByTwin = _by_twin(live, with_properties=with_properties)
        self.withdrawn: _ByTwin = _by_twin(wrong, with_properties=True)
        self.begun: set[Link] = set()
        self.ended: set[Link] = set()
        self.private_paths: dict[str, None] = {}
        self.outcomes: Outcomes = Outcomes(self.stated, self.withdrawn, vouching)
        self._with_properties = with_properties
        self._changes: list[_Change] = []
        self._present = Counter[str]()

    def links(self, things: Things, *, by_recorded: bool = True) -> dict[Link, Position]:
        """Returns the relationships that the files may begin or end, also by recorded facts."""
        links: dict[Link, Position] = {}
        for twin_id, own in (*self.stated.items(), *self.withdrawn.items()):
            if twin_id not in things:
                continue
            facts = [*(things[twin_id].recorded if by_recorded else ()), *own]
            emptied = {
                fact.get("relationship"): at for fact, at in own.items() if not fact.get("target")
            }
            moves = (fact for fact in own if fact.get("parent") and fact.get("action") != "DELETE")
            moved = next((own[move] for move in moves), None)
            for fact in facts:
                name = fact.get("relationship")
                target = fact.get("target")
                if name and target and (position := own.get(fact) or emptied.get(name)):
                    links.setdefault((twin_id, name, target), position)
                elif moved and (parent := fact.get("parent")):
                    links.setdefault((parent, CONTAINS, twin_id), moved)
            twin = things[twin_id].twin
            for relationship in twin.relationships if twin and twin_id in self.stated else ():
                if relationship.name in emptied and relationship.origin.block_time_us <= _last_us(
                    own, relationship.name
                ):
                    links.setdefault(
                        (twin_id, relationship.name, relationship.target_id),
                        emptied[relationship.name],
                    )
        return links

    async def stage_links(self, things: Things, staging: Staging) -> None:
        """Stages the relationships that hold, and notes the removal of the others."""
        stored = {
            (thing.id, relationship.name, relationship.target_id)
            for thing in things.values()
            for relationship in (thing.twin.relationships if thing.twin else ())
        }
        stated = {
            (twin_id, fact.get("relationship"), fact.get("target"))
            for twin_id, own in self.stated.items()
            for fact in own
        }
        named = self.links(things, by_recorded=False)
        for link, position in self.links(things).items():
            source_id, name, target_id = link
            if source_id not in things or target_id not in things:
                continue  # an event that is withdrawn creates no twin
            source = things[source_id]
            target = things[target_id]
            holds = await self.outcomes.holds(source, name, target, is_stored=link in stored)
            is_declared = source.id in self.withdrawn or target.id in self.withdrawn
            if holds and not (link in stored or link in stated or is_declared):
                continue  # a person has ended it
            is_ended_by_recorded = link in stored and not holds and link not in named
            if is_ended_by_recorded and await self.outcomes.is_made_up(source, name, target):
                continue  # a person has made it
            if holds != (link in stored) and (loss := await _obstacle(things, link, adds=holds)):
                staging.add(Loss(loss))
            elif holds:
                staging.add(RelationshipEntry(position, *link))
                self.begun.add(link)
            elif link in stored:
                self.ended.add(link)
                removal = operations.unrelate(*link)
                self._changes.append(
                    _Change(removal, "removed_relationships", 1, source.id, position)
                )

    async def new_values(self, things: Things, thing: Thing, staging: Staging) -> dict[str, Any]:
        """Returns the properties of a new twin. For an existing one, it notes the change."""
        if thing.obstacle or thing.fact_obstacle or not self._with_properties:
            return {}
        changed = {}
        async for path, value in self._differences(thing):
            is_denied = await things.is_denied(thing, f"reported/{path}")
            if loss := FOREIGN if is_denied else thing.lacks(Slot.REPORTED, path):
                staging.add(Loss(loss))
            else:
                changed[path] = value
        if thing.twin is None:
            return changed
        own = self.stated.get(thing.id) or self.withdrawn.get(thing.id, {})
        if changed:
            gone = [path for path, value in changed.items() if value is None]
            values = {path: value for path, value in changed.items() if value is not None}
            update = operations.update_twin(thing.id, set=values, delete=gone)
            position = next(iter(own.values()))
            self._changes.append(_Change(update, "properties", len(changed), thing.id, position))
        return {}

    async def _differences(self, thing: Thing) -> AsyncIterator[tuple[str, Any]]:
        """Yields the paths that get another value, or None."""
        stored = thing.twin.reported if thing.twin else {}
        private = {content.path for content in thing.twin.contents} if thing.twin else ()
        for path, value in (await self.outcomes.values(thing)).items():
            if any(overlap(f"reported/{path}", private_path) for private_path in private):
                self.private_paths[f"{path_name(path)} of {twin_name(thing.id)}"] = None
            elif comparison_key(stored.get(path)) != comparison_key(value):
                yield path, value
            else:
                self._present["properties"] += value is not None

    def plan(self, comparison: Comparison) -> None:
        """Adds the changes of existing twins to a comparison."""
        comparison.present += self._present
        comparison.warnings += self.outcomes.warnings
        if self.private_paths:
            comparison.losses["values of private properties"] += len(self.private_paths)
        for operation, kind, number, twin_id, position in self._changes:
            try:
                cost = Cost.of(operation, comparison.limits)
            except LedgerError as error:
                comparison.refuse(position, *cause_and_detail(error), count=number)
                continue
            write = Write(operation.SerializeToString(), cost, kind, number, (twin_id,), position)
            is_removal = kind == "removed_relationships"  # it makes room for the new ones
            comparison.plan(comparison.firsts if is_removal else comparison.changes, write)


def _by_twin(entries: Iterable[Entry], *, with_properties: bool) -> _ByTwin:
    facts: _ByTwin = {}
    for entry in entries:
        for twin_id, fact in facts_of(entry.event, with_properties=with_properties):
            facts.setdefault(twin_id, {}).setdefault(fact, entry.position)
    return facts


def _last_us(facts: Iterable[Fact], name: str) -> int:
    """Returns when a twin was last emptied. That also ends what was related by hand until then."""
    emptying = (
        fact for fact in facts if fact.get("relationship") == name and not fact.get("target")
    )
    return max((fact.time_us for fact in emptying), default=0)


async def _obstacle(things: Things, link: Link, *, adds: bool) -> str:
    source_id, name, target_id = link
    source = things[source_id]
    target = things[target_id]
    if await things.is_denied(source, f"relationship/{name}/{target.id}"):
        return FOREIGN
    of_ends = adds and (source.obstacle or target.obstacle or source.lacks(Slot.RELATIONSHIP, name))
    return of_ends or source.fact_obstacle
