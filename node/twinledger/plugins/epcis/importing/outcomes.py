"""Decides one property or relationship by a twin's facts, as far as their writers are trusted.

A fact of a writer without the right is ignored. One whose writer's right is unknown can only keep
the state as it is. The user hears of both if they matter.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Final, TypeAlias

from twinledger.bulk.importing.comparison import comparison_key
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.ledger.names import Section
from twinledger.plugins.epcis.documents.facts import (
    CONTAINS,
    Fact,
    in_order,
    last_parent,
    targets_of,
    values_of,
)
from twinledger.plugins.epcis.importing.things import Thing, Things
from twinledger.plugins.epcis.importing.vouching import Writers, WritersByTwin

_Facts: TypeAlias = Mapping[str, Collection[Fact]]
_Values: TypeAlias = list[tuple[Any, Fact]]

_NOT_RESTORED: Final = (
    "Not restored, since its writer may lack the right: {}."
    " If it is true, import the file that states it together with the declaration."
)
_IGNORED: Final = (
    "A recorded fact is ignored, since its writer may lack the right: {}."
    " If it is true, make that change yourself."
)
_OBEYED: Final = (
    "Not changed, because of a recorded fact whose writer may lack the right: {}."
    " If your files are right, make that change yourself."
)


class _Links:
    """The relationships that follow from a selection of each twin's facts."""

    def __init__(self, facts: Callable[[Thing], Iterable[Fact]]) -> None:
        self._facts = facts
        self._targets: dict[str, set[tuple[str, str]]] = {}

    def has(self, source: Thing, name: str, target: Thing) -> bool:
        if source.id not in self._targets:
            self._targets[source.id] = targets_of(self._facts(source))
        is_exclusive = name == CONTAINS and not target.fact_obstacle
        is_elsewhere = is_exclusive and last_parent(self._facts(target)) not in ("", source.id)
        return (name, target.id) in self._targets[source.id] and not is_elsewhere


