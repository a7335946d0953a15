"""Tells which twins are inside which, as the ledger will have it after the import."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.plugins.epcis.documents.facts import CONTAINS
from twinledger.plugins.epcis.importing.effects import Effects
from twinledger.plugins.epcis.importing.things import Things

PARTS_MAX: Final = 160
"""The approximate number of parts that fit one approval."""


class Packing:
    """The contents of the twins that are shipped or received."""

    def __init__(self, things: Things, effects: Effects) -> None:
        self._things, self._effects = things, effects
        self._added = defaultdict[str, list[str]](list)
        for source, name, target in sorted(effects.begun):
            if name == CONTAINS:
                self._added[source].append(target)

    async def read(self, twin_ids: Iterable[str]) -> None:
        """Reads the parts of the given twins, but not many more than a hand-over takes."""
        level = {*twin_ids}
        met = set[str]()
        while level:
            await self._things.read(level, level)
            met |= level
            level = {
                part_id
                for container_id in level
                for part_id in self._inside(container_id)[:PARTS_MAX]
            } - met

    def _inside(self, twin_id: str) -> list[str]:
        twin = self._things[twin_id].twin if twin_id in self._things else None
        stored = (
            relationship.target_id
            for relationship in (twin.relationships if twin else ())
            if relationship.name == CONTAINS
        )
        kept = (
            part_id for part_id in stored if (twin_id, CONTAINS, part_id) not in self._effects.ended
        )
        return [*dict.fromkeys((*kept, *self._added.get(twin_id, ())))]

    def parts(self, twin_id: str) -> list[str]:
        """Returns all that a twin contains, and all that those contain."""
        twin_ids = [twin_id]
        met = {twin_id}
        for container in twin_ids:  # the list grows
            twin_ids += (
                inside := [part_id for part_id in self._inside(container) if part_id not in met]
            )
            met.update(inside)
            if len(twin_ids) > PARTS_MAX + 1:
                break
        return twin_ids[1:]

    def outermost(self, twin_ids: Sequence[str]) -> list[str]:
        """Returns the twins of `twin_ids` that are inside none of the others."""
        inner = {part for twin_id in twin_ids for part in self.parts(twin_id)}
        return [twin_id for twin_id in twin_ids if twin_id not in inner] or [*twin_ids[:1]]

    async def has_changed(self, twin_ids: Iterable[str], time_us: int) -> bool:
        """Returns whether an event after `time_us` has packed or unpacked one of `twin_ids`."""
        outcomes = self._effects.outcomes
        for thing in (self._things[twin_id] for twin_id in twin_ids if twin_id in self._things):
            for fact in outcomes.facts(thing):
                is_move = fact.get("relationship") == CONTAINS and fact.get("action") != "OBSERVE"
                if (
                    is_move
                    and fact.time_us > time_us
                    and not await outcomes.is_untrusted(thing, fact)
                ):
                    return True
        return False
