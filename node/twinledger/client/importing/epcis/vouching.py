"""Tells which recorded facts a declaration may bring into force.

The right to record a twin's telemetry is enough to record a fact. The importer must not lend such
a writer its own right to properties and relationships.
"""

from collections import defaultdict
from functools import partial

from twinledger.client.importing.epcis.log import Log
from twinledger.client.importing.epcis.things import Thing, Things, identity_record, needed_for
from twinledger.client.importing.standard import Client
from twinledger.client.plans.consequences.rule_rights import access_of
from twinledger.client.reading import twin_requests
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.exchange.epcis.facts import SERIES, Fact, changes_of, facts_of, is_fact
from twinledger.ledger.errors import Code, suppress_codes


class Vouching:
    """The doubtful facts of twins, each read when first needed."""

    def __init__(self, client: Client, things: Things) -> None:
        self._client, self._things = client, things
        self._doubted: dict[str, dict[Fact, str]] = {}

    async def doubted(self, thing: Thing) -> dict[Fact, str]:
        """Returns each recorded fact whose writer may have lacked the right, with that writer."""
        if thing.id not in self._doubted:
            self._doubted[thing.id] = await self._examine(thing) if thing.recorded else {}
        return self._doubted[thing.id]

    async def _examine(self, thing: Thing) -> dict[Fact, str]:
        history = _History()
        await history.read(self._client, thing.id)
        by_writer, anonymous = defaultdict[str, list[Fact]](list), []
        for fact in (it for it in thing.recorded if it.get("action") != "DELETE"):
            if writer := history.writers.get(fact):
                by_writer[writer].append(fact)
            elif writer is None and not history.changes.issuperset(changes_of(fact).items()):
                anonymous.append(fact)  # it is private, pruned, or a correction's
        logged = await self._logged(thing, anonymous) if anonymous else set()
        doubted = {it: "an unknown writer" for it in anonymous if it not in logged}
        for writer, own in by_writer.items():
            doubted |= dict.fromkeys(await self._beyond_rights(thing, writer, own), writer)
        return doubted

    async def _beyond_rights(self, thing: Thing, writer: str, facts: list[Fact]) -> list[Fact]:
        """Returns those of a writer's facts to which it has no right now, or none that shows."""
        client = self._client
        if writer == client.writer.sender.signer().identity:
            return []
        with suppress_codes(Code.ACCESS_DENIED):
            if not (policy := await client.reads.policy(thing.id, None)).partial:
                access = access_of(policy, client.session.time.now_us)
                decide = partial(access.decide, await identity_record(client, writer))
                return [
                    fact
                    for fact in facts
                    if not all(decide(needed_for(it), it).allowed for it in changes_of(fact))
                ]
        return facts

    async def _logged(self, thing: Thing, facts: list[Fact]) -> set[Fact]:
        """Returns a twin's facts in the importer's log, at the times of some."""
        log = Log(self._things.member)
        with suppress_codes(Code.PRUNED):
            await log.read(self._client, sorted(each.time_us for each in facts))
        stated = (it for each in log.events.values() for it in facts_of(each, with_properties=True))
        return {fact for twin_id, fact in stated if twin_id == thing.id}


class _History:
    """One twin's updates, by one node's word: a proof would omit those that touch hidden twins.

    Attributes:
        changes: Each property and relationship that it ever had, as in `changes_of`.
        writers: Who recorded each public fact. It is empty if that identity had last changed what
            the fact is about, which shows that it had the right, as a former custodian did.
    """

    def __init__(self) -> None:
        self.changes: set[tuple[str, object]] = set()
        self.writers: dict[Fact, str] = {}

    async def read(self, client: Client, twin_id: str) -> None:
        last: dict[str, str] = {}
        with suppress_codes(Code.PRUNED, Code.ACCESS_DENIED):
            async for it in PlainReads(client.session).history(twin_requests.history(twin_id, 0)):
                if it.effect_id or not (it.kind and it.origin.authors):
                    continue
                author = it.origin.authors[0]
                made = {f"{each.section.value}/{each.path}": each.value for each in it.changes}
                if it.kind in ("relate", "unrelate"):
                    link = getattr(it.operation, it.kind)
                    made[f"relationship/{link.name}/{link.target_id}"] = None
                last |= dict.fromkeys(made, author)
                self.changes.update(
                    each for each in made.items() if isinstance(each[1], str | int | float | None)
                )
                for time_us, value in it.samples.get(SERIES, ()):
                    if is_fact(value):
                        fact = Fact.of(time_us, value)
                        is_shown = all(last.get(each) == author for each in changes_of(fact))
                        self.writers.setdefault(fact, "" if is_shown else author)
