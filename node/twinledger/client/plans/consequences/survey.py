"""Reads the excerpt that a transaction concerns, within bounds, and has it compared."""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any, Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import open_approvals, rule_changes, rule_rights
from twinledger.client.plans.consequences.cache import UNCHECKED, RuleCache
from twinledger.client.plans.consequences.comparison import compare, rebound
from twinledger.client.plans.consequences.excerpt import Excerpt, TwinState
from twinledger.client.plans.consequences.needed_parties import read_identity
from twinledger.client.plans.consequences.rule_rights import sampled_ids
from twinledger.client.plans.order import changed_twin
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.queries.trace import Direction
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.consortium_service_pb2 import ListRulesRequest
from twinledger.v1.rule_pb2 import DisableRule, RuleDefinition

_TWINS_MAX: Final = 1_000
_TARGETS_MAX: Final = 3
"""How many targets of one relationship stand for all of them."""
_RULES_MAX: Final = 10
"""For this many rules, a change of fleet rules is tried on their own twins."""
_READERS_MAX: Final = 50
"""So many twins that read a changed value are examined. Each has values of its own."""


class Survey:
    """The reads for one transaction of a member."""

    def __init__(self, session: Session, cache: RuleCache, member: str, *, in_stream: bool) -> None:
        self._session = session
        self._cache = cache
        self._member = member
        self._in_stream = in_stream
        self._before = Excerpt(session.time.now_us, cache.book())
        self._asked: set[str] = set()
        self._governed: set[str] = set()
        """The twins whose owner, model or policy may change."""
        self._findings: list[Finding] = []

    async def findings(
        self, operations: Sequence[Operation], concerned: Iterable[Operation]
    ) -> list[Finding]:
        """Returns the consequences of a transaction, for which the `concerned` operations read."""
        session = self._session
        cache = self._cache
        member = self._member
        before = self._before
        self._asked = {operation.create_twin.twin_id for operation in operations}
        for operation in concerned:
            kind = operation.WhichOneof("kind") or ""
            await self._read_for(kind, getattr(operation, kind), changed_twin(operation))
        accepted = before.after(operations, member).book.accepted_in(operations)
        for rule in accepted:
            await self._read_twins(await sampled_ids(cache.reads, rule.definition, member))
        has_approvals = bool(accepted) and await cache.has(Feature.SECOND_EDITION)
        approvals = await open_approvals.newest(session, operations) if has_approvals else None
        await self._read_twins(approvals.twin_ids if approvals else ())
        await self._read_surroundings(operations)
        after = before.after(operations, member)
        findings = await rule_changes.remarks(cache, member, operations, before.book, after)
        changed = {
            twin_id
            for twin_id in self._governed
            if _terms(before, twin_id) != _terms(after, twin_id)
        }
        if approvals:
            findings += await approvals.voided(session, changed | rebound(before, after))
        elif changed and not self._in_stream and await cache.has(Feature.SECOND_EDITION):
            with suppress_codes(Code.ACCESS_DENIED):
                approvals = await open_approvals.newest(session, operations)
                findings += await approvals._replace(is_cut=False).voided(session, changed)
        for rule in accepted:  # one that is accepted again is examined as if it were new
            if rule.id in (record.id for record in before.book.accepted_by(member)):
                before.book.apply(Operation(disable_rule=DisableRule(rule=rule.name)), member)
        findings += await asyncio.to_thread(compare, before, after, member)
        return findings + self._of_labels(operations, after) + self._findings

    async def _read_for(self, kind: str, body: Any, twin_id: str) -> None:
        match kind:
            case "accept_rule":
                request = ListRulesRequest(name=body.rule, version=body.version)
                versions = (await self._cache.reads.rule_page(request, None)).versions
                self._before.book.rules |= {version.id: version for version in versions}
            case "put_fleet_rule" | "delete_fleet_rule":
                await self._read_fleet(body.model)
            case "relate" | "unrelate":
                await self._read_twins([twin_id, body.target_id])
            case "update_twin" | "record" | "retire_twin":
                wants_all = not (self._in_stream or kind == "retire_twin")
                if sources := await self._sources(twin_id, wants_all=wants_all):
                    await self._read_twins([twin_id, *sources])
            case _ if twin_id and kind != "create_twin":
                await self._read_governed(twin_id)

    async def _read_governed(self, twin_id: str) -> None:
        self._governed.add(twin_id)
        await self._read_twins([twin_id, *await self._sources(twin_id)])

    def _of_labels(self, operations: Sequence[Operation], after: Excerpt) -> list[Finding]:
        """Returns a warning for each fleet rule with a free label that no twin has."""
        member = self._member
        findings = []
        used = {twin.facts.model for twin in after.twins.values() if twin.facts.owner == member}
        for model in sorted(
            {operation.put_fleet_rule.model for operation in operations} - {"", *used}
        ):
            if after.fleets and not model.startswith(CHECKED_PREFIX):
                text = (
                    f"No twin of {member} has the free label {abbreviated_list([model])}, so this"
                    " applies to none now."
                )
                findings.append(Finding("FLEET_IS_EMPTY", text, model=model))
        return findings

    async def _read_fleet(self, model: str) -> None:
        cache = self._cache
        book = self._before.book
        name = fleet_name(model)
        scope = RuleDefinition(model=name)
        scope.second.subtypes = model.startswith(CHECKED_PREFIX)
        for twin_id in await sampled_ids(cache.reads, scope, self._member):
            await self._read_governed(twin_id)
        scopes = [record.definition for record in book.accepted_by(self._member)]
        await cache.read_models(book, (rule_definition.model for rule_definition in scopes))
        covered = [
            rule_definition
            for rule_definition in scopes
            if rule_definition.twin_id or name in book.fleet_names(rule_definition.model)
        ]
        for definition in covered[:_RULES_MAX]:
            await self._read_twins(await sampled_ids(cache.reads, definition, self._member))

    async def _sources(self, twin_id: str, *, wants_all: bool = False) -> list[str]:
        """Returns the first few twins from which a rule may read this one, or act on it."""
        cache = self._cache
        sources = []
        if cache.following and self._may_read():
            names = sorted(cache.following)
            most = _READERS_MAX + 1 if wants_all else rule_rights.SAMPLED_TWINS
            with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED):
                request = twin_requests.trace(twin_id, Direction.UPSTREAM, 1, names, most + 1)
                reached = (await cache.reads.trace(request, None)).twins
                sources = [twin.id for twin in reached if twin.id != twin_id]
            if not sources:
                cache.unreached.add(twin_id)
            elif sources[_READERS_MAX:]:
                self._note_cut(f"{_READERS_MAX} of the twins that are related to {twin_id}")
        return sources[:_READERS_MAX]

    async def _read_twins(self, twin_ids: Iterable[str]) -> None:
        cache = self._cache
        for twin_id in (
            twin_id for twin_id in twin_ids if twin_id not in self._asked and self._may_read()
        ):
            self._asked.add(twin_id)
            twin = await cache.twin(twin_id)
            if twin and (policy := await rule_rights.visible_policy(cache.reads, twin_id)):
                series = {
                    f"telemetry/{twin_series.name}": twin_series for twin_series in twin.series
                }
                values = {f"{prop.section}/{prop.path}": prop.value for prop in twin.properties}
                self._before.twins[twin_id] = TwinState(
                    await cache.facts(self._before.book, twin),
                    twin.model,
                    rule_rights.own_policy(policy),
                    values | {path: twin_series.value for path, twin_series in series.items()},
                    {path: twin_series.latest_us for path, twin_series in series.items()},
                    {
                        path: name
                        for path, twin_series in series.items()
                        for name in twin_series.origin.authors[:1]
                    },
                    rule_rights.links_of(twin),
                    [content for content in twin.contents if not content.erased],
                    [private_series.name for private_series in twin.private_series],
                    is_retired=twin.retired,
                    hides_parts=twin.partial,
                    hides_policy=policy.partial,
                    custodian=policy.custodian,
                )

    def _may_read(self) -> bool:
        if self._in_stream:
            self._cache.stream_reads_left -= 1
            return self._cache.stream_reads_left >= 0
        if len(self._before.twins) >= _TWINS_MAX:
            self._note_cut(f"{_TWINS_MAX:,} twins")
        return len(self._before.twins) < _TWINS_MAX

    def _note_cut(self, examined: str) -> None:
        text = f"The consequences were examined for only {examined}."
        self._findings.append(Finding(UNCHECKED, text, Weight.NOTE))

    async def _read_surroundings(self, operations: Sequence[Operation]) -> None:
        """Reads the targets, models, fleet rules and identities that decide about the twins."""
        cache, before = self._cache, self._before
        models = {
            operation.create_twin.model or operation.migrate_twin.model for operation in operations
        }
        for model in (
            operation.register_model
            for operation in operations
            if operation.HasField("register_model")
        ):
            models.update(read_model(model.model).needs)
        await cache.read_models(before.book, models)
        after = before.after(operations, self._member)
        awaited = [rule for facts in after.expected for rule in after.book.rules_of(facts).values()]
        models = {
            version.definition.model for version in (*awaited, *after.book.accepted_in(operations))
        }
        names = set[str]()
        for twin in after.twins.values():
            for rule in after.book.rules_of(twin.facts).values():
                models.add(rule.definition.model)
                for name in read_definition(rule.definition).relationships:
                    names.add(name)
                    await self._read_twins(twin.targets(name)[:_TARGETS_MAX])
        twins = [state.facts for state in (*before.twins.values(), *after.twins.values())]
        await cache.read_models(before.book, models | {facts.model for facts in twins})
        contents = [content for model in before.book.models.values() for content in model.contents]
        followed = (content.relationship.target for content in contents if content.name in names)
        await cache.read_models(before.book, followed)
        if await cache.has(Feature.SECOND_EDITION):
            for owner in {self._member, *(facts.owner for facts in twins)}:
                rules = await cache.reads.fleet_rules(owner, None)
                before.fleets[owner] = rule_rights.fleet_of(rules)
        await self._read_signers(operations, after)

    async def _read_signers(self, operations: Sequence[Operation], after: Excerpt) -> None:
        """Leaves out a writer that a change of access names: to stop it is the aim."""
        reads = self._cache.reads
        before = self._before
        names = set[str]()
        policies = [
            state.policy for twin_id, state in after.twins.items() if twin_id in self._governed
        ]
        subjects = {*map(_subject_of, operations)}
        for twin_id, twin in before.twins.items():
            writers = twin.writers.items() if twin_id in self._governed else ()
            twin.writers = {
                path: writer for path, writer in writers if f"identity:{writer}" not in subjects
            }
            names.update(twin.writers.values())
        if parties := [
            party
            for policy in policies
            for sign_off in policy.sign_offs
            for party in sign_off.parties
        ]:
            names.update(party.identity for party in parties if party.identity)
            agreed = await reads.consortium(None, allow_uncertified=True)
            before.members = {member.name for member in agreed.consortium.members}
        for name in sorted(names)[:_TWINS_MAX]:
            with suppress_codes(Code.ACCESS_DENIED, Code.MEMBER_NOT_FOUND):
                await read_identity(reads, name, before.identities)


def _terms(excerpt: Excerpt, twin_id: str) -> object:
    """Returns what an approval of a twin rests on, besides rules and fleet rules."""
    twin = excerpt.twins.get(twin_id)
    return twin and (twin.facts.owner, twin.facts.model, twin.policy)


def _subject_of(change: Operation) -> str:
    put = change.put_access_rule.rule.subject or change.put_fleet_rule.rule.subject
    return put or change.delete_access_rule.subject or change.delete_fleet_rule.subject
