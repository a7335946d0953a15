"""Tells which recorded facts may decide a twin's state.

The right to record a twin's telemetry is enough to record a fact. The importer must not lend such
a writer its own right to properties and relationships, neither to make a change nor to prevent one.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from itertools import product
from typing import Final

from twinledger.bulk.importing.format_planner import Client
from twinledger.client.plans.consequences.rule_rights import access_of
from twinledger.client.reading.custody import ENTRIES_MAX, read_custody
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.records.custody import Custody
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import IdentityName, MemberName, member_of
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import Access
from twinledger.core.twins.records import Origin
from twinledger.plugins.epcis.documents.facts import SERIES, Fact, facts_of, is_fact, paths_of
from twinledger.plugins.epcis.importing.log import Log
from twinledger.plugins.epcis.importing.origins import Origins, RecordedSample
from twinledger.plugins.epcis.importing.things import Thing, Things, needed_for

_CHANGES_OF_POLICY: Final = ("put_access_rule", "delete_access_rule", "transfer_twin")


class Writers:
    """The origins of one twin's facts, and the rights of their writers.

    Attributes:
        origins: The origins of its facts. A pruned fact, or a correction's, has none.
        doubted: The facts of which nothing shows that their writer had the right.
        lacking: The doubted facts whose writer is known to lack the right.
    """

    def __init__(self, facts: Iterable[Fact] = ()) -> None:
        self.origins: dict[Fact, Origin] = {}
        self.doubted: set[Fact] = {*facts}
        self.lacking: set[Fact] = set()
        self._policy_height = 0
        self._changed_us: dict[tuple[str, str], int] = {}
        self._access: Access | None = None
        self._custody: Custody | None = None

    def name(self, fact: Fact) -> str:
        """Names the identity that recorded a fact."""
        return self.origins[fact].authors[0] if fact in self.origins else "an unknown writer"

    async def read(self, client: Client, origins: Origins, twin: Twin) -> None:
        """Ends the doubts that the twin's history and rights can end."""
        twin_id = twin.id
        recorded = {*self.doubted}
        times_us = [fact.time_us for fact in recorded]
        span = range(min(times_us), max(times_us) + 1)
        private = [recorded async for recorded in origins.private(twin, SERIES, span)]
        private.sort(key=lambda recorded: _position(recorded.origin), reverse=True)
        try:
            await self._follow(origins.history(twin_id), private)
        except LedgerError as error:
            if error.code not in (Code.PRUNED, Code.ACCESS_DENIED):
                raise
            self._policy_height = INT_MAX
        self._note(reversed(private))
        self.doubted &= recorded
        self.doubted -= {origin for origin in self.origins if self.name(origin) == origins.own}
        if not self.doubted:
            return
        known = self.doubted & self.origins.keys()
        identities = {author: await origins.identity(author) for author in {*map(self.name, known)}}
        with suppress_codes(Code.ACCESS_DENIED):
            if not (policy := await client.reads.policy(twin_id, None)).partial:
                self._access = access_of(policy, client.session.time.now_us)
        if self._access is None:
            return
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.PROTOCOL_TOO_OLD):
            self._custody = await read_custody(client.reads, twin_id, ENTRIES_MAX)
        denied = {fact for fact in known if not self._may(identities[self.name(fact)], fact)}
        self.doubted -= known - denied
        # Today's rights do not show that a writer lacked the right under earlier ones.
        self.lacking = {fact for fact in denied if self.origins[fact].height >= self._policy_height}

    def takes_word_of(self, member: str, fact: Fact, certain: Collection[str]) -> bool:
        """Returns whether a fact counts if a member's log has its event.

        The `certain` members are the importer's and the owner.
        A writer without the right may have written its own member's log too.
        """
        if fact in self.lacking and member == _member(self.origins[fact]):
            return False
        operator = IdentityRecord(IdentityName(f"{member}/any"), b"", Role.OPERATOR)
        return member in certain or self._may(operator, fact)

    def _may(self, writer: IdentityRecord, fact: Fact) -> bool:
        """Applies today's rights, with the custodian of the fact's recording or else its time."""
        if (now := self._access) is None:
            return False
        entries = self._custody.entries if self._custody else ()
        origin = self.origins.get(fact)
        later = (
            entry
            for entry in entries
            if (entry.origin.height > origin.height if origin else entry.since_us >= fact.time_us)
        )
        then = next((entry.giver for entry in later), now.custodian)
        accesses = now, Access(now.owner, now.policy, now.time_us, MemberName(then))
        return any(
            all(access.decide(writer, needed_for(path), path).allowed for path in paths_of(fact))
            for access in accesses
        )

    async def _follow(
        self, updates: AsyncIterator[TwinUpdate], private: list[RecordedSample]
    ) -> None:
        """Notes the origins, and trusts the facts of a seller.

        The `private` facts, latest first, are in no update. Each leaves the list at its position.
        """
        owner = ""
        async for update in updates:
            while private and _position(private[-1].origin) < _position(update.origin):
                self._note([private.pop()])
            if update.kind in (None, "hand_over", *_CHANGES_OF_POLICY):
                self._changed_us.clear()
            if update.kind in _CHANGES_OF_POLICY:
                self._policy_height = update.origin.height
            if update.kind == "transfer_twin":
                sellers = (fact for fact, at in self.origins.items() if _member(at) == owner)
                self.doubted.difference_update(sellers)
                owner = update.operation.transfer_twin.new_owner
            if update.effect_id or not (update.kind and update.origin.authors):
                continue
            origin = update.origin
            author = update.origin.authors[0]
            owner = _member(origin) if update.kind == "create_twin" else owner
            for path in _changed_paths(update):
                self._changed_us[author, path] = origin.block_time_us
            self._note(RecordedSample(*sample, origin) for sample in update.samples.get(SERIES, ()))
            changed = ((change.time_us, change.old) for change in update.corrected.get(SERIES, ()))
            for fact in (Fact.of(us, value) for us, value in changed if is_fact(value)):
                self.origins.pop(fact, None)  # whoever states it again is a new writer
                self.doubted.add(fact)

    def _note(self, samples: Iterable[RecordedSample]) -> None:
        """Notes the origins of recorded facts, and trusts those whose writer has shown its right.

        An import makes a change and then records its fact. That shows a right that has ended.
        """
        for time_us, value, origin in (sample for sample in samples if is_fact(sample.value)):
            self.origins.setdefault(fact := Fact.of(time_us, value), origin)
            times_us = (
                self._changed_us.get((origin.authors[0], path), 0) for path in paths_of(fact)
            )
            if all(origin.block_time_us - time_us < HOUR_US for time_us in times_us):
                self.doubted.discard(fact)


