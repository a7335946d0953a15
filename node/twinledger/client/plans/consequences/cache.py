"""Caches the rules, models and twins that a client reads for its warnings."""

import asyncio
import math
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.members import CONSORTIUM_KEY
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import from_node
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1.consortium_service_pb2 import ListRulesRequest
from twinledger.v1.model_pb2 import Model

if TYPE_CHECKING:
    from twinledger.client.plans.consequences import rulebook
    from twinledger.client.reading import model_records, twin_rules
    from twinledger.client.records import rules as rule_records
    from twinledger.core.twins.rules import definitions as rule_definitions
    from twinledger.core.twins.rules import expressions, well_formed
else:
    rulebook = deferred("twinledger.client.plans.consequences.rulebook")
    model_records = deferred("twinledger.client.reading.model_records")
    twin_rules = deferred("twinledger.client.reading.twin_rules")
    rule_records = deferred("twinledger.client.records.rules")
    rule_definitions = deferred("twinledger.core.twins.rules.definitions")
    expressions = deferred("twinledger.core.twins.rules.expressions")
    well_formed = deferred("twinledger.core.twins.rules.well_formed")

UNCHECKED: Final = "NOT_CHECKED"
"""The code of a note that a read failed, or a search was cut."""
STREAM_AGE_SECONDS: Final = 60.0
"""For so long, the operations of streams are compared with the rules that were read last."""
_REMEMBERED_MAX: Final = 10_000
_MODELS_MAX: Final = 1_000
_STREAM_READS_MAX: Final = 300
_SPELLED_OUT_MAX: Final = 8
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
    """The rules of a ledger, and the models that a client has used.

    Attributes:
        reads: Reads without proofs.
        rules: The versions that some member has accepted or that can have followed a twin, as
            `refresh` last read them.
        offered: The listed versions that are not disabled, also those that nobody has accepted.
        newest: The number of each rule's newest version, by its name.
        has_unlisted: Whether older versions exist, one of which may have followed a twin too.
        fanning_out: The ids of those that act on each related twin.
        only_raising: The ids of those that only raise alarms.
        on_series: Each `require` and `when` of the first edition, with each series that it reads.
        on_durations: Each `when` with a duration that does more than raise alarms, with each
            series that its condition reads.
        on_properties: Each rule with each property that it reads, by section and path.
        following: The relationships along which they read or act.
        related_names: The first segment of each property and series that a `require` reads there.
        unseen_kinds: The kinds of operations whose data one of them may not see.
        scopes: The twins, models and labels that they name.
        stream_reads_left: How many more twins the streams may have read in this minute.
        unreached: The twins that were read, and to which no relationship in `following` leads.
        writing: The twins whose samples or private values a rule may read, by id.
        creating: The findings about the model of a new twin, by its owner and that model.
    """

    def __init__(self, session: Session, reads: PlainReads) -> None:
        self._session = session
        self.reads = reads
        self.rules: Sequence[rule_records.RuleRecord] = ()
        self.offered: Sequence[rule_records.RuleRecord] = ()
        self.newest: Mapping[str, int] = {}
        self.has_unlisted: bool = False
        self.fanning_out: set[str] = set()
        self.only_raising: set[str] = set()
        self.on_series: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.on_durations: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.on_properties: Sequence[tuple[rule_records.RuleRecord, str]] = ()
        self.following: set[str] = set()
        self.related_names: set[str] = set()
        self.unseen_kinds: set[str] = set()
        self.scopes: set[str] = set()
        self.stream_reads_left: int = 0
        self.unreached: set[str] = set()
        self.writing: dict[str, Writing] = {}
        self.creating: dict[tuple[str, str], list[Finding]] = {}
        self._models: dict[str, dict[str, Model]] = {}
        self._read_at = self._failed_at = self._expired_at = self._renewed_at = -math.inf
        self._reading: asyncio.Task[None] | None = None
        self._protocol = FIRST_VERSION
        self._protocol_read_at = -math.inf

    @property
    def has_rules(self) -> bool:
        """Whether any twin may have a rule."""
        return bool(self.rules) or self.has_unlisted

    def is_fresh(self, age_seconds: float) -> bool:
        """Returns whether the rules were read, or given up on, at most so long ago."""
        tried_at = max(self._read_at, self._failed_at)
        return tried_at > self._expired_at and tried_at > time.monotonic() - age_seconds

    async def refresh(self, age_seconds: float, since: float = math.inf) -> None:
        """Reads the rules unless they are fresh. Concurrent calls share it and resume together."""
        oldest = max(min(time.monotonic() - age_seconds, since), self._expired_at)
        for _ in range(2):  # a read that is under way may have begun too early
            if self._read_at > oldest:
                return
            await asyncio.wait([task := self.reading()])
            if not task.cancelled():  # by closing the client, which the next read reports
                task.result()

    def reading(self) -> asyncio.Task[None]:
        """Returns the read of the rules that is under way, or begins one."""
        if (task := self._reading) is None or task.done():
            self._reading = task = asyncio.create_task(self._read())
            self._session.keep_until_closed(task)
        return task

    async def _read(self) -> None:
        started = time.monotonic()
        has_any = bool(self.offered) or await self._session.read(_has_any_rule)
        listed = await all_rules(self.reads, None) if has_any else []
        rules = [
            record
            for record in listed
            if record.accepted_by or (record.has_terms and not record.disabled)
        ]
        self.offered = [record for record in listed if not record.disabled]
        self.newest = {record.name: record.latest for record in listed}
        self.has_unlisted = sum(self.newest.values()) > len(listed)
        self._read_at = started
        if rules != self.rules or started >= self._renewed_at + STREAM_AGE_SECONDS:
            self._renewed_at, self.stream_reads_left = started, _STREAM_READS_MAX
            self.unreached = set()
            self.creating = {}
        if rules != self.rules:
            self._arrange(rules)

    def _arrange(self, rules: "Sequence[rule_records.RuleRecord]") -> None:
        self.rules = rules
        self.writing = {}
        definitions = [(rule, well_formed.read_definition(rule.definition)) for rule in rules]
        self.on_series = [
            (record, path.removeprefix(_SERIES))
            for record, definition in definitions
            if record.kind != "derive" and record.edition == 1
            for path in definition.expression.paths
            if path.startswith(_SERIES)
        ]
        self.on_durations = [
            (record, path.removeprefix(_SERIES))
            for record, definition in definitions
            if record.definition.when.duration_us and not record.definition.when.silent
            if not definition.only_raises
            for path in expressions.own_paths(definition.expression.paths)
            if path.startswith(_SERIES)
        ]
        self.on_properties = [
            (record, path)
            for record, definition in definitions
            for path in definition.watched_paths
            if not path.startswith(_SERIES)
        ]
        self.fanning_out = {record.id for record, definition in definitions if definition.fan_out}
        self.only_raising = {
            record.id for record, definition in definitions if definition.only_raises
        }
        self.following = {
            name for _, definition in definitions for name in definition.relationships
        }
        self.related_names = {
            expressions.related_path(path)[1].split("/")[1]
            for record, definition in definitions
            for path in definition.paths
            if record.kind == "require" and path.startswith(expressions.RELATED)
        }
        readers = {"record": self.on_series or self.on_durations, "put_content": self.on_properties}
        self.unseen_kinds = {kind for kind, kind_readers in readers.items() if kind_readers}
        self.scopes = {rule.definition.twin_id or rule.definition.model for rule in rules}

    def give_up(self) -> None:
        """Notes a read that failed, so that a stream does not repeat it for each call."""
        self._failed_at = time.monotonic()

    def expire(self) -> None:
        """Makes the next `refresh` read the rules."""
        self._expired_at = time.monotonic()

    def book(self) -> "rulebook.Rulebook":
        """Returns the rules in a book of the caller's own, which has no models yet."""
        return rulebook.Rulebook({record.id: record for record in self.offered})

    async def read_models(self, book: "rulebook.Rulebook", model_ids: Iterable[str]) -> None:
        """Puts the registered models among `model_ids` into a book. Each is read once."""
        for model_id in model_ids:
            if model_id.startswith(CHECKED_PREFIX) and model_id not in book.models:
                if not self._models.get(model_id):
                    records = await model_records.with_needed(self.reads, [model_id], None)
                    if len(self._models) >= _MODELS_MAX:
                        self._models.clear()
                    self._models[model_id] = {key: record.model for key, record in records.items()}
                book.models |= self._models[model_id]

    async def facts(self, book: "rulebook.Rulebook", twin: Twin) -> "rulebook.TwinFacts":
        """Reads what a book needs to bind a twin: its model, and the rules that followed it."""
        followed = []
        if any(rule.definition.second.subtypes for rule in book.rules.values()):
            await self.read_models(book, [twin.model])
        has_terms = any(rule.has_terms for rule in self.rules)
        if has_terms or (self.has_unlisted and await self.has(Feature.SECOND_EDITION)):
            rules = await twin_rules.reported(self._session, twin.id, None)
            followed = [rule for rule in rules if rule.followed]
        return rulebook.TwinFacts(twin.id, twin.owner, twin.model, followed)

    async def twin(self, twin_id: str) -> Twin | None:
        """Reads a twin; None if it does not exist or is hidden from this client."""
        try:
            return await self.reads.twin(twin_id, None)
        except LedgerError as error:
            if error.code not in (Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID, Code.ACCESS_DENIED):
                raise
            return None

    async def start_writing(self, twin_id: str, *, is_whole: bool) -> Writing:
        """Reads and remembers a twin that this client records to."""
        if len(self.writing) >= _REMEMBERED_MAX:
            self.writing.clear()
        # Until the answer is there, and if none comes, other calls do not ask again.
        writing = self.writing[twin_id] = Writing(frozenset(), {})
        if twin := await self.twin(twin_id):
            book = self.book()
            ids = frozenset(book.rules_of(rulebook.TwinFacts(twin.id, twin.owner, twin.model)))
            if is_whole := is_whole or bool(ids):  # one that has followed may displace these
                ids = frozenset(book.rules_of(await self.facts(book, twin)))
            latest_us = {series.name: series.latest_us for series in twin.series}
            writing = self.writing[twin_id] = Writing(ids, latest_us, is_whole=is_whole)
        return writing

    async def has(self, feature: Feature) -> bool:
        """Returns whether the protocol has a feature, asking at most once for each `refresh`."""
        if not feature.is_in(self._protocol) and self._protocol_read_at < self._read_at:
            agreed = await self.reads.consortium(None, allow_uncertified=True)
            self._protocol, self._protocol_read_at = agreed.protocol_in_force, self._read_at
        return feature.is_in(self._protocol)


