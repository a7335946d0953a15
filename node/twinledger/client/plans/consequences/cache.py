"""What a client has read about rules, models and twins in order to warn."""

import asyncio
import math
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.twins import Twin
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.frozen import frozen
from twinledger.ledger.untrusted import from_node
from twinledger.queries.trace import Direction
from twinledger.twins.models.family import family
from twinledger.twins.models.records import CHECKED_PREFIX
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.twin_service_pb2 import TwinMove

if TYPE_CHECKING:
    from twinledger.client.plans.consequences import rule_checking, rule_rights
    from twinledger.client.reading import twin_rules
    from twinledger.client.records import rules as rule_records
    from twinledger.queries import twin_rules as rule_queries
    from twinledger.twins.rules import definitions as definitions_module
    from twinledger.twins.rules import expressions, well_formed
else:
    twin_rules = deferred("twinledger.client.reading.twin_rules")
    rule_records = deferred("twinledger.client.records.rules")
    rule_rights = deferred("twinledger.client.plans.consequences.rule_rights")
    rule_checking = deferred("twinledger.client.plans.consequences.rule_checking")
    rule_queries = deferred("twinledger.queries.twin_rules")
    definitions_module = deferred("twinledger.twins.rules.definitions")
    expressions = deferred("twinledger.twins.rules.expressions")
    well_formed = deferred("twinledger.twins.rules.well_formed")

_REMEMBERED_MAX: Final = 10_000
_TARGET_READS_MAX: Final = 100
_NAME_LENGTH_MAX: Final = 300
_SERIES: Final = "telemetry/"


@frozen
class Writing:
    """A twin that this client records to.

    Attributes:
        rules: The ids of the rules that bind it.
        latest_us: The time of each series' latest sample, as it was read.
        sent_us: The latest time that was sent or simulated since, which may have had no effect.
        is_whole: False if `rules` may lack those of the second edition, which see every sample.
    """

    rules: frozenset[str]
    latest_us: Mapping[str, int]
    sent_us: dict[str, int] = field(default_factory=dict)
    is_whole: bool = True