class WritersByTwin:
    """The writers of the twins of one comparison, each read when first needed."""

    def __init__(
        self, client: Client, origins: Origins, things: Things, members: Sequence[str]
    ) -> None:
        self._client = client
        self._origins = origins
        self._things = things
        self._members = members
        self._writers: dict[str, Writers] = {}

    def __getitem__(self, twin_id: str) -> Writers:
        return self._writers[twin_id]

    async def read(self, things: Iterable[Thing]) -> None:
        """Examines several twins together, which reads each log only once."""
        new = {
            thing.id: Writers(thing.recorded) for thing in things if thing.id not in self._writers
        }
        self._writers |= new
        doubted_twins = (
            self._things[twin_id].twin for twin_id, writers in new.items() if writers.doubted
        )
        twins = {twin.id: twin for twin in doubted_twins if twin}
        await for_each(
            twins, lambda twin_id: new[twin_id].read(self._client, self._origins, twins[twin_id])
        )
        wanted = defaultdict[str, set[tuple[str, Fact]]](set)
        for twin_id, writers in new.items():
            twin = self._things[twin_id].twin
            certain = {self._things.member, twin.owner if twin else ""}
            for fact, member in product(writers.doubted, self._members):
                if writers.takes_word_of(member, fact, certain):
                    wanted[member].add((twin_id, fact))
        for member, own in wanted.items():
            for twin_id, fact in own & await self._logged(
                member, [fact.time_us for _, fact in own]
            ):
                new[twin_id].doubted.discard(fact)
                new[twin_id].lacking.discard(fact)

    async def _logged(self, member: str, times_us: list[int]) -> set[tuple[str, Fact]]:
        """Returns the facts of the valid events at `times_us` that are a member's own word."""
        log = Log(member, self._origins)
        events = log.events.values() if await log.consult(self._client, times_us) else ()
        valid = [event for event in events if not log.voids(event) and await log.is_word(event)]
        return {fact for event in valid for fact in facts_of(event, with_properties=True)}


def _position(origin: Origin) -> tuple[int, int]:
    return origin.height, origin.index


def _member(origin: Origin) -> str:
    return member_of(origin.authors[0])


def _changed_paths(update: TwinUpdate) -> list[str]:
    """Returns the paths that an update changes, as `paths_of` has them."""
    if update.kind in ("relate", "unrelate"):
        link = getattr(update.operation, update.kind)
        return [f"relationship/{link.name}", f"relationship/{link.name}/{link.target_id}"]
    return [f"{change.section.value}/{change.path}" for change in update.changes]