async def _has_any_rule(node: RemoteNode, seconds: float) -> bool:
    """Asks without loading the modules that read a rule, which a short command would feel."""
    page = await node.consortium.ListRules(ListRulesRequest(), timeout=seconds)
    return any(record.key != CONSORTIUM_KEY for record in page.records)


async def all_rules(reads: Reads, timeout_seconds: float | None) -> "list[rule_records.RuleRecord]":
    """Returns the newest version and the accepted versions of every rule."""
    request = ListRulesRequest()
    rules = []
    while True:
        versions, request.after_name = await reads.rule_page(request, timeout_seconds)
        rules += versions
        if not request.after_name:
            return rules


def read_along(definition: "rule_definitions.Definition") -> set[str]:
    """Returns the relationships whose only target a rule reads."""
    related = (path for path in definition.paths if path.startswith(expressions.RELATED))
    return {expressions.related_path(path)[0] for path in related}


def escape_untrusted(name: str) -> str:
    """Returns a name that a node or another member chose, such that it cannot pose as advice."""
    return from_node(name.replace("`", "'"), _NAME_LENGTH_MAX)


def first_few(findings: Iterable[Finding]) -> list[Finding]:
    """Returns the findings that are spelled out, warnings first, and a count of the others."""
    distinct = sorted(dict.fromkeys(findings), key=lambda finding: finding.weight is Weight.NOTE)
    first = distinct[:_SPELLED_OUT_MAX]
    rest = distinct[_SPELLED_OUT_MAX:]
    text = f"And {len(rest)} more like these. Mend these first, then check again."
    return [*first, Finding("MORE_FINDINGS", text, rest[0].weight)] if rest else first