class RuleCache:
    """The rules of a ledger, and the ancestors of the models that a client has used.

    Attributes:
        reads: Reads without proofs.
        rules: The versions that some member has accepted or that can have followed a twin, as
            `refresh` last read them.
        offered: The listed versions that are not disabled, also those that nobody has accepted.
        has_unlisted: Whether older versions exist, one of which may have followed a twin too.
        fanning_out: The ids of those that act on each related twin.
        on_series: Each `require` and `when` of the first edition, with each series that it reads.
        on_durations: Each `when` with a duration, with each series that its condition reads.
        on_properties: Each rule with each property that it reads, by section and path.
        following: Those that read or act along a relationship, by its name.
        target_reads_left: How many more twins may be examined for those, until the next `refresh`.
        writing: The twins whose samples or private values a rule may read, by id.
        creating: The warnings for a new twin, by its owner and its registered model.
    """

    def __init__(self, session: Session, reads: PlainReads) -> None:
        self._session = session
        self.reads = reads
        self.rules: Sequence[rule_records.RuleRecord] = ()
        self.offered: Sequence[rule_records.RuleRecord] = ()
        self.has_unlisted: bool = False
        self.fanning_out: set[str] = set()
        self.on_series: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.on_durations: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.on_properties: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.following: Mapping[str, Sequence[rule_records.RuleRecord]] = {}
        self.target_reads_left: int = 0
        self.writing: dict[str, Writing] = {}
        self.creating: dict[tuple[str, str], list[str]] = {}
        self._parents: dict[str, Sequence[str]] = {}
        self._read_at = self._failed_at = self._expired_at = -math.inf
        self._lock = asyncio.Lock()
        self._protocol = 1
        self._protocol_read_at = -math.inf

    def is_fresh(self, age_seconds: float) -> bool:
        """Returns whether the rules were read, or given up on, at most so long ago."""
        oldest = max(time.monotonic() - age_seconds, self._expired_at)
        return max(self._read_at, self._failed_at) > oldest

    async def refresh(self, age_seconds: float) -> None:
        """Reads the rules unless they are fresh. Concurrent calls share one read."""
        oldest = time.monotonic() - age_seconds
        async with self._lock:
            if self._read_at > max(oldest, self._expired_at):
                return
            started = time.monotonic()
            listed = await rule_checking.all_rules(self.reads, None)
            rules = [it for it in listed if it.accepted_by or (it.has_terms and not it.disabled)]
            self.offered = [each for each in listed if not each.disabled]
            newest = {each.name: each.latest for each in listed}
            self.has_unlisted = sum(newest.values()) > len(listed)
            self._read_at, self.target_reads_left = started, _TARGET_READS_MAX
            if rules != self.rules:
                self._arrange(rules)

    def _arrange(self, rules: "Sequence[rule_records.RuleRecord]") -> None:
        self.rules, self.writing, self.creating = rules, {}, {}
        definitions = [(each, well_formed.read_definition(each.definition)) for each in rules]
        self.on_series = [
            (each, path.removeprefix(_SERIES))
            for each, definition in definitions
            if each.kind != "derive" and each.edition == 1
            for path in definition.expression.paths
            if path.startswith(_SERIES)
        ]
        self.on_durations = [
            (each, path.removeprefix(_SERIES))
            for each, definition in definitions
            if each.definition.when.duration_us and not each.definition.when.silent
            for path in expressions.own_paths(definition.expression.paths)
            if path.startswith(_SERIES)
        ]
        self.on_properties = [
            (each, path)
            for each, definition in definitions
            for path in definition.watched_paths
            if not path.startswith(_SERIES)
        ]
        self.fanning_out = {each.id for each, definition in definitions if definition.fan_out}
        self.following = following = dict[str, list[rule_records.RuleRecord]]()
        for each, definition in definitions:
            for name in definition.relationships:
                following.setdefault(name, []).append(each)

    def give_up(self) -> None:
        """Notes a read that failed, so that a stream does not repeat it for each call."""
        self._failed_at = time.monotonic()

    def expire(self) -> None:
        """Makes the next `refresh` read the rules."""
        self._expired_at = time.monotonic()

    async def binding(
        self, twin: Twin, moves: Sequence[TwinMove] = ()
    ) -> "Sequence[rule_records.RuleVersion]":
        """Returns the rules that bind a twin after some transfers and migrations.

        A node is asked only if a rule may bind subtypes, or may have followed the twin.
        """
        owner, model = twin.owner, twin.model
        for move in moves:
            owner, model = move.owner or owner, move.model or model
        is_open = any(
            each.has_terms or (each.definition.second.subtypes and owner in each.accepted_by)
            for each in self.rules
        )
        is_open = is_open or (self.has_unlisted and await self.has_second_edition())
        if is_open and len(moves) <= rule_queries.MOVES_MAX:
            return await twin_rules.reported(self._session, twin.id, None, moves)
        return self._accepted_for(twin.id, owner, model)

    def _accepted_for(
        self, twin_id: str, owner: str, model: str
    ) -> "Sequence[rule_records.RuleVersion]":
        return [
            each
            for each in self.rules
            if owner in each.accepted_by
            if (each.definition.twin_id or twin_id, each.definition.model or model)
            == (twin_id, model)
        ]

    async def is_for(self, rule: "rule_records.RuleVersion", twin_id: str, model: str) -> bool:
        """Returns whether a twin with this id and model is in a rule's scope."""
        return await self.covers(rule.definition, twin_id, model)

    async def covers(self, definition: RuleDefinition, twin_id: str, model: str) -> bool:
        """Returns the same for a definition."""
        if definition.second.subtypes and model.startswith(CHECKED_PREFIX):
            return model in family(definition.model, await self.ancestry([model]))
        return (definition.twin_id or twin_id, definition.model or model) == (twin_id, model)

    async def twin(self, twin_id: str) -> Twin | None:
        """Reads a twin; None if it does not exist or is hidden from this client."""
        try:
            return await self.reads.twin(twin_id, None)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID, Code.ACCESS_DENIED):
                raise
            return None

    async def sources(self, twin_id: str) -> list[Twin]:
        """Returns the first few twins from which a rule may read this one, or act on it."""
        if not (names := sorted(self.following)):
            return []
        request = twin_requests.trace(
            twin_id, Direction.UPSTREAM, 1, names, rule_rights.SAMPLED_TWINS + 1
        )
        reached = (await self.reads.trace(request, None)).twins
        sources = [await self.twin(each.id) for each in reached if each.id != twin_id]
        return [each for each in sources if each and not each.retired]

    async def start_writing(self, twin_id: str, *, is_whole: bool) -> Writing:
        """Reads and remembers a twin that this client records to."""
        if len(self.writing) >= _REMEMBERED_MAX:
            self.writing.clear()
        # Until the answer is there, and if none comes, other calls do not ask again.
        writing = self.writing[twin_id] = Writing(frozenset(), {})
        if twin := await self.twin(twin_id):
            rules = self._accepted_for(twin.id, twin.owner, twin.model)
            if is_whole := is_whole or bool(rules):  # one that has followed may displace these
                rules = await self.binding(twin)
            ids = frozenset(each.id for each in rules)
            latest_us = {each.name: each.latest_us for each in twin.series}
            writing = self.writing[twin_id] = Writing(ids, latest_us, is_whole=is_whole)
        return writing

    async def has_fleet_rules(self) -> bool:
        """Returns whether the protocol in force has fleet rules."""
        if self._protocol == 1:
            agreed = await self.reads.consortium(None, allow_uncertified=True)
            self._protocol = agreed.protocol_in_force
        return self._protocol > 1

    async def has_second_edition(self) -> bool:
        """Returns the same of the second edition, asking at most once for each `refresh`."""
        if self._protocol_read_at < self._read_at:
            self._protocol_read_at = self._read_at
            await self.has_fleet_rules()
        return self._protocol > 1

    async def fleet_names(self, model: str) -> set[str]:
        """Returns the names under which fleet rules cover the twins of a model or free label."""
        return rule_rights.lineage(
            model, await self.ancestry([model] if model.startswith(CHECKED_PREFIX) else [])
        )

    async def ancestry(self, model_ids: Iterable[str]) -> Mapping[str, Sequence[str]]:
        """Returns what some models and their ancestors extend. Each registered one is read once."""
        if len(self._parents) >= _REMEMBERED_MAX:
            self._parents.clear()
            self.creating.clear()
        ancestry: dict[str, Sequence[str]] = {}
        wanted = [*model_ids]
        while wanted and len(ancestry) < _REMEMBERED_MAX:
            if (model_id := wanted.pop()) in ancestry:
                continue
            if model_id not in self._parents:
                for record in (await self.reads.models([model_id], None)).values():
                    self._parents[model_id] = [*record.model.extends]
            if model_id in self._parents:
                ancestry[model_id] = self._parents[model_id]
                wanted += ancestry[model_id]
        return ancestry


def read_along(definition: "definitions_module.Definition") -> set[str]:
    """Returns the relationships whose only target a rule reads."""
    return {
        expressions.related_path(each)[0]
        for each in definition.paths
        if each.startswith(expressions.RELATED)
    }


def acting_along(definition: "definitions_module.Definition") -> set[str]:
    """Returns the relationships on whose only target a rule acts."""
    actions = (
        it
        for it in definition.actions
        if it.kind is not definitions_module.ActionKind.CREATE and not it.each
    )
    return {each.relationship for each in actions} - {""}


def harmless(name: str) -> str:
    """Returns a name that a node or another member chose, such that it cannot pose as advice."""
    return from_node(name.replace("`", "'"), _NAME_LENGTH_MAX)