class Outcomes:
    """The state that follows from the recorded facts, with those `stated` and `withdrawn` now."""

    def __init__(self, stated: _Facts, withdrawn: _Facts, vouching: WritersByTwin) -> None:
        self._stated = stated
        self._withdrawn = withdrawn
        self._vouching = vouching
        self._by_all = _Links(self.facts)
        self._by_possible = _Links(lambda thing: self._without(thing, vouching[thing.id].lacking))
        self._by_trusted = _Links(lambda thing: self._without(thing, vouching[thing.id].doubted))
        self._open: set[str] = set()
        self._contested: set[str] = set()
        self._doubts = defaultdict[str, list[str]](list)

    @property
    def warnings(self) -> list[Finding]:
        """The warnings of the doubtful facts that have mattered."""
        return [
            Finding(
                "NOT_RESTORED" if template == _NOT_RESTORED else "DOUBTFUL_FACT",
                template.format(abbreviated_list(own)),
            )
            for template, own in self._doubts.items()
        ]

    def facts(self, thing: Thing) -> list[Fact]:
        """Returns the facts that a twin has after the import."""
        return self._without(thing, ())

    def _without(self, thing: Thing, ignored: Collection[Fact]) -> list[Fact]:
        wrong = self._withdrawn.get(thing.id, ())
        kept = (fact for fact in thing.recorded if fact not in wrong and fact not in ignored)
        return [*dict.fromkeys((*kept, *self._stated.get(thing.id, ())))]

    async def prepare(self, things: Things, unlogged: Collection[str]) -> None:
        """Finds the twins whose state the files leave open, and those where that is news.

        Only the writers of the latter are read at once, so a repeat and a later event need no read.
        `unlogged` has the digests of the events that the importer has not logged. Another writer
        may have recorded their facts.
        """
        self._contested = self._withdrawn.keys() & things.keys()
        for twin_id in self._stated.keys() & things.keys():
            stated = self._stated[twin_id]
            recorded = {*things[twin_id].recorded}
            if not (others_us := [fact.time_us for fact in recorded if fact not in stated]):
                continue
            latest_us = max(others_us)
            for fact in stated:
                is_partial = fact.get("action") == "DELETE" and fact.get("quantity")
                if is_partial or fact.time_us <= latest_us:
                    is_new = fact not in recorded or fact.get("event") in unlogged
                    (self._contested if is_new else self._open).add(twin_id)
        await self._vouching.read(things[twin_id] for twin_id in self._contested)

    async def holds(self, source: Thing, name: str, target: Thing, *, is_stored: bool) -> bool:
        """Returns whether a relationship is to exist."""
        link = (source, name, target)
        ends = {source.id, target.id}
        by_all = self._by_all.has(*link)
        if not (ends & self._contested or (ends & self._open and by_all != is_stored)):
            return by_all
        await self._vouching.read((source, target))
        by_trusted = self._by_trusted.has(*link)
        holds = by_trusted if by_trusted == self._by_possible.has(*link) else is_stored
        if holds != by_trusted or holds != by_all:
            is_declared = by_all and not ends.isdisjoint(self._withdrawn)
            passed_over = _NOT_RESTORED if is_declared else _IGNORED
            doubt = _OBEYED if holds != by_trusted else passed_over
            self._doubt(doubt, *link, self._doubted_writer(*link))
        return holds

    async def is_untrusted(self, thing: Thing, fact: Fact) -> bool:
        """Returns whether a fact is not in the files, and its writer is known to lack the right."""
        if fact in self._stated.get(thing.id, ()):
            return False
        await self._vouching.read([thing])
        return fact in self._vouching[thing.id].lacking

    async def is_made_up(self, source: Thing, name: str, target: Thing) -> bool:
        """Returns whether only doubted facts have named a relationship in facts."""
        entries = {("relationship", name), ("target", target.id)}
        naming = [(source, fact) for fact in source.recorded if entries.issubset(fact.entries)]
        if name == CONTAINS:
            naming += [
                (target, fact) for fact in target.recorded if fact.get("parent") == source.id
            ]
        for thing, fact in naming:
            await self._vouching.read([thing])
            if fact not in self._vouching[thing.id].doubted:
                return False
        thing, fact = naming[-1]
        self._doubt(_IGNORED, source, name, target, self._vouching[thing.id].name(fact))
        return True

    def _doubt(self, doubt: str, source: Thing, name: str, target: Thing, writer: str) -> None:
        subject = f"{twin_name(source.id)} {name} {twin_name(target.id)}"
        self._doubts[doubt].append(f"{subject} (by {writer})")

    def _doubted_writer(self, source: Thing, name: str, target: Thing) -> str:
        """Names the writer of the latest doubted fact about a relationship."""
        of_source = self._vouching[source.id]
        of_target = self._vouching[target.id]
        named = [
            (fact.time_us, of_source.name(fact))
            for fact in of_source.doubted
            if fact.get("relationship") == name and fact.get("target") in ("", target.id)
        ]
        named += [
            (fact.time_us, of_target.name(fact)) for fact in of_target.doubted if fact.get("parent")
        ]
        return max(named)[1]

    async def values(self, thing: Thing) -> dict[str, Any]:
        """Returns the value of each property that the files state or withdraw, or None."""
        stated = self._stated.get(thing.id, ())
        new = {*stated}.difference(thing.recorded)
        facts = _by_path(in_order(self.facts(thing)))
        undone = _by_path(self._withdrawn.get(thing.id, ()))
        values = {}
        for path in _by_path(stated) | undone:
            own = facts.get(path, [])
            choice = _Property(thing, path, undone.get(path, []), stated, new)
            values[path] = choice.value(own, Writers())
            if not own:
                continue
            last_value, last_fact = own[-1]
            is_repeated = last_fact not in new and last_fact in stated
            if thing.id in self._contested or (is_repeated and not choice.has(last_value)):
                await self._vouching.read([thing])
                values[path] = self._trusted_value(choice, own, self._vouching[thing.id])
        return values

    def _trusted_value(self, choice: "_Property", own: _Values, writers: Writers) -> Any:
        doubted = [
            (value, fact)
            for value, fact in own
            if fact in writers.doubted and fact not in choice.stated
        ]
        ignored = {
            fact for value, fact in doubted if fact in writers.lacking or not choice.has(value)
        }
        value, by_trusted, by_all = (
            choice.value([(given, fact) for given, fact in own if fact not in left_out], writers)
            for left_out in (ignored, {fact for _, fact in doubted}, ())
        )
        if doubted and not comparison_key(value) == comparison_key(by_trusted) == comparison_key(
            by_all
        ):
            passed_over = _NOT_RESTORED if choice.undone else _IGNORED
            doubt = _OBEYED if comparison_key(value) != comparison_key(by_trusted) else passed_over
            _, last_doubted = doubted[-1]
            self._doubts[doubt].append(f"{choice.name} (by {writers.name(last_doubted)})")
        return value


class _Property:
    """One property, with the withdrawn facts that state it, and the facts of the files."""

    def __init__(
        self, thing: Thing, path: str, undone: _Values, stated: Collection[Fact], new: set[Fact]
    ) -> None:
        self.name = f"{path_name(path)} of {twin_name(thing.id)}"
        self.undone = undone
        self.stated = stated
        self._new = new
        all_properties = thing.twin.properties if thing.twin else ()
        own = (
            stored
            for stored in all_properties
            if (stored.section, stored.path) == (Section.REPORTED, path)
        )
        self._stored = next(own, None)

    def has(self, value: Any) -> bool:
        """Returns whether that is its present value."""
        return self._stored is not None and comparison_key(self._stored.value) == comparison_key(
            value
        )

    def value(self, ordered: _Values, writers: Writers) -> Any:
        """Returns the property's value after the facts in `ordered`."""
        stored = self._stored
        is_given = any(self.has(value) for value, _ in (*ordered, *self.undone))
        last_value, last = ordered[-1] if ordered else (None, None)
        if self.undone and (stored is None or is_given):
            return last_value
        if last in self._new or (last in self.stated and last in writers.doubted):
            return last_value
        # An import writes a property before its facts, so a younger one is a person's or a rule's.
        origin = writers.origins.get(last) if last else None
        if stored and not (is_given and origin and stored.origin.height <= origin.height):
            return stored.value
        return [value for value, fact in ordered if fact in self.stated or self.has(value)][-1]


def _by_path(facts: Iterable[Fact]) -> dict[str, _Values]:
    by_path: dict[str, _Values] = {}
    for fact in facts:
        for path, value in values_of(fact).items():
            by_path.setdefault(path, []).append((value, fact))
    return by_path
